# Random calls on the contents of one file through real mounts, compared with a model.
add_executable(plumeria-fsx fsx.cc)
target_link_libraries(plumeria-fsx PRIVATE plumeria_options)
add_mount_test(NAME fsx SCRIPT fsx_test.py ENVIRONMENT PLUMERIA_FSX=$<TARGET_FILE:plumeria-fsx>
  LABELS e2e fuse BUILDS plumeria-fsx)
set(take_over SCRIPT take_over_test.py LABELS e2e fuse BUILDS plumeria-fsx
  ENVIRONMENT PLUMERIA_FSX=$<TARGET_FILE:plumeria-fsx>)
add_mount_test(NAME fsx.take_over ${take_over})
set(survival SCRIPT survival_test.py LABELS e2e fuse BUILDS plumeria-fsx
  ENVIRONMENT PLUMERIA_FSX=$<TARGET_FILE:plumeria-fsx>)
add_mount_test(NAME fsx.survival ${survival} TIER full)
if(PLUMERIA_HAS_RADOS)
  set(fsx SCRIPT fsx_test.py LABELS e2e fuse BUILDS plumeria-fsx
    ENVIRONMENT PLUMERIA_FSX=$<TARGET_FILE:plumeria-fsx>)
  add_mount_test(NAME fsx.memstore ${fsx} PLUMERIA_POOL=memstore
    SAMPLE Fsx.test_two_mounts_that_take_turns)
  add_mount_test(NAME fsx.bluestore ${fsx} PLUMERIA_POOL=bluestore TIER long ALONE)
  add_mount_test(NAME fsx.erasure ${fsx} PLUMERIA_POOL=erasure TIER long ALONE)
  add_mount_test(NAME fsx.take_over.bluestore ${take_over} PLUMERIA_POOL=bluestore TIER long ALONE)
  add_mount_test(NAME fsx.survival.bluestore ${survival} PLUMERIA_POOL=bluestore PLUMERIA_KILLS=40
    TIER long ALONE)
endif()
