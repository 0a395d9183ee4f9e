# Levels from the bottom up; a directory links lower levels only.
foreach(layer base json format net lock stats disk os store diskd lockd clerk wal recovery cache
    fsck fs mount serve backup snapdir admin library fuse access observe daemon cli)
  add_subdirectory(${layer})
endforeach()
# The simulator, where the sanitizers spend their time, uses none of these.
if(PLUMERIA_SANITIZE)
  runs_briefly(access bench cli daemonize fuse http os plumeria plumeria-lock rados_store shell
    store)
endif()
