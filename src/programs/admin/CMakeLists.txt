add_layer(admin
  SOURCES client.cc lock_list.cc message.cc scrub_result.cc server.cc stats_json.cc status.cc
  LINKS base disk format json lock lockd mount net serve stats absl::strings)
add_unit_tests(admin SOURCES stats_json_test.cc status_test.cc)
