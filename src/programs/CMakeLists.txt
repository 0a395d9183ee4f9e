# The programs: how they reach a store, run as daemons, watch a cluster and talk to people.
add_subdirectory(admin)
add_subdirectory(access)
add_subdirectory(bench)
add_subdirectory(csi)
add_subdirectory(observe)
add_subdirectory(daemon)
add_subdirectory(cli)
