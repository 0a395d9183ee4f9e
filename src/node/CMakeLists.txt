# What runs on one machine: the parts of a mount or a server put together, and the interface to
# the kernel.
add_subdirectory(mount)
add_subdirectory(serve)
add_subdirectory(snapdir)
add_subdirectory(fuse)
