# The driver without a cluster. Where gRPC is missing there is no driver, and its test fails.
if(TARGET plumeria-csi)
  set(driver plumeria-csi)
endif()
set(common SCRIPT driver_test.py LABELS e2e BUILDS ${driver})
add_mount_test(NAME csi.driver ${common} SAMPLE)
add_mount_test(NAME csi.driver.kills ${common} TIER full
  SAMPLE Failures.test_a_daemon_that_is_replaced_and_then_dies
    Failures.test_a_killed_creation_leaves_a_whole_volume_or_none
    Failures.test_a_killed_deletion_is_finished
    Failures.test_killed_calls_of_a_node_leave_one_read_only_mount_or_none)
add_mount_test(NAME csi.driver.outages ${common} TIER full
  SAMPLE Deadlines.test_pods_leave_while_the_server_is_stopped LostFiles.test_after_a_lost_lease)
add_mount_test(NAME csi.driver.all ${common} TIER long)
if(PLUMERIA_HAS_RADOS)
  add_mount_test(NAME csi.driver.memstore ${common} TIER long ENVIRONMENT PLUMERIA_POOL=memstore)
endif()
add_program_test(NAME csi.descriptor TIER full WAITS TIMEOUT 900
  COMMAND /usr/bin/python3 -B ${CMAKE_CURRENT_SOURCE_DIR}/descriptor_test.py)
