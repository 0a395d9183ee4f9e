# Send, receive and rollback. Most of its tests need the simulator, so sim/ builds them.
add_layer(backup
  SOURCES claims.cc compare.cc image.cc missing_data.cc plan.cc receive.cc redaction.cc reserve.cc
          restore.cc rollback.cc send.cc source_check.cc stream.cc stream_io.cc unreadable_files.cc
  LINKS base disk format fsck lock lockd recovery absl::strings)
