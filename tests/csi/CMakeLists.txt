# The driver without a cluster. Where gRPC is missing there is no driver, and its test fails.
if(TARGET plumeria-csi)
  set(driver plumeria-csi)
endif()
add_mount_test(NAME csi.driver SCRIPT driver_test.py LABELS e2e BUILDS ${driver})
if(PLUMERIA_HAS_RADOS)
  add_mount_test(NAME csi.driver.memstore SCRIPT driver_test.py TIER long LABELS e2e
    ENVIRONMENT PLUMERIA_POOL=memstore BUILDS ${driver})
endif()
add_program_test(NAME csi.descriptor TIER full WAITS TIMEOUT 900
  COMMAND /usr/bin/python3 -B ${CMAKE_CURRENT_SOURCE_DIR}/descriptor_test.py)
