# Apart from `os`, because no daemon needs it.
add_layer(bench SOURCES directory_bench.cc partner.cc LINKS base os absl::strings Threads::Threads)
add_unit_tests(bench SOURCES directory_bench_test.cc)
