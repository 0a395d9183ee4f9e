add_layer(diskd SOURCES server.cc session.cc LINKS base disk lock net absl::strings)
add_unit_tests(diskd SOURCES server_test.cc session_test.cc LINKS sim)
