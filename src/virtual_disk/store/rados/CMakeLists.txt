# The object store on librados.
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
  target_link_libraries(rados_store PRIVATE nlohmann_json::nlohmann_json)

  set(symbols ${CMAKE_CURRENT_BINARY_DIR}/librados_symbols.inc)
  add_layer(librados_loader SOURCES librados_loader.cc ${symbols} LINKS base absl::strings)
  target_include_directories(librados_loader PRIVATE ${CMAKE_CURRENT_BINARY_DIR})
  target_link_libraries(rados_store INTERFACE librados_loader)
  if(CMAKE_SYSTEM_PROCESSOR MATCHES "^(x86_64|aarch64)$")
    add_custom_command(OUTPUT ${symbols} DEPENDS rados_store list_symbols.cmake
      COMMAND ${CMAKE_COMMAND} -DNM=${CMAKE_NM} -DUSER=$<TARGET_FILE:rados_store>
        -DLIBRARY=${RADOS_LIBRARY} -DOUTPUT=${symbols}
        -P ${CMAKE_CURRENT_SOURCE_DIR}/list_symbols.cmake)
  else()  # librados_loader.cc has no jump for this CPU.
    file(TOUCH ${symbols})
    target_link_libraries(rados_store PRIVATE ${RADOS_LIBRARY})
  endif()
else()
  set(PLUMERIA_HAS_RADOS OFF CACHE INTERNAL "Whether stores on Ceph RADOS work")
  message(STATUS "Building without librados (libradospp-dev): rados:// will not work")
  target_link_libraries(rados_store PUBLIC without_librados)
endif()
