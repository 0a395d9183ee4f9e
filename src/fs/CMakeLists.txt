add_layer(fs
  SOURCES acl.cc allocator.cc attributes.cc data.cc data_steps.cc directory.cc file_locks.cc
    file_system.cc files.cc free_space.cc link_drops.cc logged_data.cc look_ahead.cc losses.cc
    names.cc new_blocks.cc orphans.cc rename.cc space.cc xattr_blocks.cc xattrs.cc
  LINKS base cache clerk disk format lock wal absl::btree absl::flat_hash_map absl::flat_hash_set)
add_unit_tests(fs SOURCES acl_test.cc)
