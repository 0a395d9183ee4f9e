add_layer(fs
  SOURCES change_gate.cc alloc/allocator.cc alloc/discarder.cc alloc/free_space.cc
    alloc/freed_blocks.cc alloc/inode_count.cc alloc/space_search.cc alloc/stored_alloc_groups.cc
    attributes.cc broadcast.cc data/data.cc
    data/data_cache.cc data/data_holds.cc data/data_steps.cc data/fallocate.cc data/file_io.cc
    data/flusher.cc data/logged_data.cc data/lost_data.cc data/new_blocks.cc data/open_files.cc
    data/write_back.cc data/deltas.cc data/refusals.cc
    data/transfers.cc data/range_choice.cc data/ranged_file.cc
    data/ranged_files.cc
    file_locks.cc file_system.cc namespace/creation.cc namespace/directory.cc
    namespace/directory_renames.cc namespace/free_inode.cc namespace/held_inodes.cc
    namespace/inode_loader.cc namespace/links.cc namespace/look_ahead.cc namespace/lookup.cc
    namespace/ascending_runs.cc namespace/offsets.cc namespace/walk.cc data/data_cache_prefetch.cc
    namespace/orphans.cc namespace/rename.cc revokes.cc xattr/acl.cc xattr/permissions.cc
    xattr/xattr_blocks.cc xattr/xattrs.cc
  LINKS base cache clerk disk format lock wal absl::btree absl::flat_hash_map absl::flat_hash_set)
add_unit_tests(fs SOURCES alloc/freed_blocks_test.cc data/unflushed_overwrites_test.cc
  namespace/ascending_runs_test.cc namespace/offsets_test.cc namespace/walk_test.cc
  data/range_choice_test.cc xattr/acl_test.cc)
