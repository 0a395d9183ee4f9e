# The program.
find_package(CLI11 REQUIRED)
find_package(nlohmann_json REQUIRED)
add_subdirectory(dashboard)
add_subdirectory(metrics)
add_layer(cli
  SOURCES command.cc ../daemon/shell/launch.cc lock_source.cc mount_source.cc ../access/runtime.cc
    ../access/identity.cc ../access/snapshot_series.cc ../observe/space_watch.cc store.cc store_reader.cc unrecovered_store.cc
    ../admin/server.cc ../access/served/contact.cc admin/lock_store.cc admin/revocation.cc admin/snapshot_place.cc
    output/byte_meter.cc backup/restored_store.cc commands/bench.cc ../access/programs/lock_bench.cc
    output/bench_report.cc commands/stores/cert.cc commands/daemons/dashboard.cc commands/stores/destroy.cc
    commands/cluster/coordinator.cc
    commands/cluster/discover.cc commands/cluster/evict.cc commands/stores/fsck.cc commands/help.cc commands/cluster/lock.cc
    commands/daemons/lockd.cc commands/cluster/locks.cc commands/stores/logdump.cc commands/stores/mkfs.cc commands/daemons/mount.cc
    commands/daemons/serve.cc commands/snapshots/snapshot.cc commands/snapshots/receive.cc
    commands/snapshots/rollback.cc commands/snapshots/send.cc commands/cluster/status.cc commands/daemons/sync.cc
    commands/cluster/top.cc commands/daemons/umount.cc commands/stores/upgrade.cc commands/version.cc
    ../access/served/announced_store.cc
    ../access/served/discovery.cc ../observe/chain_inquiry.cc ../observe/cluster_watcher.cc
    ../observe/mount/entry_answer.cc ../observe/lock_server_answers.cc ../observe/mount/lock_service_client.cc
    ../observe/mount/mount_figures_source.cc ../observe/mount/mount_observer.cc ../observe/mount/outage_watch.cc
    ../access/local/path_walk.cc
    ../observe/mount/slow_calls.cc observe/who_path.cc output/chain_report.cc output/lock_report.cc
    output/log_report.cc output/pool_report.cc output/snapshot_report.cc output/status_report.cc
    output/top_report.cc ../access/pool/candidate_starter.cc ../access/pool/ceph_access.cc ../daemon/candidate_daemon.cc
    ../access/pool/pool_link.cc ../access/pool/pool_status.cc ../access/pool/open_pool.cc ../access/pool/pool_trust.cc ../daemon/dead_daemon.cc
  LINKS backup base bench fsck clerk daemon disk diskd format fuse lock lockd mount net object_disk
    os rados_store serve stats store wal absl::str_format absl::strings absl::time CLI11::CLI11
    nlohmann_json::nlohmann_json)
# As one translation unit this library would take minutes and gigabytes to compile.
set_target_properties(cli PROPERTIES UNITY_BUILD_BATCH_SIZE 24)
target_link_libraries(cli PUBLIC dashboard dns_sd http metrics)
target_compile_definitions(cli PRIVATE PLUMERIA_VERSION="${PROJECT_VERSION}")
add_unit_tests(cli
  SOURCES ../admin/server_test.cc cli_test.cc ../daemon/shell/hostile_peer_test.cc output/lock_report_test.cc
    ../access/served/announced_store_test.cc
    output/log_report_test.cc output/pool_report_test.cc
    ../admin/stats_json_test.cc output/top_report_test.cc
    ../access/pool/ceph_access_test.cc ../access/served/served_disk_test.cc ../access/snapshot_series_test.cc)

add_executable(plumeria main.cc)
target_link_libraries(plumeria PRIVATE cli)
set_target_properties(plumeria PROPERTIES RUNTIME_OUTPUT_DIRECTORY ${CMAKE_BINARY_DIR})
# tests/lint/symbols.py allows it more than the others, by its name.
set_source_files_properties(main.cc PROPERTIES SKIP_UNITY_BUILD_INCLUSION ON)
