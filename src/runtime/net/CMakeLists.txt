add_layer(net SOURCES loopback.cc LINKS base)
add_unit_tests(net SOURCES loopback_test.cc)
