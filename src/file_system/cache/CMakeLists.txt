add_layer(cache
  SOURCES block_cache.cc clean_data.cc dirty_data.cc packed_blocks.cc read_ahead.cc
    recorded_versions.cc
  LINKS base clerk disk format lock wal absl::btree absl::flat_hash_map)
add_unit_tests(cache
  SOURCES block_cache_test.cc clean_data_test.cc dirty_data_test.cc packed_blocks_test.cc
    read_ahead_test.cc transfer_window_test.cc
  LINKS sim)
