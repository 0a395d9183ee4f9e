add_layer(access
  SOURCES asker.cc certificates.cc identity.cc location.cc offline_upgrade.cc open_store.cc
    restore.cc runtime.cc scrub.cc snapshot_series.cc store.cc directory/embedded_link.cc directory/open_directory.cc
    directory/store_in_directory.cc local/journal_file.cc local/mounts.cc
    local/mount_note.cc local/path_walk.cc local/quotas.cc
    local/sockets.cc local/unmount.cc pool/candidate_starter.cc pool/ceph_access.cc
    pool/open_pool.cc pool/pool_link.cc pool/pool_look.cc pool/pool_trust.cc pool/store_on_pool.cc
    programs/locked_command.cc served/announced_store.cc served/contact.cc
    served/discovery.cc served/store_at_server.cc
  LINKS admin backup base clerk disk diskd dns_sd format fs fsck fuse lock lockd mount net
    object_disk os rados_store serve stats store absl::str_format absl::strings absl::time)
add_unit_tests(access
  SOURCES asker_test.cc location_test.cc snapshot_series_test.cc pool/ceph_access_test.cc
    served/announced_store_test.cc served/served_disk_test.cc)
