add_layer(fs
  SOURCES alloc/allocator.cc alloc/free_space.cc attributes.cc data/data.cc data/data_steps.cc
    data/fallocate.cc data/files.cc data/logged_data.cc data/losses.cc data/new_blocks.cc
    file_locks.cc file_system.cc namespace/directory.cc namespace/link_drops.cc
    namespace/look_ahead.cc namespace/names.cc namespace/orphans.cc namespace/rename.cc xattr/acl.cc
    xattr/xattr_blocks.cc xattr/xattrs.cc
  LINKS base cache clerk disk format lock wal absl::btree absl::flat_hash_map absl::flat_hash_set)
add_unit_tests(fs SOURCES xattr/acl_test.cc)
