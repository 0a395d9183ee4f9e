# The file system (Frangipani): the log and its replay, the cache, POSIX, and the tools that check
# and copy a store.
add_subdirectory(wal)
add_subdirectory(recovery)
add_subdirectory(cache)
add_subdirectory(fsck)
add_subdirectory(fs)
add_subdirectory(backup)
