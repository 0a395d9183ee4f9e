add_layer(stats
  SOURCES activity.cc cluster_view.cc contention.cc meters.cc outage.cc pending_calls.cc
    wait_chain.cc
  LINKS base lock absl::flat_hash_map absl::strings)
add_unit_tests(stats
  SOURCES activity_test.cc cluster_view_test.cc meters_test.cc outage_test.cc wait_chain_test.cc)
