# The program.
find_package(CLI11 REQUIRED)
find_package(nlohmann_json REQUIRED)
add_layer(cli
  SOURCES admin.cc cert_command.cc bench.cc bench_lock.cc bench_report.cc command.cc contact.cc fsck.cc launch.cc lock_command.cc lock_report.cc lock_store.cc lockd_command.cc locks_command.cc
    log_dump.cc logdump.cc mkfs.cc mount_command.cc mount_source.cc report.cc
    runtime.cc serve_command.cc security.cc snapshot_command.cc snapshot_place.cc snapshot_report.cc status.cc store.cc sync_command.cc umount.cc version.cc
  LINKS base bench check clerk daemon disk diskd format fuse lock lockd mount net os serve wal absl::str_format absl::strings absl::time CLI11::CLI11
    nlohmann_json::nlohmann_json)
target_compile_definitions(cli PRIVATE PLUMERIA_VERSION="${PROJECT_VERSION}")
add_unit_tests(cli SOURCES admin_test.cc cli_test.cc hostile_peer_test.cc lock_report_test.cc
  log_dump_test.cc served_store_test.cc)

add_executable(plumeria main.cc)
target_link_libraries(plumeria PRIVATE cli)
set_target_properties(plumeria PROPERTIES RUNTIME_OUTPUT_DIRECTORY ${CMAKE_BINARY_DIR})
# tests/lint/symbols.py allows it more than the others, by its name.
set_source_files_properties(main.cc PROPERTIES SKIP_UNITY_BUILD_INCLUSION ON)
