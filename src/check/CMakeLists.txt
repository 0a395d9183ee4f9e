add_layer(check
  SOURCES block_writer.cc census.cc check.cc directory_contents.cc directory_repair.cc directory_tree.cc directory_walk.cc entry_checker.cc
    flipped_bit.cc inventory.cc piece_count.cc repair.cc sole_owner.cc space_repair.cc store_reader.cc
    superblocks.cc tree_plan.cc
  LINKS absl::any_invocable absl::flat_hash_map absl::flat_hash_set absl::strings base disk format lock recovery wal)
add_unit_tests(check SOURCES check_test.cc quiet_damage_test.cc repair_test.cc tree_plan_test.cc)
