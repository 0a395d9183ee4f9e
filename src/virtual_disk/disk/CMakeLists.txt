add_layer(disk
  SOURCES admission.cc disk.cc extent_search.cc length_table.cc remote_disk.cc
    remote_disk_session.cc restore_mark.cc retained.cc snapshot_name.cc snapshot_view.cc
    unreadable.cc wire.cc
  LINKS base format lock net absl::btree absl::strings)
add_unit_tests(disk SOURCES admission_test.cc extent_search_test.cc
  retained_test.cc unflushed_test.cc)
add_subdirectory(object)
