# The tests are in sim/daemons.
add_layer(daemon
  SOURCES candidate_daemon.cc dead_daemon.cc member_daemon.cc mount_daemon.cc quota_answers.cc
    server_daemon.cc
  LINKS admin base fsck lock lockd mount observe serve absl::strings)
add_subdirectory(shell)
