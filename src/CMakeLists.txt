# Levels from the bottom up; a directory links lower levels only.
foreach(layer base json format net lock stats disk os store diskd lockd clerk wal recovery cache
    fsck fs mount serve backup snapdir admin library fuse access csi observe daemon cli)
  add_subdirectory(${layer})
endforeach()
# Requests of a file system do not pass through these, or wait there for a disk or the network.
optimize_less(access admin backup bench cli daemon daemonize dns_sd fsck http json object_disk
  observe rados_store recovery serve shell snapdir store)
# The simulator, where the sanitizers spend their time, uses none of these.
if(PLUMERIA_SANITIZE)
  runs_briefly(access bench cli daemonize fuse http os plumeria plumeria-lock rados_store shell
    store)
endif()
