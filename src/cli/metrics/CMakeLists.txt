# Apart from `cli`, because nothing else needs prometheus-cpp.
pkg_check_modules(PROMETHEUS REQUIRED IMPORTED_TARGET prometheus-cpp-core)
add_layer(metrics SOURCES ../../observe/metrics/daemon_metrics.cc ../../observe/metrics/metric_families.cc ../../daemon/shell/http/metrics_endpoint.cc
  LINKS base disk http lockd mount os serve stats absl::strings PkgConfig::PROMETHEUS)
add_unit_tests(metrics SOURCES ../../observe/metrics/daemon_metrics_test.cc)
