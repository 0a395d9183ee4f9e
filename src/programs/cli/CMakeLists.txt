# The program.
find_package(CLI11 REQUIRED)
add_layer(cli
  SOURCES command.cc exit.cc help.cc parser.cc program.cc
    commands/bench.cc commands/cluster/coordinator.cc
    commands/cluster/discover.cc commands/cluster/evict.cc commands/cluster/lock.cc
    commands/cluster/locks.cc commands/cluster/status.cc commands/cluster/top.cc
    commands/daemons/dashboard.cc commands/daemons/lockd.cc commands/daemons/mount.cc
    commands/daemons/serve.cc commands/daemons/sync.cc commands/daemons/umount.cc
    commands/snapshots/receive.cc commands/snapshots/rollback.cc commands/snapshots/send.cc
    commands/snapshots/snapshot.cc commands/stores/cert.cc commands/stores/destroy.cc
    commands/stores/fsck.cc commands/stores/logdump.cc commands/stores/mkfs.cc
    commands/stores/quota.cc commands/stores/scrub.cc commands/stores/upgrade.cc
    output/bench_report.cc output/byte_meter.cc output/chain_report.cc output/check_report.cc
    output/lock_report.cc output/log_report.cc output/progress_line.cc output/short_bytes.cc
    output/status_report.cc output/top_report.cc
  LINKS access admin backup base bench fsck json observe os shell wal absl::str_format absl::strings
    absl::time CLI11::CLI11)
# It alone compiles CLI11 and catches exceptions. tests/lint/symbols.py knows it by its name.
set_source_files_properties(parser.cc PROPERTIES SKIP_UNITY_BUILD_INCLUSION ON)
add_unit_tests(cli
  SOURCES command_test.cc help_test.cc output/lock_report_test.cc output/log_report_test.cc
    output/status_report_test.cc output/top_report_test.cc)

add_executable(plumeria main.cc)
target_link_libraries(plumeria PRIVATE cli)
set_target_properties(plumeria PROPERTIES RUNTIME_OUTPUT_DIRECTORY ${CMAKE_BINARY_DIR})
set_source_files_properties(main.cc PROPERTIES SKIP_UNITY_BUILD_INCLUSION ON)
