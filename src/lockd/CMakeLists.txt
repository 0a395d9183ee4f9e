add_layer(lockd
  SOURCES attached_deltas.cc beat.cc election.cc file_lock_table.cc groups.cc lease_table.cc
    leases.cc listing.cc lock_table.cc lock_table_deltas.cc lock_table_proofs.cc member.cc
    member_table.cc members.cc range_holders.cc report_table.cc revocations.cc server.cc term.cc
  LINKS base disk lock net stats absl::btree absl::flat_hash_map absl::strings)
add_unit_tests(lockd
  SOURCES file_lock_table_test.cc item_rights_test.cc lease_table_test.cc
    lock_table_deadline_test.cc lock_table_deltas_test.cc lock_table_test.cc member_table_test.cc
    report_table_test.cc)
