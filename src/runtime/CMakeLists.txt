# What every part runs on: results, coroutines, the seams for time and the network, and the
# operating system behind those seams.
add_subdirectory(base)
add_subdirectory(json)
add_subdirectory(net)
add_subdirectory(os)
