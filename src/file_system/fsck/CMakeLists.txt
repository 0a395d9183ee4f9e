add_layer(fsck
  SOURCES repair/alloc_group_count.cc repair/block_writer.cc repair/directory_contents.cc
    repair/directory_repair.cc repair/directory_tree.cc repair/exclusive_access.cc
    repair/quota_repair.cc repair/repair.cc repair/salvage_table.cc repair/space_repair.cc
    repair/store_claim.cc repair/tree_plan.cc repair/unreadable_pages.cc
    scan/access_scan.cc scan/check.cc
    scan/data_scan.cc scan/directory_walk.cc scan/entry_checker.cc scan/flipped_bit.cc
    scan/inode_scan.cc scan/quota_scan.cc scan/scrub_disk.cc
    scan/store_reader.cc scan/superblocks.cc scan/version_check.cc upgrade/offline_upgrade.cc
  LINKS absl::any_invocable absl::flat_hash_map absl::flat_hash_set absl::strings base disk format
    lock lockd recovery wal)
add_unit_tests(fsck
  SOURCES repair/quiet_damage_test.cc repair/quota_repair_test.cc repair/repair_test.cc
    repair/tree_plan_test.cc scan/check_test.cc scan/scrub_test.cc
    upgrade/offline_upgrade_test.cc
  LINKS sim)
