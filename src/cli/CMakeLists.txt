# The program.
find_package(CLI11 REQUIRED)
find_package(nlohmann_json REQUIRED)
add_subdirectory(dashboard)
add_subdirectory(metrics)
add_layer(cli
  SOURCES command.cc launch.cc lock_source.cc mount_source.cc runtime.cc
    security.cc snapshot_series.cc space_watch.cc store.cc store_reader.cc unrecovered_store.cc
    admin/admin.cc admin/contact.cc admin/lock_store.cc admin/revocation.cc admin/snapshot_place.cc
    backup/byte_meter.cc backup/restored_store.cc bench/bench.cc bench/bench_lock.cc
    bench/bench_report.cc commands/cert.cc commands/dashboard.cc commands/destroy.cc
    commands/coordinator.cc
    commands/discover.cc commands/evict.cc commands/fsck.cc commands/help.cc commands/lock.cc
    commands/lockd.cc commands/locks.cc commands/logdump.cc commands/mkfs.cc commands/mount.cc
    commands/serve.cc commands/snapshot.cc commands/snapshot_receive.cc
    commands/snapshot_rollback.cc commands/snapshot_send.cc commands/status.cc commands/sync.cc
    commands/top.cc commands/umount.cc commands/upgrade.cc commands/version.cc
    discovery/announced_store.cc
    discovery/discovery.cc observe/chain_inquiry.cc observe/cluster_watcher.cc
    observe/entry_answer.cc observe/lock_server_answers.cc observe/lock_service_client.cc
    observe/mount_figures_source.cc observe/mount_observer.cc observe/outage_watch.cc
    observe/path_walk.cc
    observe/slow_calls.cc observe/who_path.cc output/chain_report.cc output/lock_report.cc
    output/log_report.cc output/pool_report.cc output/snapshot_report.cc output/status_report.cc
    output/top_report.cc pool/candidate_starter.cc pool/ceph_access.cc pool/pool_lockd.cc
    pool/pool_source.cc pool/pool_status.cc pool/pool_store.cc pool/pool_trust.cc dead_daemon.cc
  LINKS backup base bench fsck clerk daemon disk diskd format fuse lock lockd mount net object_disk
    os rados_store serve stats store wal absl::str_format absl::strings absl::time CLI11::CLI11
    nlohmann_json::nlohmann_json)
# As one translation unit this library would take minutes and gigabytes to compile.
set_target_properties(cli PROPERTIES UNITY_BUILD_BATCH_SIZE 24)
target_link_libraries(cli PUBLIC dashboard dns_sd http metrics)
target_compile_definitions(cli PRIVATE PLUMERIA_VERSION="${PROJECT_VERSION}")
add_unit_tests(cli
  SOURCES admin/admin_test.cc cli_test.cc hostile_peer_test.cc output/lock_report_test.cc
    discovery/announced_store_test.cc
    output/log_report_test.cc output/pool_report_test.cc
    observe/stats_json_test.cc output/top_report_test.cc
    pool/ceph_access_test.cc served_store_test.cc snapshot_series_test.cc)

add_executable(plumeria main.cc)
target_link_libraries(plumeria PRIVATE cli)
set_target_properties(plumeria PROPERTIES RUNTIME_OUTPUT_DIRECTORY ${CMAKE_BINARY_DIR})
# tests/lint/symbols.py allows it more than the others, by its name.
set_source_files_properties(main.cc PROPERTIES SKIP_UNITY_BUILD_INCLUSION ON)
