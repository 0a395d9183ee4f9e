add_layer(fs
  SOURCES data/commit/change_gate.cc alloc/allocator.cc alloc/discarder.cc space/free_space.cc
    alloc/freed_blocks.cc alloc/inode_count.cc space/space_search.cc alloc/stored_alloc_groups.cc
    calls/attributes.cc broadcast.cc data/blocks/data_writer.cc
    data/file/data_cache.cc data/file/data_holds.cc data/blocks/data_steps.cc data/blocks/extents.cc calls/file_io.cc
    data/commit/flusher.cc data/file/logged_data.cc data/file/lost_data.cc data/blocks/new_blocks.cc calls/open_files.cc
    data/commit/write_back.cc data/file/deltas.cc data/blocks/refusals.cc
    data/sharing/transfers.cc data/ranges/range_choice.cc data/ranges/ranged_file.cc
    data/ranges/ranged_files.cc
    calls/file_locks.cc file_system.cc namespace/creation.cc directory/directory.cc
    namespace/directory_renames.cc orphans/free_inode.cc orphans/held_inodes.cc
    directory/inode_loader.cc namespace/links.cc directory/look_ahead.cc namespace/lookup.cc
    directory/ascending_runs.cc directory/offsets.cc directory/walk.cc data/file/data_cache_prefetch.cc
    orphans/orphans.cc namespace/rename.cc data/sharing/hand_over.cc xattr/acl.cc xattr/permissions.cc
    xattr/xattr_blocks.cc calls/xattrs.cc
  LINKS base cache clerk disk format lock wal absl::btree absl::flat_hash_map absl::flat_hash_set)
add_unit_tests(fs SOURCES alloc/freed_blocks_test.cc data/blocks/unflushed_overwrites_test.cc
  directory/ascending_runs_test.cc directory/offsets_test.cc directory/walk_test.cc
  data/ranges/range_choice_test.cc xattr/acl_test.cc)
