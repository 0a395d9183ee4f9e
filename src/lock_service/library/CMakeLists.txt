# The lock service for programs: libplumeria-lock. What it needs of the layers below is compiled once
# more, for a shared library whose symbols are its own: the product itself does not pay for that.
set(own_sources c_api.cc client.cc)
set(sources file/host_file.cc file/host_path.cc file/mountinfo.cc
  loop/library_threads.cc loop/monitor.cc
  loop/real_world.cc net/address.cc net/asio_transport.cc net/certificates.cc net/connection.cc
  net/frame.cc net/local_sockets.cc net/peer_user.cc net/pending_connections.cc net/tls.cc
  process/this_process.cc process/users.cc)
get_target_property(directory os SOURCE_DIR)
list(TRANSFORM sources PREPEND ${directory}/)
list(PREPEND sources ${own_sources})
foreach(layer base clerk lock net)
  get_target_property(layer_sources ${layer} SOURCES)
  get_target_property(directory ${layer} SOURCE_DIR)
  list(TRANSFORM layer_sources PREPEND ${directory}/)
  list(APPEND sources ${layer_sources})
endforeach()
add_library(plumeria-lock SHARED ${sources})
# tests/lint/symbols.py looks at the library's own sources apart from those of `os`.
set_source_files_properties(${own_sources} PROPERTIES SKIP_UNITY_BUILD_INCLUSION ON)
target_link_libraries(plumeria-lock PRIVATE plumeria_options absl::any_invocable absl::btree
  absl::flat_hash_map absl::strings OpenSSL::SSL PkgConfig::XXHASH Threads::Threads stdc++exp)
target_include_directories(plumeria-lock PUBLIC ${CMAKE_SOURCE_DIR}/include)
target_compile_definitions(plumeria-lock PRIVATE ASIO_STANDALONE ASIO_NO_DEPRECATED
  ASIO_DISABLE_STD_ALIGNED_ALLOC ${version_definition})
if(PLUMERIA_SANITIZE MATCHES thread)
  target_compile_options(plumeria-lock PRIVATE -Wno-tsan)  # as for os
endif()
set_target_properties(plumeria-lock PROPERTIES
  VERSION 1.0.0 SOVERSION 1  # Raised whenever a structure of plumeria/lock.h changes.
  CXX_VISIBILITY_PRESET hidden VISIBILITY_INLINES_HIDDEN ON
  LIBRARY_OUTPUT_DIRECTORY ${CMAKE_BINARY_DIR}
  LINK_DEPENDS ${CMAKE_CURRENT_SOURCE_DIR}/exports.map)
target_link_options(plumeria-lock PRIVATE
  -Wl,--version-script=${CMAKE_CURRENT_SOURCE_DIR}/exports.map)
if(NOT PLUMERIA_SANITIZE)
  target_link_options(plumeria-lock PRIVATE -Wl,--no-undefined)  # A source that is missing is seen here.
  # Its caller may have loaded the system's older one. The interface is C, so two can coexist.
  if(PLUMERIA_LIBSTDCXX)
    target_link_options(plumeria-lock PRIVATE -static-libstdc++)
  endif()
endif()
# The file finds its prefix from its own place, because `cmake --install --prefix` may change that.
file(RELATIVE_PATH prefix_from_pkgconfig ${CMAKE_INSTALL_FULL_LIBDIR}/pkgconfig
  ${CMAKE_INSTALL_PREFIX})
string(REGEX REPLACE "/$" "" prefix_from_pkgconfig ${prefix_from_pkgconfig})
configure_file(plumeria-lock.pc.in plumeria-lock.pc @ONLY)

if(NOT BUILD_TESTING)
  return()
endif()
add_executable(library_test library_test.cc)
target_link_libraries(library_test PRIVATE plumeria-lock os serve store GTest::gmock GTest::gtest_main)
runs_briefly(library_test)
add_program_test(NAME unit.library COMMAND library_test VARIANTS release asan tsan LABELS unit
  TIER full BUILDS library_test)
