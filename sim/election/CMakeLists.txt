# The election of the coordinator: candidates and clerks over simulated time, network and disk.
add_executable(election_test cluster.cc failover_test.cc main.cc partition_test.cc rules_test.cc
  store_claim_test.cc versions_test.cc ../world/tell_run.cc)
target_link_libraries(election_test PRIVATE planted_faults clerk fsck serve sim
  GTest::gmock GTest::gtest)
runs_briefly(election_test)
set(election NAME lock.election COMMAND election_test LABELS lock BUILDS election_test)
add_program_test(${election})
add_program_test(${election} VARIANTS asan PART sanitizers)

# The test of a rule must fail when the fault that breaks that rule is planted.
set(rules 01 02 03 05 11 14)
set(faults renewal_answered_from_memory live_logs_replayed neighbour_expired_at_once
  replay_before_fence coordinator_never_challenged stalled_mount_renewed)
foreach(rule fault IN ZIP_LISTS rules faults)
  set(run "$<TARGET_FILE:election_test> --plant ${fault} --gtest_filter='*.Rule${rule}_*'")
  add_program_test(NAME planted.election.${fault} PART planted-faults LABELS planted
    BUILDS election_test COMMAND sh -c "${run} | grep FAILED")
endforeach()
