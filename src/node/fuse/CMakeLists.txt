add_subdirectory(cache/policy)
add_subdirectory(hook)

add_layer(fuse
  SOURCES page_size.cc session.cc cache/appends.cc cache/attribute_cache.cc cache/dentry_cache.cc
    cache/directory_checks.cc cache/directory_moves.cc cache/former_names.cc cache/kernel_cache.cc
    cache/kernel_permissions.cc
    cache/kernel_sizes.cc cache/kernel_state.cc cache/lease_invalidation.cc cache/page_cache.cc
    cache/pruner.cc cache/read_tracker.cc
    cache/reloader.cc cache/request_gates.cc connection/connection.cc
    connection/caller_calls.cc connection/device.cc connection/held_data.cc
    connection/kernel_locks.cc connection/replies.cc connection/self_calls.cc
    connection/spill_file.cc connection/sync_page.cc mounting/sync_loop.cc
    connection/thread_pool.cc connection/thread_state.cc connection/write_buffer.cc
    events/echo_calls.cc events/echo_gate.cc events/echo_series.cc events/echo_thread.cc
    events/events.cc events/watches.cc
    handlers/attribute_requests.cc handlers/data_requests.cc handlers/dispatcher.cc
    handlers/directory_locks.cc handlers/file_notices.cc handlers/live_permissions.cc
    handlers/killed_callers.cc handlers/lock_requests.cc handlers/name_requests.cc
    handlers/placeholders.cc handlers/statfs_requests.cc handlers/status_request.cc
    handlers/sync_requests.cc handlers/xattr_requests.cc
    losses/lock_sharers.cc losses/loss_reporter.cc mounting/control_files.cc
    mounting/fusermount.cc mounting/mount_device.cc mounting/mount_flags.cc mounting/mount_table.cc
    mounting/outer_root.cc mounting/syncfs_route.cc protocol/call_kinds.cc
    mounting/bind_mount.cc
    protocol/encode.cc protocol/errno.cc takeover/pause.cc watchdog/cache_register.cc
    watchdog/kept_connection.cc watchdog/name_register.cc watchdog/purge.cc
    watchdog/purge_of_users.cc
    watchdog/register_keeper.cc watchdog/register_state.cc watchdog/risk_register.cc
    watchdog/watchdog.cc
  LINKS base fuse_policy json lock lock_hook mount os snapdir stats absl::btree absl::flat_hash_map
    absl::flat_hash_set absl::strings absl::str_format Threads::Threads)
add_unit_tests(fuse
  SOURCES connection/held_data_test.cc connection/kernel_locks_test.cc connection/spill_file_test.cc
    connection/thread_pool_test.cc connection/write_buffer_test.cc mounting/syncfs_route_test.cc
    protocol/encode_test.cc events/watches_test.cc protocol/request_test.cc
    watchdog/cache_register_test.cc)
