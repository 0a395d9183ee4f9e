# The lock service (Calypso): the server, the clerk in each mount, and the library for programs.
add_subdirectory(lockd)
add_subdirectory(clerk)
add_subdirectory(library)
