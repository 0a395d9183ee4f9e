# The files of dashboard/page are part of the program.
foreach(file index.html page.css page.js icon.svg)
  set_property(DIRECTORY APPEND PROPERTY CMAKE_CONFIGURE_DEPENDS dashboard/page/${file})
  string(MAKE_C_IDENTIFIER ${file} name)
  file(READ dashboard/page/${file} ${name})
endforeach()
configure_file(dashboard/page_files.cc.in page_files.cc @ONLY)
set_source_files_properties(${CMAKE_CURRENT_BINARY_DIR}/page_files.cc
  PROPERTIES SKIP_UNITY_BUILD_INCLUSION ON)

pkg_check_modules(PROMETHEUS REQUIRED IMPORTED_TARGET prometheus-cpp-core)
add_layer(observe
  SOURCES chain_inquiry.cc cluster_watcher.cc eviction.cc lock_listing.cc lock_server_answers.cc
    quota_watch.cc scrub_watch.cc space_watch.cc upgrade_refusal.cc dashboard/health.cc
    dashboard/overview.cc dashboard/poller.cc metrics/daemon_metrics.cc metrics/metric_families.cc
    mount/entry_answer.cc mount/lock_service_client.cc mount/mount_figures_source.cc
    mount/mount_observer.cc mount/outage_watch.cc mount/slow_calls.cc
    ${CMAKE_CURRENT_BINARY_DIR}/page_files.cc
  LINKS admin base disk fs fsck json lockd mount serve stats absl::str_format absl::strings
    PkgConfig::PROMETHEUS)
add_unit_tests(observe
  SOURCES dashboard/health_test.cc dashboard/overview_test.cc metrics/daemon_metrics_test.cc)
