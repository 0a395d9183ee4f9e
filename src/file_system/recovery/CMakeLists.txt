add_layer(recovery SOURCES replay.cc LINKS base disk format lock wal)
add_unit_tests(recovery SOURCES replay_test.cc LINKS sim)
