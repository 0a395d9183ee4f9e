# The daemons and the observation of a cluster (src/programs/daemon, src/programs/observe), in simulated processes.
add_unit_tests(daemon SOURCES daemons_test.cc ../world/tell_run.cc LINKS object_disk sim)
