add_layer(mount
  SOURCES format_store.cc giving_up.cc journal_recovery.cc lock_recovery.cc mapped_writes.cc
    mount.cc reconnecting_proxy.cc rejoin.cc revokes.cc snapshot.cc subdirectory.cc succession.cc
    changes/change_listing.cc changes/change_queue.cc changes/change_recorder.cc
    losses/lock_holders.cc losses/lost_paths.cc losses/unacknowledged_losses.cc
  LINKS base cache fsck clerk disk format fs lock net recovery wal absl::btree)
add_unit_tests(mount SOURCES losses/unacknowledged_losses_test.cc)
