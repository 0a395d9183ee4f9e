add_layer(os
  SOURCES file/host_directory.cc file/mapped_file.cc file/mountinfo.cc
    file/host_file.cc file/host_path.cc loop/library_threads.cc loop/monitor.cc
    loop/nested_executor.cc loop/real_world.cc loop/try_thread.cc net/address.cc
    net/asio_transport.cc net/certificates.cc net/connection.cc net/frame.cc net/local_sockets.cc
    net/packet_socket.cc
    net/peer_user.cc net/pending_connections.cc net/tls.cc net/transfer_meter.cc
    process/child_call.cc process/child_command.cc process/descriptor_table.cc
    process/detached_process.cc process/huge_heap.cc process/life_note.cc process/process_tree.cc
    process/screen.cc process/shared_memory.cc process/signals.cc
    process/standard_streams.cc process/this_process.cc process/users.cc
  LINKS base net absl::flat_hash_map absl::strings OpenSSL::SSL Threads::Threads)
# Asio looks for aligned_alloc in what was included before it, so files might disagree.
target_compile_definitions(os PRIVATE ASIO_STANDALONE ASIO_NO_DEPRECATED
  ASIO_DISABLE_STD_ALIGNED_ALLOC)
if(PLUMERIA_SANITIZE MATCHES thread)
  # Asio's fences, which ThreadSanitizer does not see, only repeat what its mutexes do.
  target_compile_options(os PRIVATE -Wno-tsan)
endif()
add_unit_tests(os
  SOURCES loop/nested_executor_test.cc loop/real_world_test.cc loop/spin_policy_test.cc
    net/asio_transport_test.cc net/pending_connections_test.cc net/tls_test.cc
    process/daemon_test.cc
  LINKS daemonize)
# Apart from `os`, because nothing else needs spdlog.
find_package(spdlog REQUIRED)
add_layer(daemonize SOURCES process/daemon.cc process/log_writer.cc
  LINKS base os absl::strings spdlog::spdlog)
# Apart from `os`, so that libplumeria-lock does not need Avahi and D-Bus.
pkg_check_modules(AVAHI REQUIRED IMPORTED_TARGET avahi-client)
add_layer(dns_sd SOURCES net/dns_sd.cc LINKS base os absl::strings PkgConfig::AVAHI)
add_subdirectory(http)
# It needs the kernel's tcp_info, whose header conflicts with the one that Asio includes.
set_source_files_properties(net/transfer_meter.cc PROPERTIES SKIP_UNITY_BUILD_INCLUSION ON)
