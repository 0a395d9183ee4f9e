add_layer(mount
  SOURCES format_store.cc lost_paths.cc mapped_writes.cc mount.cc reconnecting_proxy.cc snapshot.cc
    subdirectory.cc changes/change_listing.cc changes/change_queue.cc changes/change_recorder.cc
  LINKS base cache fsck clerk disk format fs lock net recovery wal)
