add_layer(mount
  SOURCES format_store.cc front.cc mapped_writes.cc mount.cc snapshot.cc
  LINKS base cache check clerk disk format fs lock net recovery wal)
