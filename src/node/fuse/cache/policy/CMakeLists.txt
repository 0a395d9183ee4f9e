# What decides, without threads, clocks or system calls (tests/lint checks that). The simulator
# links it too. Transcript tests are in sim/transcripts/fuse.
add_layer(fuse_policy
  SOURCES dentry_table.cc inode_names.cc known_inodes.cc new_files.cc open_handles.cc page_gate.cc
    old_files.cc pending_writes.cc range.cc replies_in_flight.cc
  LINKS base absl::btree absl::flat_hash_map absl::flat_hash_set absl::hash absl::inlined_vector
    absl::strings)
add_unit_tests(fuse_policy
  SOURCES inode_names_test.cc known_inodes_test.cc new_files_test.cc page_gate_test.cc
    open_handles_test.cc pending_writes_test.cc range_test.cc recent_names_test.cc
    old_files_test.cc size_belief_test.cc)
