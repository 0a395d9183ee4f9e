# Rules about the source.
foreach(rule levels seams contracts names words citations width layout shell python versions)
  add_program_test(NAME lint.${rule} COMMAND ${CMAKE_CURRENT_SOURCE_DIR}/lint.py ${rule} LABELS lint)
endforeach()
add_program_test(NAME lint.lint LABELS lint COMMAND ${CMAKE_COMMAND} -E env PYTHONDONTWRITEBYTECODE=1
  python3 ${CMAKE_CURRENT_SOURCE_DIR}/lint_test.py)
add_program_test(NAME lint.symbols LABELS lint BUILDS sim_cluster plumeria plumeria-lock
  COMMAND ${CMAKE_COMMAND} -E env PYTHONDONTWRITEBYTECODE=1
    python3 ${CMAKE_CURRENT_SOURCE_DIR}/symbols.py ${CMAKE_BINARY_DIR})
# The flags of the product, as far as they decide whether a header compiles.
add_program_test(NAME lint.headers TIER long LABELS lint TIMEOUT 1800 COST 400
  COMMAND ${CMAKE_COMMAND} -E chdir ${CMAKE_SOURCE_DIR} ${CMAKE_CURRENT_SOURCE_DIR}/headers.py
    ${CMAKE_BINARY_DIR} ${CMAKE_CXX_COMPILER} -std=c++20 -fcoroutines -DASIO_STANDALONE -Isrc -I.)
add_program_test(NAME lint.tidy TIER full LABELS lint TIMEOUT 3600 COST 800
  COMMAND ${CMAKE_CURRENT_SOURCE_DIR}/tidy.py ${CMAKE_BINARY_DIR})
# Whether this machine has a ccache or not: the rules that name the compiler themselves do without.
add_program_test(NAME lint.without_ccache TIER full LABELS lint
  COMMAND ${CMAKE_CTEST_COMMAND} --build-and-test ${CMAKE_SOURCE_DIR} ${CMAKE_CURRENT_BINARY_DIR}/bare
    --build-generator Ninja --build-target tests/fuzz/src.runtime.base.check.cc.o
    --build-options -DCCACHE=OFF)
# The actionlint that it downloads is for x86-64.
if(CMAKE_LIBRARY_ARCHITECTURE STREQUAL x86_64-linux-gnu)
  add_program_test(NAME lint.workflows TIER full WAITS LABELS lint
    COMMAND ${CMAKE_CURRENT_SOURCE_DIR}/workflows)
endif()
