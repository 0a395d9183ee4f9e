# Rules about the source.
foreach(rule levels seams contracts names words citations width layout shell python versions
    releases)
  add_program_test(NAME lint.${rule} COMMAND ${CMAKE_CURRENT_SOURCE_DIR}/lint.py ${rule} LABELS lint)
endforeach()
add_program_test(NAME lint.lint TIER full LABELS lint
  COMMAND ${CMAKE_COMMAND} -E env PYTHONDONTWRITEBYTECODE=1
    python3 ${CMAKE_CURRENT_SOURCE_DIR}/lint_test.py)
add_program_test(NAME lint.symbols TIER full LABELS lint BUILDS sim_cluster plumeria plumeria-lock
  COMMAND ${CMAKE_COMMAND} -E env PYTHONDONTWRITEBYTECODE=1
    python3 ${CMAKE_CURRENT_SOURCE_DIR}/symbols.py ${CMAKE_BINARY_DIR})
# The targets that generate sources, which two of the following read.
set(generated sim_commit)
if(TARGET csi_generated)
  list(APPEND generated csi_generated)
endif()
# The files that have been added since the baseline. Only those of the driver need gRPC's code.
execute_process(COMMAND python3 ${CMAKE_CURRENT_SOURCE_DIR}/new_code.py list
  OUTPUT_VARIABLE new_files ERROR_QUIET)
if(new_files MATCHES src/programs/csi/)
  set(needed ${generated})
endif()
set(new_code ${CMAKE_CURRENT_SOURCE_DIR}/new_code.py)
add_program_test(NAME lint.new.tidy LABELS lint TIMEOUT 3600 COST 1000 BUILDS ${needed}
  COMMAND ${new_code} tidy ${CMAKE_BINARY_DIR} ${PLUMERIA_CLANG_OPTION})
foreach(linter ruff mypy)
  add_program_test(NAME lint.new.${linter} WAITS LABELS lint TIMEOUT 900
    COMMAND ${new_code} ${linter})
endforeach()
add_program_test(NAME lint.new.itself WAITS LABELS lint TIMEOUT 900
  COMMAND python3 -B ${CMAKE_CURRENT_SOURCE_DIR}/new_code_test.py)
# The flags of the product, as far as they decide whether a header compiles.
add_program_test(NAME lint.headers PART sources LABELS lint TIMEOUT 3600 COST 400 BUILDS ${generated}
  COMMAND ${CMAKE_COMMAND} -E chdir ${CMAKE_SOURCE_DIR} ${CMAKE_CURRENT_SOURCE_DIR}/headers.py
    ${CMAKE_BINARY_DIR} ${CMAKE_CXX_COMPILER} -std=c++23 -Wno-cpp -include cstdint
    -DASIO_STANDALONE -Isrc -I.)
add_program_test(NAME lint.tidy PART tidy LABELS lint TIMEOUT 3600 COST 800 BUILDS ${generated}
  COMMAND ${CMAKE_CURRENT_SOURCE_DIR}/tidy.py ${CMAKE_BINARY_DIR} ${PLUMERIA_CLANG_OPTION})
# Only the preset debug compiles each source by itself, and so shows a missing include.
add_program_test(NAME lint.debug_build PART sources ALONE LABELS lint TIMEOUT 5400
  COMMAND sh -c [["$0" -S "$1" -B "$2" --preset debug -DPLUMERIA_WERROR=ON &&
    "$0" --build "$2" --target quick_programs full_programs]]
    ${CMAKE_COMMAND} ${CMAKE_SOURCE_DIR} ${CMAKE_CURRENT_BINARY_DIR}/debug)
# Whether this machine has a ccache or not: the rules that name the compiler themselves do without.
add_program_test(NAME lint.without_ccache PART sources LABELS lint
  COMMAND ${CMAKE_CTEST_COMMAND} --build-and-test ${CMAKE_SOURCE_DIR} ${CMAKE_CURRENT_BINARY_DIR}/bare
    --build-generator Ninja --build-target tests/fuzz/src.runtime.base.check.cc.o
    --build-options -DCCACHE=OFF)
# The actionlint that it downloads is for x86-64.
if(CMAKE_LIBRARY_ARCHITECTURE STREQUAL x86_64-linux-gnu)
  add_program_test(NAME lint.workflows TIER full WAITS LABELS lint
    COMMAND ${CMAKE_CURRENT_SOURCE_DIR}/workflows)
endif()
