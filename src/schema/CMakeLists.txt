# What the machines agree on: the structures on disk, the names and messages of locks, and the
# figures that mounts report.
add_subdirectory(format)
add_subdirectory(lock)
add_subdirectory(stats)
