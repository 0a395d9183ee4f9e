add_layer(shell
  SOURCES dashboard_shell.cc launch.cc lockd_shell.cc mount_shell.cc predecessor.cc
    second_mount.cc server_shell.cc stand_in.cc successor.cc http/metrics_endpoint.cc http/site.cc
  LINKS access daemon daemonize dns_sd fuse http observe os snapdir store absl::strings)
add_unit_tests(shell
  SOURCES hostile_peer_test.cc http/site_test.cc take_over_messages_test.cc)
