# Of fs, mount and clerk only interfaces are used: nothing to link.
add_layer(fuse
  SOURCES attribute_requests.cc cached_names.cc data_requests.cc device.cc encode.cc errno.cc
    kernel_cache.cc kernel_drops.cc kernel_ends.cc kernel_names.cc kernel_sizes.cc lock_requests.cc
    lookups.cc mount_flags.cc mount_table.cc moved_directories.cc name_requests.cc new_files.cc
    notifier.cc onlookers.cc page_gate.cc replies.cc second_lookup.cc session.cc sync_requests.cc
    syncfs_route.cc thread_state.cc untaken_names.cc untaken_reads.cc untaken_replies.cc watchdog.cc
    writers.cc xattr_requests.cc
  LINKS base lock os absl::btree absl::flat_hash_map absl::flat_hash_set absl::strings
    absl::str_format Threads::Threads)
add_unit_tests(fuse
  SOURCES cached_names_test.cc encode_test.cc lookups_test.cc new_files_test.cc notifier_test.cc
    onlookers_test.cc page_gate_test.cc request_numbers_test.cc second_lookup_test.cc
    size_belief_test.cc syncfs_route_test.cc untaken_names_test.cc untaken_reads_test.cc
    untaken_replies_test.cc)
