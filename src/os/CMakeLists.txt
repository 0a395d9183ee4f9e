add_layer(os
  SOURCES address.cc asio_transport.cc certificates.cc child_command.cc connection.cc far_parts.cc
    frame.cc guest_threads.cc history_file.cc
    host_file.cc host_path.cc host_store.cc host_store_far.cc
    host_store_opening.cc huge_heap.cc
    host_store_records.cc host_store_snapshots.cc kept_ranges.cc kept_snapshot.cc
    local_sockets.cc monitor.cc nested_executor.cc peer_user.cc process_tree.cc real_world.cc
    segment_files.cc segment_index.cc signals.cc slot_file.cc snapshot_files.cc store_directory.cc
    this_process.cc tls.cc
  LINKS base disk net absl::btree absl::flat_hash_map absl::strings OpenSSL::SSL Threads::Threads)
# Asio looks for aligned_alloc in what was included before it, so files might disagree.
target_compile_definitions(os PRIVATE ASIO_STANDALONE ASIO_NO_DEPRECATED
  ASIO_DISABLE_STD_ALIGNED_ALLOC)
if(PLUMERIA_SANITIZE MATCHES thread)
  # Asio's fences, which ThreadSanitizer does not see, only repeat what its mutexes do.
  target_compile_options(os PRIVATE -Wno-tsan)
endif()
add_unit_tests(os SOURCES asio_transport_test.cc daemon_test.cc tls_test.cc host_store_test.cc
    kept_ranges_test.cc nested_executor_test.cc real_world_test.cc shared_syncs_test.cc
    snapshots_test.cc spin_policy_test.cc
  LINKS daemon)
# Apart from `os`, because nothing else needs spdlog.
find_package(spdlog REQUIRED)
add_layer(daemon SOURCES daemon.cc LINKS base os absl::strings spdlog::spdlog)
add_subdirectory(bench)
