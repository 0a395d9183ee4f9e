# The object store on librados. It is a library of its own, so that only its users load librados.
option(PLUMERIA_RADOS "Support stores on Ceph RADOS, if librados is installed" ON)
find_path(RADOS_INCLUDE_DIR rados/librados.hpp)
find_library(RADOS_LIBRARY rados)

add_layer(rados_store SOURCES ceph_arguments.cc group_names.cc rados_url.cc
  LINKS base disk os absl::strings)
add_unit_tests(rados_store SOURCES ceph_arguments_test.cc group_names_test.cc rados_url_test.cc)
# Every build checks what one without librados does.
add_layer(without_librados SOURCES without_librados.cc LINKS base disk os)
add_unit_tests(without_librados SOURCES without_librados_test.cc)

if(PLUMERIA_RADOS AND RADOS_INCLUDE_DIR AND RADOS_LIBRARY)
  set(PLUMERIA_HAS_RADOS ON CACHE INTERNAL "Whether stores on Ceph RADOS work")
  find_package(nlohmann_json REQUIRED)
  target_sources(rados_store PRIVATE bridge.cc ceph_client.cc ceph_link.cc monitor_requests.cc
    object_watch.cc operations.cc rados_store.cc)
  target_include_directories(rados_store SYSTEM PRIVATE ${RADOS_INCLUDE_DIR})
  target_link_libraries(rados_store PRIVATE ${RADOS_LIBRARY} nlohmann_json::nlohmann_json)
else()
  set(PLUMERIA_HAS_RADOS OFF CACHE INTERNAL "Whether stores on Ceph RADOS work")
  message(STATUS "Building without librados (libradospp-dev): rados:// will not work")
  target_link_libraries(rados_store PUBLIC without_librados)
endif()
