# The driver without a cluster. Where gRPC is missing there is no driver, and its test fails.
if(TARGET plumeria-csi)
  set(driver plumeria-csi)
endif()
set(common SCRIPT driver_test.py LABELS e2e BUILDS ${driver})
add_mount_program(NAME csi.driver ${common} TIER full COST 300)
if(PLUMERIA_HAS_RADOS)
  add_mount_test(NAME csi.driver.memstore ${common} PART kubernetes
    ENVIRONMENT PLUMERIA_POOL=memstore)
endif()
add_program_test(NAME csi.descriptor TIER full WAITS TIMEOUT 900
  COMMAND /usr/bin/python3 -B ${CMAKE_CURRENT_SOURCE_DIR}/descriptor_test.py)
