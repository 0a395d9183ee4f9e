# Clerks and lock servers together, over simulated time, network and disk.
add_executable(lock_service_test main.cc core_world.cc memory_test.cc random_test.cc range_test.cc
  servers_test.cc service_random_test.cc service_test.cc service_world.cc transcript_test.cc
  ${CMAKE_SOURCE_DIR}/sim/tell_run.cc)
target_link_libraries(lock_service_test PRIVATE planted_faults clerk lockd sim GTest::gmock GTest::gtest)
target_compile_definitions(lock_service_test
  PRIVATE PLUMERIA_LOCK_TESTDATA="${CMAKE_CURRENT_SOURCE_DIR}/testdata")
add_program_test(NAME lock.service COMMAND lock_service_test --marks --gtest_filter=-*Death*
  VARIANTS release asan LABELS lock
  BUILDS lock_service_test)
# Many seeds of the random runs. `./test --long` asks for more.
add_program_test(NAME lock.seeds
  COMMAND sh -c "exec $<TARGET_FILE:lock_service_test> --marks --gtest_filter=*UnderFaults* --seeds \${PLUMERIA_LOCK_SEEDS:-2000}"
  VARIANTS release LABELS lock TIMEOUT 21600 COST 500 BUILDS lock_service_test)
add_program_test(NAME planted.lock COMMAND lock_service_test --gtest_filter=*Death*
  LABELS planted BUILDS lock_service_test)

# The figures of docs/benchmarks.md. The test only shows that the small cases still run.
find_package(benchmark REQUIRED)
add_executable(lock_benchmark revocation_benchmark.cc service_benchmark.cc)
target_link_libraries(lock_benchmark PRIVATE clerk lockd os benchmark::benchmark)
add_program_test(NAME lock.benchmark
  COMMAND lock_benchmark "--benchmark_filter=sticky|:420/|/10/" --benchmark_min_time=0.05
  LABELS lock BUILDS lock_benchmark)
