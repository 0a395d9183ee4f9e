add_layer(clerk
  SOURCES clerk.cc program_pin.cc changes/access_pages.cc changes/change_feed.cc changes/notices.cc
    changes/use_questions.cc file_locks/file_lock_calls.cc file_locks/file_lock_client.cc
    file_locks/file_lock_session.cc
    lease/lease_client.cc locks/clerk_core.cc locks/clerk_core_unused.cc locks/deltas.cc
    locks/linger.cc locks/locks.cc ranges/file_range_core.cc ranges/program_range_core.cc
    ranges/range_core.cc ranges/range_linger.cc ranges/ranges.cc servers/coordinator_list.cc
    servers/lock_servers.cc
  LINKS base lock net stats absl::btree absl::flat_hash_map absl::flat_hash_set absl::strings)
add_unit_tests(clerk
  SOURCES file_locks/file_lock_client_test.cc locks/clerk_core_test.cc locks/deltas_test.cc
    ranges/file_range_core_test.cc ranges/range_linger_test.cc)
