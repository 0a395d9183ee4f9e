# The kinds of store: implementations of disk::VirtualDisk, each in a directory of its own.
add_layer(store
  SOURCES directory/control_files.cc directory/directory_store.cc
    directory/directory_store_changes.cc directory/directory_store_deletion.cc
    directory/directory_store_opening.cc
    directory/directory_store_overflow.cc directory/directory_store_records.cc
    directory/directory_store_snapshots.cc directory/failed_blocks.cc
    directory/history_file.cc directory/overflow_files.cc directory/segment_files.cc
    directory/segment_index.cc directory/slot_file.cc directory/snapshots/cow_extents.cc
    directory/snapshots/snapshot_files.cc directory/snapshots/stored_snapshot.cc
  LINKS base disk format os absl::btree absl::flat_hash_map absl::strings)
add_unit_tests(store
  SOURCES directory/directory_store_test.cc directory/shared_syncs_test.cc
    directory/snapshots/cow_extents_test.cc directory/snapshots/snapshots_test.cc)
add_subdirectory(rados)
