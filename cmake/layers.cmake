# One library per directory; what it links is what it may include (tests/lint checks the includes).

# Which tests this build directory has. The release build ("") has all of them, asan those of code
# that needs no kernel, and tsan those of the layers with threads.
set(PLUMERIA_VARIANT "" CACHE STRING "Prefix of the names of tests: empty, asan or tsan")
set(PLUMERIA_LAYERS_WITH_THREADS os http store bench disk diskd fuse access shell cli)
set(PLUMERIA_MARKS_DIRECTORY ${CMAKE_BINARY_DIR}/marks)

# Everything that the tests of this build directory run, and what those up to each tier do.
add_custom_target(test_programs)
add_custom_target(full_test_programs)
add_custom_target(quick_test_programs)

# add_layer(NAME [SOURCES file…] [LINKS library…]): the static library `NAME` of this directory.
function(add_layer name)
  cmake_parse_arguments(ARG "" "" "SOURCES;LINKS" ${ARGN})
  if(ARG_SOURCES)
    add_library(${name} STATIC ${ARG_SOURCES})
    target_link_libraries(${name} PUBLIC plumeria_options ${ARG_LINKS})
  else()
    add_library(${name} INTERFACE)
    target_link_libraries(${name} INTERFACE plumeria_options ${ARG_LINKS})
  endif()
endfunction()

# optimize_less(TARGET…): an optimized build compiles them with -O1. Less would slow the other
# targets too, because the linker keeps only one copy of each template function.
function(optimize_less)
  foreach(target ${ARGN})
    target_compile_options(${target} PRIVATE $<$<CONFIG:Release,RelWithDebInfo>:-O1>)
  endforeach()
endfunction()

# runs_briefly(TARGET…): builds them unoptimized; optimizing takes longer than their tests run.
function(runs_briefly)
  foreach(target ${ARGN})
    target_compile_options(${target} PRIVATE -O0 -U_FORTIFY_SOURCE)
  endforeach()
endfunction()

# add_program_test(NAME name COMMAND … [TIER quick|full|long] [VARIANTS variant…] [LABELS …]
#                  [TIMEOUT s] [ALONE | WAITS] [COST n] [BUILDS target…]): a test that ctest runs in
# the variants named (release: the product's own).
#   TIER   the first tier of ./test that has it; default: quick. With a sanitizer it is never quick.
#   ALONE  it measures time or needs a quiet machine, so nothing else runs beside it.
#   WAITS  it waits more than it computes. ./test has two of ctest's slots for each CPU, and
#          such a test takes one of them, any other both.
function(add_program_test)
  cmake_parse_arguments(ARG "ALONE;WAITS" "NAME;TIER;TIMEOUT;COST"
    "COMMAND;VARIANTS;LABELS;BUILDS" ${ARGN})
  set(variant ${PLUMERIA_VARIANT})
  if(NOT variant)
    set(variant release)
  endif()
  if(NOT ARG_VARIANTS)
    set(ARG_VARIANTS release)
  endif()
  if(NOT variant IN_LIST ARG_VARIANTS)
    return()
  endif()
  if(NOT ARG_TIMEOUT)
    set(ARG_TIMEOUT 300)
  endif()
  set(name ${ARG_NAME})
  if(PLUMERIA_VARIANT)
    set(name ${PLUMERIA_VARIANT}.${ARG_NAME})
  endif()
  if(NOT ARG_TIER)
    set(ARG_TIER quick)
  endif()
  if(PLUMERIA_VARIANT AND ARG_TIER STREQUAL quick)
    set(ARG_TIER full)
  endif()
  if(ARG_ALONE AND ARG_TIER STREQUAL quick)
    message(FATAL_ERROR "${name} can fail on a busy machine: give it TIER full")
  endif()
  add_test(NAME ${name} COMMAND ${ARG_COMMAND})
  set_tests_properties(${name} PROPERTIES TIMEOUT ${ARG_TIMEOUT} LABELS "${ARG_TIER};${ARG_LABELS}")
  if(ARG_ALONE)
    set_tests_properties(${name} PROPERTIES RUN_SERIAL ON ENVIRONMENT PLUMERIA_ALONE=1)
  elseif(NOT ARG_WAITS)
    set_tests_properties(${name} PROPERTIES PROCESSORS 2)
  endif()
  # For tests/marks. Paths that only a planted fault or the timing of real mounts leads to do not
  # count as reached.
  if(variant STREQUAL release AND NOT ARG_TIER STREQUAL long
      AND ARG_LABELS MATCHES "^(unit|sim|lock)$")
    set_property(TEST ${name} APPEND PROPERTY
      ENVIRONMENT PLUMERIA_MARKS=${PLUMERIA_MARKS_DIRECTORY}/${name})
    set_property(GLOBAL APPEND PROPERTY PLUMERIA_RECORDED_TESTS ${name})
  endif()
  # What takes longest begins first, so that no CPU is idle at the end.
  if(ARG_COST)
    set_tests_properties(${name} PROPERTIES COST ${ARG_COST})
  endif()
  if(ARG_BUILDS)
    add_dependencies(test_programs ${ARG_BUILDS})
    if(NOT ARG_TIER STREQUAL long)
      add_dependencies(full_test_programs ${ARG_BUILDS})
    endif()
    if(ARG_TIER STREQUAL quick)
      add_dependencies(quick_test_programs ${ARG_BUILDS})
    endif()
  endif()
endfunction()

# add_mount_test(NAME name SCRIPT file [ENVIRONMENT name=value…] [PROGRAM target] [TIER tier]
#                [ALONE | SAMPLE [test…]] [BUILDS …] [LABELS …] [VARIANTS …]):
# a Python program on tests/e2e/harness. Its tests that are marked `timed` or `alone` become a
# second test, NAME.timed, which runs alone. Other arguments are as for add_program_test().
#   SAMPLE  in any tier it runs as in the first one: the tests named, or else all that are not slow
function(add_mount_test)
  cmake_parse_arguments(ARG "ALONE" "NAME;SCRIPT;PROGRAM;TIER"
    "ENVIRONMENT;SAMPLE;BUILDS;LABELS;VARIANTS" ${ARGN})
  if(NOT ARG_PROGRAM)
    set(ARG_PROGRAM plumeria)
  endif()
  cmake_path(ABSOLUTE_PATH ARG_SCRIPT)
  set(common BUILDS ${ARG_PROGRAM} ${ARG_BUILDS} TIMEOUT 14400
    LABELS ${ARG_LABELS} VARIANTS ${ARG_VARIANTS}
    COMMAND ${CMAKE_COMMAND} -E env PLUMERIA=$<TARGET_FILE:${ARG_PROGRAM}> PYTHONDONTWRITEBYTECODE=1
    PYTHONPATH=${CMAKE_SOURCE_DIR}/tests/e2e ${ARG_ENVIRONMENT})
  if(ARG_ALONE)
    if(NOT ARG_TIER)
      set(ARG_TIER full)
    endif()
    add_program_test(NAME ${ARG_NAME} TIER ${ARG_TIER} ALONE ${common} python3 ${ARG_SCRIPT})
    return()
  endif()
  if(ARG_SAMPLE OR "SAMPLE" IN_LIST ARG_KEYWORDS_MISSING_VALUES)
    add_program_test(NAME ${ARG_NAME} TIER "${ARG_TIER}" WAITS ${common} PLUMERIA_QUICK=1
      PLUMERIA_LONG=0 python3 ${ARG_SCRIPT} ${ARG_SAMPLE})
    return()
  endif()
  add_program_test(NAME ${ARG_NAME} TIER "${ARG_TIER}" WAITS ${common} PLUMERIA_TIMED=0
    python3 ${ARG_SCRIPT})
  # A mark that is added to the script takes effect at the next configuration, as by ./test.
  file(STRINGS ${ARG_SCRIPT} marks REGEX "^ *@harness\\.(timed|alone)$")
  if(marks)
    add_program_test(NAME ${ARG_NAME}.timed TIER full ALONE ${common} PLUMERIA_TIMED=1
      python3 ${ARG_SCRIPT})
  endif()
endfunction()

# add_unit_tests(LAYER SOURCES file… [NAME name] [LINKS library…] [COST n] [SANITIZER_TIER tier]):
# one GoogleTest program `NAME_test`, run by ctest. There is none if BUILD_TESTING is off.
#   NAME            default: LAYER
#   COST            it takes long
#   SANITIZER_TIER  the first tier that runs it with sanitizers; default: full
function(add_unit_tests layer)
  if(NOT BUILD_TESTING)
    return()
  endif()
  cmake_parse_arguments(ARG "" "NAME;COST;SANITIZER_TIER" "SOURCES;LINKS" ${ARGN})
  if(NOT ARG_NAME)
    set(ARG_NAME ${layer})
  endif()
  add_executable(${ARG_NAME}_test ${ARG_SOURCES})
  target_link_libraries(${ARG_NAME}_test PRIVATE planted_faults ${layer} ${ARG_LINKS}
    GTest::gmock GTest::gtest_main)
  if(ARG_COST)
    optimize_less(${ARG_NAME}_test)
  else()
    runs_briefly(${ARG_NAME}_test)
  endif()
  set(variants release asan)
  if(layer IN_LIST PLUMERIA_LAYERS_WITH_THREADS)
    list(APPEND variants tsan)
  endif()
  set(tier quick)
  if(PLUMERIA_VARIANT AND ARG_SANITIZER_TIER)
    set(tier ${ARG_SANITIZER_TIER})
  endif()
  add_program_test(NAME unit.${ARG_NAME} COMMAND ${ARG_NAME}_test VARIANTS ${variants} LABELS unit
    TIER ${tier} TIMEOUT 3600 COST "${ARG_COST}" BUILDS ${ARG_NAME}_test)
endfunction()
