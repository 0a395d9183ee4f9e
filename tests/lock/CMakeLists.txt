# Clerks and lock servers together, over simulated time, network and disk.
add_executable(lock_service_test main.cc core_world.cc file_lock_order_test.cc groups_test.cc
  eviction_test.cc lease_test.cc memory_test.cc random_test.cc range_test.cc rebuild_test.cc
  servers_test.cc service_random_test.cc service_test.cc service_world.cc transcript_test.cc
  ${CMAKE_SOURCE_DIR}/sim/world/tell_run.cc)
target_link_libraries(lock_service_test PRIVATE planted_faults clerk lockd sim GTest::gmock GTest::gtest)
set_source_files_properties(transcript_test.cc
  PROPERTIES COMPILE_DEFINITIONS PLUMERIA_LOCK_TESTDATA="${CMAKE_CURRENT_SOURCE_DIR}/testdata")
add_program_test(NAME lock.service COMMAND lock_service_test --marks --gtest_filter=-*Death*
  VARIANTS release asan LABELS lock TIMEOUT 1200 COST 600
  BUILDS lock_service_test)
# 2,000 seeds of the random runs; `./test --long` makes it 100,000, in parts that run side by side.
set(run_seeds lock_service_test --marks --gtest_filter=*UnderFaults*)
add_program_test(NAME lock.seeds COMMAND ${run_seeds} --seeds 2000
  TIER full LABELS lock TIMEOUT 1800 COST 500 BUILDS lock_service_test)
foreach(first RANGE 2001 100000 7000)
  add_program_test(NAME lock.seeds_from_${first} COMMAND ${run_seeds} --seed ${first} --seeds 7000
    TIER long LABELS lock TIMEOUT 7200 COST 1000 BUILDS lock_service_test)
endforeach()
add_program_test(NAME planted.lock COMMAND lock_service_test --gtest_filter=*Death*
  TIER full LABELS planted BUILDS lock_service_test)

# The figures of docs/benchmarks.md. The test only shows that the small cases still run.
find_package(benchmark REQUIRED)
add_executable(lock_benchmark revocation_benchmark.cc service_benchmark.cc)
target_link_libraries(lock_benchmark PRIVATE clerk lockd os store benchmark::benchmark)
add_program_test(NAME lock.benchmark
  COMMAND lock_benchmark "--benchmark_filter=sticky|:420/|/10/" --benchmark_min_time=0.05
  TIER full LABELS lock BUILDS lock_benchmark)
