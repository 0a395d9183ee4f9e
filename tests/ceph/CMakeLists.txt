# The store on real OSDs. Each test has a cluster of its own.
if(NOT PLUMERIA_HAS_RADOS)
  return()
endif()
add_executable(ceph_test connect_test.cc contract_test.cc fence_test.cc object_store_test.cc)
target_include_directories(ceph_test SYSTEM PRIVATE ${RADOS_INCLUDE_DIR})
target_link_libraries(ceph_test PRIVATE planted_faults object_disk rados_store ${RADOS_LIBRARY}
  GTest::gmock GTest::gtest_main)
runs_briefly(ceph_test)

# add_ceph_test(NAME FILTER "OPTION;…" argument…): the tests that match, on a cluster with those
# options. The arguments are those of add_program_test().
function(add_ceph_test name filter options)
  add_program_test(NAME ceph.${name} ${ARGN} WAITS LABELS ceph TIMEOUT 1800 BUILDS ceph_test
    COMMAND ${CMAKE_CURRENT_SOURCE_DIR}/with ${options} --
      $<TARGET_FILE:ceph_test> --gtest_filter=${filter})
endfunction()
add_ceph_test(memstore -Fence.*:Erasure*:BusyOsd.*:Librados20.* --memstore)
add_ceph_test(bluestore -Fence.*:Erasure*:BusyOsd.*:Librados20.* --bluestore PART bluestore)
add_ceph_test(fence Fence.* "--osds;3;--no-manager" TIER full)
add_ceph_test(busy BusyOsd.* --no-manager PART pool)
add_ceph_test(erasure Erasure* --erasure PART erasure)

# The table "Releases of Ceph" in docs/guide/pool.md. Each entry is CLUSTER.LIBRADOS.
foreach(pair bookworm.host trixie.host sid.host trixie.trixie sid.trixie sid.sid)
  string(REPLACE . ";" suites ${pair})
  add_program_test(NAME ceph.release.${pair} PART ceph-releases ALONE LABELS ceph TIMEOUT 3600
    BUILDS plumeria ceph_test COMMAND ${CMAKE_CURRENT_SOURCE_DIR}/release ${suites}
      $<TARGET_FILE:plumeria> $<TARGET_FILE:ceph_test>)
endforeach()
