# The virtual disk that all mounts share (Petal): its interface and client, its stores in a
# directory and in a Ceph pool, and its server.
add_subdirectory(disk)
add_subdirectory(store)
add_subdirectory(diskd)
