# Every rare path (src/runtime/base/testing/rare.h) is reached by a test of ./test --full, or is exempt.
# This directory comes after all tests that record their marks: see add_program_test().
target_sources(planted_faults PRIVATE record.cc)
file(MAKE_DIRECTORY ${PLUMERIA_MARKS_DIRECTORY})
get_property(recorded GLOBAL PROPERTY PLUMERIA_RECORDED_TESTS)
add_program_test(NAME marks.reached TIER full LABELS lint
  COMMAND ${CMAKE_CURRENT_SOURCE_DIR}/check.py ${PLUMERIA_MARKS_DIRECTORY} ${recorded})
if(TEST marks.reached)
  set_tests_properties(marks.reached PROPERTIES DEPENDS "${recorded}")
endif()
add_program_test(NAME marks.check LABELS lint
  COMMAND python3 -B ${CMAKE_CURRENT_SOURCE_DIR}/check_test.py)
