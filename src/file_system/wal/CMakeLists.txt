add_layer(wal SOURCES log.cc log_reader.cc version_table.cc LINKS base disk format lock absl::btree)
add_unit_tests(wal SOURCES log_test.cc LINKS sim)
