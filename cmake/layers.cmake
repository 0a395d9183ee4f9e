# One library per directory; what it links is what it may include (tests/lint checks the includes).

# Which tests this build directory has. The release build ("") has all of them, asan those of code
# that needs no kernel, and tsan those of the layers with threads.
set(PLUMERIA_VARIANT "" CACHE STRING "Prefix of the names of tests: empty, asan or tsan")
set(PLUMERIA_LAYERS_WITH_THREADS os http store bench disk diskd fuse access shell cli)
# The tests of these layers are slow under a sanitizer. ./test --full then runs one in 16, and
# ./test --release sanitizers runs them all.
set(PLUMERIA_SAMPLED_LAYERS backup diskd lockd object_disk sim_cluster sim_scale store)
set(PLUMERIA_MARKS_DIRECTORY ${CMAKE_BINARY_DIR}/marks)

# The parts of ./test --release.
set(parts_file ${CMAKE_SOURCE_DIR}/tests/release_parts)
if(BUILD_TESTING)
  set_property(DIRECTORY APPEND PROPERTY CMAKE_CONFIGURE_DEPENDS ${parts_file})
  file(READ ${parts_file} parts_table)
  string(REGEX MATCHALL "\n[a-z][^ ]*" PLUMERIA_PARTS "${parts_table}")
  list(TRANSFORM PLUMERIA_PARTS STRIP)
endif()

# Each test has one of these labels. LABEL_programs builds what the tests with that label run.
list(TRANSFORM PLUMERIA_PARTS PREPEND part_ OUTPUT_VARIABLE part_labels)
foreach(label quick full ${part_labels})
  add_custom_target(${label}_programs)
endforeach()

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

# add_program_test(NAME name COMMAND … [TIER quick|full | PART part] [VARIANTS variant…] [LABELS …]
#                  [TIMEOUT s] [ALONE | QUIET | WAITS] [COST n] [BUILDS target…]): a test that ctest
# runs in the variants named (release: the product's own).
#   TIER   quick, the default: ./test and ./test --full run it. full: only the latter does. With a
#          sanitizer it is never quick.
#   PART   only ./test --release runs it, in this part of tests/release_parts.
#   ALONE  it measures time or needs a quiet machine, so nothing else runs beside it.
#   QUIET  it measures time as a test that is ALONE does, but it mostly waits. So it runs beside
#          other such tests, after all that keep the machine busy have ended.
#   WAITS  it waits more than it computes. ./test has two of ctest's slots for each CPU, and
#          such a test takes one of them, any other both.
function(add_program_test)
  cmake_parse_arguments(ARG "ALONE;QUIET;WAITS" "NAME;TIER;PART;TIMEOUT;COST"
    "COMMAND;VARIANTS;LABELS;BUILDS" ${ARGN})
  set(variant ${PLUMERIA_VARIANT})
  if(NOT variant)
    set(variant release)
  endif()
  if(NOT ARG_VARIANTS)
    set(ARG_VARIANTS release)
  endif()
  set(kind computes)
  foreach(option ALONE QUIET WAITS)
    if(ARG_${option})
      string(TOLOWER ${option} kind)
    endif()
  endforeach()
  # For run_after_busy_tests(). ./test runs the tests of all variants from one list.
  set_property(GLOBAL APPEND PROPERTY PLUMERIA_TESTS_${kind}
    ${ARG_NAME} asan.${ARG_NAME} tsan.${ARG_NAME})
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
  if(ARG_PART)
    if(ARG_TIER OR NOT ARG_PART IN_LIST PLUMERIA_PARTS OR
        (PLUMERIA_VARIANT AND NOT ARG_PART STREQUAL "sanitizers"))
      message(FATAL_ERROR "${name}: PART takes a name from tests/release_parts, with a sanitizer "
        "only `sanitizers`, and does not go with TIER")
    endif()
    set(label part_${ARG_PART})
  elseif(NOT "${ARG_TIER}" MATCHES "^(quick|full|)$" OR "PART" IN_LIST ARG_KEYWORDS_MISSING_VALUES)
    message(FATAL_ERROR "${name}: give it TIER quick, TIER full, or PART and a name from "
      "tests/release_parts")
  elseif(PLUMERIA_VARIANT OR "${ARG_TIER}" STREQUAL "full")
    set(label full)
  elseif(ARG_ALONE OR ARG_QUIET)
    message(FATAL_ERROR "${name} can fail on a busy machine: give it TIER full")
  else()
    set(label quick)
  endif()
  add_test(NAME ${name} COMMAND ${ARG_COMMAND})
  set_tests_properties(${name} PROPERTIES TIMEOUT ${ARG_TIMEOUT}
    LABELS "${label};${kind};${ARG_LABELS}")
  if(ARG_ALONE)
    set_tests_properties(${name} PROPERTIES RUN_SERIAL ON ENVIRONMENT PLUMERIA_ALONE=1)
  elseif(ARG_QUIET)
    set_tests_properties(${name} PROPERTIES ENVIRONMENT PLUMERIA_ALONE=1)
    cmake_language(EVAL CODE "cmake_language(DEFER DIRECTORY [[${CMAKE_SOURCE_DIR}]]
      CALL run_after_busy_tests ${name} [[${CMAKE_CURRENT_BINARY_DIR}]])")
  elseif(NOT ARG_WAITS)
    set_tests_properties(${name} PROPERTIES PROCESSORS 2)
  endif()
  # For tests/marks. Paths that only a planted fault or the timing of real mounts leads to do not
  # count as reached.
  if(NOT PLUMERIA_VARIANT AND NOT ARG_PART AND ARG_LABELS MATCHES "^(unit|sim|lock)$")
    set_property(TEST ${name} APPEND PROPERTY
      ENVIRONMENT PLUMERIA_MARKS=${PLUMERIA_MARKS_DIRECTORY}/${name})
    set_property(GLOBAL APPEND PROPERTY PLUMERIA_RECORDED_TESTS ${name})
  endif()
  # What takes longest begins first, so that no CPU is idle at the end.
  if(ARG_COST)
    set_tests_properties(${name} PROPERTIES COST ${ARG_COST})
  endif()
  if(ARG_BUILDS)
    add_dependencies(${label}_programs ${ARG_BUILDS})
  endif()
endfunction()

# run_after_busy_tests(TEST DIRECTORY): called when all tests are known. ctest ignores those names
# that are not among the tests of its run.
function(run_after_busy_tests test directory)
  get_property(computing GLOBAL PROPERTY PLUMERIA_TESTS_computes)
  get_property(waiting GLOBAL PROPERTY PLUMERIA_TESTS_waits)
  set_property(TEST ${test} DIRECTORY ${directory} PROPERTY DEPENDS ${computing} ${waiting})
endfunction()

# add_mount_test(NAME name SCRIPT file [ENVIRONMENT name=value…] [PROGRAM target]
#                [ALONE | QUIET] [SAMPLE [test…]] argument…): one run of a Python program on
# tests/e2e/harness. Other arguments are as for add_program_test().
#   ALONE   it runs alone. Otherwise only the first tier has its tests that are marked `timed`.
#   QUIET   the same, but other such programs may run beside it.
#   SAMPLE  it runs the tests named, or else all that are not slow. Unless it runs alone, it has the
#           short loads and the wide time limits of the first tier.
function(add_mount_test)
  cmake_parse_arguments(ARG "ALONE;QUIET" "NAME;SCRIPT;PROGRAM;TIER;PART;COST"
    "ENVIRONMENT;SAMPLE;BUILDS;LABELS;VARIANTS" ${ARGN})
  if(NOT ARG_PROGRAM)
    set(ARG_PROGRAM plumeria)
  endif()
  cmake_path(ABSOLUTE_PATH ARG_SCRIPT)
  file(READ ${ARG_SCRIPT} text)
  if(text MATCHES "libplumeria-lock|lock_library_test")
    list(APPEND ARG_BUILDS plumeria-lock)  # The test looks for it beside the program.
  endif()
  if(ARG_ALONE)
    set(options ALONE)
  elseif(ARG_QUIET)
    set(options QUIET)
  elseif(ARG_SAMPLE OR "SAMPLE" IN_LIST ARG_KEYWORDS_MISSING_VALUES)
    set(options WAITS)
    list(APPEND ARG_ENVIRONMENT PLUMERIA_QUICK=1)
  else()
    set(options WAITS)
    list(APPEND ARG_ENVIRONMENT PLUMERIA_TIMED=0)
  endif()
  if(DEFINED ARG_PART OR "PART" IN_LIST ARG_KEYWORDS_MISSING_VALUES)
    list(APPEND options PART ${ARG_PART})
  endif()
  add_program_test(NAME ${ARG_NAME} TIER ${ARG_TIER} ${options} COST ${ARG_COST} TIMEOUT 5400
    BUILDS ${ARG_PROGRAM} ${ARG_BUILDS} LABELS ${ARG_LABELS} VARIANTS ${ARG_VARIANTS}
    COMMAND ${CMAKE_COMMAND} -E env PLUMERIA=$<TARGET_FILE:${ARG_PROGRAM}> PYTHONDONTWRITEBYTECODE=1
      PYTHONPATH=${CMAKE_SOURCE_DIR}/tests/e2e ${ARG_ENVIRONMENT}
      python3 ${ARG_SCRIPT} ${ARG_SAMPLE})
endfunction()

# add_mount_program(NAME name SCRIPT file [TIMED_QUIET | TIMED_IN_RELEASE] argument…): runs each
# test of a program once, in the tier that its marks ask for. add_mount_test() has the arguments.
#   NAME          has the tests that belong to neither of the following
#   NAME.timed    has those marked `timed` or `alone`, and is ALONE in ./test --full, or with
#                 TIMED_QUIET only QUIET. With TIMED_IN_RELEASE it is in the part `timed`
#   NAME.release  has those marked `release_only`, and runs alone in the part `slowest`
# A mark that is added to the script takes effect at the next configuration, as by ./test.
function(add_mount_program)
  cmake_parse_arguments(ARG "ALONE;QUIET;TIMED_QUIET;TIMED_IN_RELEASE" "NAME;SCRIPT;TIER;PART;COST"
    "ENVIRONMENT;BUILDS;LABELS" ${ARGN})
  list(REMOVE_ITEM ARGN TIMED_QUIET TIMED_IN_RELEASE)
  add_mount_test(${ARGN})
  set(common SCRIPT ${ARG_SCRIPT} BUILDS ${ARG_BUILDS} LABELS ${ARG_LABELS}
    ENVIRONMENT ${ARG_ENVIRONMENT})
  file(READ ${ARG_SCRIPT} text)
  if(NOT ARG_ALONE AND NOT ARG_QUIET AND text MATCHES "@harness\\.(timed|alone)\n")
    set(place TIER full ALONE)
    if(ARG_TIMED_QUIET)
      set(place TIER full QUIET)
    elseif(ARG_TIMED_IN_RELEASE)
      set(place PART timed ALONE)
    endif()
    add_mount_test(NAME ${ARG_NAME}.timed ${place} ${common} PLUMERIA_TIMED=1)
  endif()
  if(text MATCHES "harness\\.release_only")
    add_mount_test(NAME ${ARG_NAME}.release PART slowest ALONE ${common}
      PLUMERIA_RELEASE_ONLY=1)
  endif()
endfunction()

# add_unit_tests(LAYER SOURCES file… [NAME name] [LINKS library…] [COST n] [TIER tier]
#                [SHARDS n]): one GoogleTest program `NAME_test`, run by ctest. There is none if
# BUILD_TESTING is off.
#   NAME    default: LAYER
#   COST    it takes long
#   TIER    as for add_program_test()
#   SHARDS  so many processes share its tests, as unit.NAME.0 and so on
function(add_unit_tests layer)
  if(NOT BUILD_TESTING)
    return()
  endif()
  cmake_parse_arguments(ARG "" "NAME;COST;TIER;SHARDS" "SOURCES;LINKS" ${ARGN})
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
  set(common VARIANTS ${variants} LABELS unit TIMEOUT 3600 COST ${ARG_COST} BUILDS ${ARG_NAME}_test)
  if(PLUMERIA_VARIANT AND layer IN_LIST PLUMERIA_SAMPLED_LAYERS)
    add_program_test(NAME unit.${ARG_NAME}.sample ${common} COMMAND env
      GTEST_TOTAL_SHARDS=16 GTEST_SHARD_INDEX=0 $<TARGET_FILE:${ARG_NAME}_test>)
    list(APPEND common PART sanitizers)
  else()
    list(APPEND common TIER ${ARG_TIER})
  endif()
  if(NOT ARG_SHARDS)
    add_program_test(NAME unit.${ARG_NAME} COMMAND ${ARG_NAME}_test ${common})
    return()
  endif()
  math(EXPR last "${ARG_SHARDS} - 1")
  foreach(shard RANGE ${last})
    add_program_test(NAME unit.${ARG_NAME}.${shard} ${common} COMMAND env
      GTEST_TOTAL_SHARDS=${ARG_SHARDS} GTEST_SHARD_INDEX=${shard} $<TARGET_FILE:${ARG_NAME}_test>)
  endforeach()
endfunction()
