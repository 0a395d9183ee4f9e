# Levels from the bottom up; a directory links lower levels only.
foreach(layer base json format net lock stats disk os store diskd lockd clerk wal recovery cache
    fsck fs mount serve backup snapdir admin library fuse access observe daemon cli)
  add_subdirectory(${layer})
endforeach()
uses_exceptions(access bench cli daemonize json library_test os plumeria-lock rados_store shell)
# No request of a file system spends its time in these.
optimize_less(access admin backup bench cli daemon daemonize dns_sd fsck http json observe serve
  shell)
# The simulator, where the sanitizers spend their time, uses none of these.
if(PLUMERIA_SANITIZE)
  runs_briefly(access bench cli daemonize fuse http os plumeria plumeria-lock rados_store shell
    store)
endif()
