# The tests are built in sim/CMakeLists.txt.
add_layer(snapdir
  SOURCES directory.cc in_process_snapshots.cc open_snapshots.cc snapshot_names.cc snapshot_tree.cc
  LINKS base disk fsck mount net serve)
