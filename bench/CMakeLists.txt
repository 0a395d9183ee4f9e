add_executable(plumeria-ceiling ceiling.cc)
target_link_libraries(plumeria-ceiling PRIVATE fuse)
