# The groups from the bottom up. A group links only itself and those before it (ARCHITECTURE.md,
# "The map").
add_subdirectory(runtime)
add_subdirectory(schema)
add_subdirectory(virtual_disk)
add_subdirectory(lock_service)
add_subdirectory(file_system)
add_subdirectory(node)
add_subdirectory(programs)

# Requests of a file system do not pass through these, or wait there for a disk or the network.
optimize_less(access admin backup bench cli daemon daemonize dns_sd fsck http json object_disk
  observe rados_store recovery serve shell snapdir store)
# The simulator, where the sanitizers spend their time, uses none of these.
if(PLUMERIA_SANITIZE)
  runs_briefly(access bench cli daemonize fuse http os plumeria plumeria-lock rados_store shell
    store)
endif()
