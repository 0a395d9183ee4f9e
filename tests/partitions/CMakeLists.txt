# Real partitions, with Ceph and nftables in network namespaces.
if(NOT PLUMERIA_HAS_RADOS)
  return()
endif()

# add_campaign(NAME TIER ALONE|WAITS argument…): the arguments are those of `campaign`.
function(add_campaign name tier company)
  add_program_test(NAME partitions.${name} TIER ${tier} ${company} LABELS e2e TIMEOUT 7200
    BUILDS plumeria COMMAND env PLUMERIA=$<TARGET_FILE:plumeria>
      ${CMAKE_CURRENT_SOURCE_DIR}/campaign --logs ${CMAKE_CURRENT_BINARY_DIR}/${name} ${ARGN})
endfunction()
add_campaign(sample full WAITS coordinator-without-peers mount-without-ceph ceph-unreachable)
add_campaign(all long ALONE)
add_campaign(random long ALONE --seeds 8 random-partitions random-short-leases)

add_program_test(NAME partitions.load TIER full WAITS
  COMMAND python3 -B ${CMAKE_CURRENT_SOURCE_DIR}/load_test.py)
