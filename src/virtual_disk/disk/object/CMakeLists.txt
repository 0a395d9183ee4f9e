# The virtual disk on an object store. Its tests need the simulated pool, and are in sim/pool.
add_layer(object_disk
  SOURCES control/control_object.cc control/lease_records.cc control/registers.cc
    control/snapshot_records.cc fence/sequence_raiser.cc object_disk.cc object_id.cc
    read/read_joiner.cc read/segment_reader.cc snapshots/change_finder.cc
    snapshots/pool_snapshots.cc snapshots/writer_pause.cc store_lifetime.cc usage_cache.cc
    write/bindings.cc write/bound_writer.cc write/fragments.cc write/segment_writer.cc
    write/write_joiner.cc
  LINKS base disk format absl::flat_hash_set absl::strings)
