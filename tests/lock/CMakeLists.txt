# Measurements of the lock service. The test only shows that the small cases still run.
find_package(benchmark REQUIRED)
add_executable(lock_benchmark revocation_benchmark.cc service_benchmark.cc)
target_link_libraries(lock_benchmark PRIVATE clerk lockd os store benchmark::benchmark)
add_program_test(NAME lock.benchmark
  COMMAND lock_benchmark "--benchmark_filter=sticky|:420/|/10/" --benchmark_min_time=0.05
  PART benchmarks LABELS lock BUILDS lock_benchmark)
