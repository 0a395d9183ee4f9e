# Levels from the bottom up; a directory links lower levels only.
foreach(layer base format net lock stats disk os store diskd lockd clerk wal recovery cache
    fsck fs mount serve backup snapdir library fuse cli)
  add_subdirectory(${layer})
endforeach()
# The simulator, where the sanitizers spend their time, uses none of these.
if(PLUMERIA_SANITIZE)
  runs_briefly(bench cli daemon dashboard fuse http metrics os plumeria plumeria-lock
    rados_store store)
endif()
