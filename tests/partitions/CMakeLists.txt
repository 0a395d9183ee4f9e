# Real partitions, with Ceph and nftables in network namespaces.
if(NOT PLUMERIA_HAS_RADOS)
  return()
endif()

# add_campaign(NAME "OPTION;…" argument…): the options are those of add_program_test(), and the
# arguments those of `campaign`.
function(add_campaign name options)
  add_program_test(NAME partitions.${name} ${options} LABELS e2e TIMEOUT 5400
    BUILDS plumeria COMMAND env PLUMERIA=$<TARGET_FILE:plumeria>
      ${CMAKE_CURRENT_SOURCE_DIR}/campaign --logs ${CMAKE_CURRENT_BINARY_DIR}/${name} ${ARGN})
endfunction()
add_campaign(sample "TIER;full;WAITS"
  coordinator-without-peers mount-without-ceph ceph-unreachable)
add_campaign(all "PART;partitions;ALONE")
add_campaign(random "PART;partitions;ALONE" --seeds 8 random-partitions random-short-leases)

add_program_test(NAME partitions.load TIER full WAITS
  COMMAND python3 -B ${CMAKE_CURRENT_SOURCE_DIR}/load_test.py)
