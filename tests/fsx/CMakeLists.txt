# Random calls on the contents of one file through real mounts, compared with a model.
add_executable(plumeria-fsx fsx.cc)
target_link_libraries(plumeria-fsx PRIVATE plumeria_options)
set(common LABELS e2e fuse BUILDS plumeria-fsx ENVIRONMENT PLUMERIA_FSX=$<TARGET_FILE:plumeria-fsx>)
set(fsx SCRIPT fsx_test.py ${common})
set(take_over SCRIPT take_over_test.py ${common})
set(survival SCRIPT survival_test.py ${common})
add_mount_program(NAME fsx ${fsx})
add_mount_program(NAME fsx.take_over ${take_over})
add_mount_program(NAME fsx.survival ${survival} TIER full)
if(PLUMERIA_HAS_RADOS)
  add_mount_test(NAME fsx.memstore ${fsx} PLUMERIA_POOL=memstore
    SAMPLE Fsx.test_two_mounts_that_take_turns)
  foreach(backend bluestore erasure)
    add_mount_test(NAME fsx.${backend} ${fsx} PLUMERIA_POOL=${backend} PLUMERIA_FSX_SECONDS=15
      PART ${backend} ALONE)
  endforeach()
  add_mount_test(NAME fsx.take_over.bluestore ${take_over} PLUMERIA_POOL=bluestore
    PART bluestore ALONE)
  add_mount_test(NAME fsx.survival.bluestore ${survival} PLUMERIA_POOL=bluestore
    PART bluestore ALONE)
endif()
