# What `plumeria bench` measures.
add_layer(bench SOURCES directory_bench.cc lock_bench.cc partner.cc
  LINKS access base clerk lock os absl::strings Threads::Threads)
add_unit_tests(bench SOURCES directory_bench_test.cc)
