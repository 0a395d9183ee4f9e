add_layer(lockd
  SOURCES change_relay.cc inode_counter.cc server.cc
    accesses/access_keeper.cc accesses/access_table.cc
    election/beat.cc election/election.cc election/term.cc
    file_locks/delegations.cc file_locks/ended_leases.cc file_locks/file_lock_table.cc
    file_locks/former_holds.cc
    leases/lease_table.cc leases/leases.cc
    members/groups.cc members/member.cc members/member_table.cc members/members.cc
    members/report_table.cc rights/peer_bounds.cc rights/revocations.cc
    table/attached_deltas.cc table/attached_images.cc
    table/listing.cc table/lock_table.cc table/lock_table_deltas.cc table/lock_table_proofs.cc
    table/range_holders.cc table/reserved_groups.cc table/retainers.cc versions/upgrader.cc
  LINKS base disk format lock net stats absl::btree absl::flat_hash_map absl::flat_hash_set
    absl::strings)
add_unit_tests(lockd
  SOURCES file_locks/ended_leases_test.cc file_locks/file_lock_table_test.cc
    file_locks/former_holds_test.cc leases/lease_table_test.cc
    members/member_table_test.cc members/report_table_test.cc rights/item_rights_test.cc
    rights/peer_bounds_test.cc
    table/lock_name_set_test.cc table/lock_table_deadline_test.cc table/lock_table_deltas_test.cc
    table/lock_table_images_test.cc table/lock_table_test.cc
    table/reserved_groups_test.cc table/retainers_test.cc)
