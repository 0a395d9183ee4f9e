add_layer(fs
  SOURCES broadcast.cc file_system.cc alloc/allocator.cc alloc/discarder.cc alloc/freed_blocks.cc
    alloc/inode_count.cc calls/access_times.cc calls/attributes.cc calls/file_io.cc
    calls/file_locks.cc calls/open_files.cc calls/xattrs.cc data/blocks/data_writer.cc
    data/blocks/expectations.cc data/blocks/extents.cc data/blocks/new_blocks.cc
    data/blocks/refusals.cc
    data/blocks/write_behind.cc data/commit/change_gate.cc data/commit/committer.cc
    data/commit/flusher.cc data/commit/write_back.cc data/commit/write_order.cc
    data/file/authors.cc data/file/data_cache.cc
    data/file/data_cache_prefetch.cc data/file/data_holds.cc data/file/deltas.cc data/file/file.cc
    data/file/file_table.cc data/file/file_view.cc data/file/logged_data.cc data/file/lost_data.cc
    data/file/journal_writer.cc data/file/listening.cc data/file/ordered_writes.cc
    data/file/running_programs.cc
    data/ranges/range_choice.cc data/ranges/ranged_file.cc data/ranges/ranged_files.cc
    data/sharing/block_images.cc data/sharing/hand_over.cc data/sharing/related_locks.cc
    data/sharing/transfers.cc directory/ascending_runs.cc directory/directory.cc
    directory/inode_loader.cc directory/look_ahead.cc directory/offsets.cc directory/sweeps.cc
    directory/walk.cc journal/journal.cc
    namespace/creation.cc namespace/directory_renames.cc namespace/links.cc
    namespace/lookup.cc namespace/quota_trees.cc namespace/quota_walk.cc namespace/rename.cc
    orphans/held_inodes.cc orphans/orphans.cc quota/accounts.cc
    quota/ledger.cc redo/plan.cc redo/redo.cc redo/salvage.cc
    quota/stored_accounts.cc space/free_space.cc space/shares.cc space/space_search.cc xattr/acl.cc
    xattr/owner_checks.cc
    xattr/permissions.cc xattr/xattr_blocks.cc
  LINKS base cache clerk disk format lock recovery wal absl::btree absl::flat_hash_map
    absl::flat_hash_set absl::inlined_vector)
add_unit_tests(fs
  SOURCES alloc/freed_blocks_test.cc data/blocks/unflushed_overwrites_test.cc
    data/ranges/range_choice_test.cc directory/ascending_runs_test.cc directory/offsets_test.cc
    directory/sweeps_test.cc directory/walk_test.cc journal/journal_test.cc redo/plan_test.cc
    xattr/acl_test.cc)
