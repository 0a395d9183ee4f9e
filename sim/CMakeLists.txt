# The simulated world alone (time, disk, network): what the unit tests of the layers run on.
add_layer(sim
  SOURCES checkers/history.cc checkers/shared_state.cc checkers/size_history.cc
    checkers/tree_history.cc checkers/whole_history.cc world/disk.cc world/disk_handle.cc
    world/disk_image.cc world/hardware.cc world/network.cc world/objects.cc
    world/objects_instance.cc world/stored_object.cc world/which_run.cc world/world.cc
  LINKS base disk format lock net absl::flat_hash_map absl::flat_hash_set absl::strings)
add_commit(sim)
add_unit_tests(sim
  SOURCES checkers/history_test.cc checkers/size_history_test.cc checkers/tree_history_test.cc
    checkers/whole_history_test.cc world/contract_test.cc world/disk_test.cc world/hardware_test.cc
    world/network_test.cc world/tell_run.cc world/world_test.cc)

add_subdirectory(election)
add_subdirectory(locks)
add_subdirectory(transcripts/fuse)

# The disk on a pool (src/virtual_disk/disk/object), on the simulated pool.
add_unit_tests(object_disk
  SOURCES pool/data_pool_test.cc pool/fence_test.cc pool/fragments_test.cc pool/index_test.cc
    pool/lifetime_test.cc pool/pool_contract_test.cc pool/sequence_test.cc pool/snapshots_test.cc
    pool/space_test.cc world/tell_run.cc
  LINKS sim)

if(NOT PLUMERIA_VARIANT)
  add_program_test(NAME sim.failure LABELS sim BUILDS sim_test
    COMMAND ${CMAKE_COMMAND} -E env PLUMERIA_FAIL=1 $<TARGET_FILE:sim_test> --gtest_filter=*FailsIfAskedTo)
  set_tests_properties(sim.failure PROPERTIES
    PASS_REGULAR_EXPRESSION "simulated: seed 4711 \\(commit ([0-9a-f]+(-dirty)?|unknown)\\)\n")
endif()

# Whole clusters of production code in it, what runs on them, and the verdicts.
add_layer(sim_cluster
  SOURCES checkers/call_prefix.cc checkers/lock_order.cc checkers/pool_writers.cc
    checkers/quota_usage.cc checkers/surviving_calls.cc
    checkers/reference.cc cluster/backends/disk_backend.cc cluster/backends/pool_backend.cc
    cluster/cluster.cc cluster/faults/blocklist_gaps.cc
    cluster/faults/disk_nemesis.cc cluster/faults/lasting_faults.cc
    cluster/faults/nemesis.cc cluster/faults/pool_nemesis.cc cluster/faults/trouble.cc
    cluster/kernel/dentries.cc cluster/kernel/files.cc cluster/kernel/gate.cc
    cluster/kernel/model.cc cluster/kernel/names.cc cluster/kernel/revokes.cc
    cluster/runs/damage_run.cc cluster/runs/rollback_run.cc cluster/runs/run.cc
    cluster/snapshot_look.cc workloads/ace_run.cc workloads/ace_sequence.cc
    workloads/absence_run.cc workloads/death_run.cc workloads/living_run.cc
    workloads/file_workload.cc workloads/name_workload.cc workloads/operation_workload.cc
    workloads/part_workload.cc workloads/quota_workload.cc workloads/tree_run.cc
    workloads/workload.cc
  LINKS sim fsck clerk fs fuse_policy lockd mount net object_disk recovery serve wal)

# Send, receive and rollback (src/file_system/backup), between simulated stores of both kinds.
add_unit_tests(backup
  SOURCES ../src/file_system/backup/stream_test.cc backup/changes_test.cc backup/leftovers_test.cc
    backup/missing_data_test.cc backup/receive_test.cc backup/redaction_test.cc
    backup/rollback_test.cc world/tell_run.cc
  LINKS sim_cluster)

# The directory .snapshots (src/node/snapdir).
add_unit_tests(snapdir
  SOURCES ../src/node/snapdir/open_snapshots_test.cc ../src/node/snapdir/snapshot_names_test.cc
    ../src/node/snapdir/snapshot_tree_test.cc scenarios/stores/snapshot_directory_test.cc
    world/tell_run.cc
  LINKS sim_cluster)

add_subdirectory(daemons)

# The workload in which features meet.
add_layer(sim_mixed
  SOURCES mixed/backups.cc mixed/clients.cc mixed/conditions.cc mixed/ledger.cc mixed/mixed_run.cc
    mixed/quotas.cc
  LINKS backup sim_cluster)
add_unit_tests(sim_mixed SOURCES mixed/ledger_test.cc)

add_executable(plumeria-sim main.cc)
target_link_libraries(plumeria-sim PRIVATE planted_faults sim_mixed)

add_executable(plumeria-ace ace_main.cc)
target_link_libraries(plumeria-ace PRIVATE sim_cluster)

# Such clusters on modelled hardware, to measure how they scale.
add_layer(sim_scale
  SOURCES scale/andrew.cc scale/application.cc scale/coordination.cc scale/testbed.cc
    scale/throughput.cc
  LINKS sim_cluster)
add_unit_tests(sim_scale SOURCES scale/costs_test.cc scale/workloads_test.cc world/tell_run.cc
  TIER full)
add_program_test(NAME sim.scale_costs
  COMMAND ${CMAKE_COMMAND} -E env PLUMERIA_MOUNTS=1000 $<TARGET_FILE:sim_scale_test>
    --gtest_filter=*CostsTest*OnAPool
  PART many-mounts ALONE LABELS sim TIMEOUT 3600 BUILDS sim_scale_test)

add_executable(plumeria-scale scale_main.cc)
target_link_libraries(plumeria-scale PRIVATE sim_scale)
add_program_test(NAME sim.scale
  COMMAND plumeria-scale --workload andrew --mounts 100 --osds 10
  TIER full LABELS sim TIMEOUT 600 BUILDS plumeria-scale)
# A thousand mounts fit into ten minutes. They would not if their costs grew with their square.
foreach(workload andrew idle recovery failover)
  add_program_test(NAME sim.scale_${workload}
    COMMAND plumeria-scale --workload ${workload} --mounts 1000 --osds 100 --dead 1000
    PART many-mounts ALONE LABELS sim TIMEOUT 600 BUILDS plumeria-scale)
endforeach()

add_unit_tests(sim_cluster
  SOURCES checkers/call_prefix_test.cc
    checkers/lock_order_test.cc cluster/runs/run_test.cc scenarios/crashes/ace_test.cc
    scenarios/crashes/alone_test.cc scenarios/crashes/authors_test.cc
    scenarios/crashes/logged_data_test.cc
    scenarios/crashes/loss_test.cc scenarios/crashes/power_cut_test.cc
    scenarios/crashes/silence_test.cc
    scenarios/crashes/sync_test.cc scenarios/damage/damage_test.cc
    scenarios/damage/disk_error_test.cc scenarios/damage/repair_test.cc
    scenarios/data/data_cache_test.cc scenarios/data/kernel_cache_test.cc
    scenarios/data/limits_test.cc scenarios/data/times_test.cc scenarios/data/write_back_test.cc
    scenarios/names/directory_cycle_test.cc scenarios/names/directory_rename_test.cc
    scenarios/names/held_test.cc scenarios/names/look_ahead_test.cc
    scenarios/names/nameless_test.cc scenarios/rights/privileges_test.cc
    scenarios/rights/read_only_test.cc scenarios/rights/rights_test.cc
    scenarios/space/full_disk_test.cc scenarios/space/reserved_space_test.cc
    scenarios/space/reuse_test.cc scenarios/space/space_back_test.cc
    scenarios/stores/pool_costs_test.cc scenarios/stores/pool_test.cc
    scenarios/stores/snapshot_test.cc world/tell_run.cc
  COST 900 SHARDS 4)
# The scenarios of mounts that share files are a program of their own, which runs beside that one.
add_unit_tests(sim_cluster NAME sim_sharing
  SOURCES scenarios/crashes/rebuild_test.cc scenarios/data/streaming_test.cc
    scenarios/names/foreign_tree_test.cc scenarios/names/hand_over_test.cc
    scenarios/names/order_test.cc scenarios/sharing/many_mounts_test.cc
    scenarios/sharing/notices_test.cc
    scenarios/sharing/paper_test.cc scenarios/sharing/ranges_test.cc
    scenarios/sharing/reader_and_writer_test.cc scenarios/sharing/retained_data_test.cc
    scenarios/sharing/take_over_test.cc scenarios/sharing/transfer_test.cc
    scenarios/sharing/waits_test.cc scenarios/space/refusal_test.cc world/tell_run.cc
  COST 100 SHARDS 2)
add_unit_tests(sim_cluster NAME sim_full_pool
  SOURCES scenarios/space/full_pool_test.cc world/tell_run.cc)
add_unit_tests(sim_cluster NAME sim_checkpoint
  SOURCES scenarios/sharing/checkpoint_test.cc world/tell_run.cc)
add_unit_tests(sim_cluster NAME sim_uses
  SOURCES scenarios/sharing/uses_test.cc world/tell_run.cc)
add_unit_tests(sim_cluster NAME sim_events
  SOURCES scenarios/sharing/events_test.cc world/tell_run.cc)
add_unit_tests(sim_cluster NAME sim_fsync
  SOURCES scenarios/crashes/deferred_data_test.cc scenarios/stores/fsync_trips_test.cc
    scenarios/stores/order_costs_test.cc world/tell_run.cc)
add_unit_tests(sim_cluster NAME sim_unreadable
  SOURCES scenarios/damage/unreadable_test.cc world/tell_run.cc
  LINKS backup)
add_unit_tests(sim_cluster NAME sim_sweep
  SOURCES scenarios/damage/sweep_test.cc world/tell_run.cc
  LINKS backup)
add_unit_tests(sim_cluster NAME sim_ending
  SOURCES scenarios/crashes/ending_test.cc world/tell_run.cc)
add_unit_tests(sim_cluster NAME sim_quotas
  SOURCES scenarios/quotas/limits_test.cc scenarios/quotas/recovery_test.cc
    scenarios/quotas/space_test.cc scenarios/quotas/walk_test.cc
    scenarios/sharing/stuck_mount_test.cc world/tell_run.cc
  LINKS backup)
add_program_test(NAME sim.commit LABELS sim COMMAND ${CMAKE_COMMAND} -E env PYTHONDONTWRITEBYTECODE=1
  python3 ${CMAKE_CURRENT_SOURCE_DIR}/commit_test.py)
# The scenarios whose rounds depend on the tier (sim/world/by_tier.h), with the most of them.
set(names damage repair worse_damage unreadable sweep order uses)
set(programs sim_cluster sim_cluster sim_cluster sim_unreadable sim_sweep sim_sharing sim_uses)
set(filters */DamageTest.* */RepairTest.* WorseDamageTest.* */UnreadableTest.* */SweepTest.*
  *Order*Test.* */UsesTest.*)
foreach(name program filter IN ZIP_LISTS names programs filters)
  add_program_test(NAME sim.rounds.${name} PART scenarios LABELS sim TIMEOUT 5400 COST 600
    BUILDS ${program}_test COMMAND ${CMAKE_COMMAND} -E env PLUMERIA_LONG=1
      $<TARGET_FILE:${program}_test> --gtest_filter=${filter})
  if(TEST sim.rounds.${name})
    set_tests_properties(sim.rounds.${name} PROPERTIES FAIL_REGULAR_EXPRESSION "Running 0 tests")
  endif()
endforeach()

# Seeds: what each runs, and which faults strike, follows from the seed. These are always the same
# ones. ./test --soak runs new ones of each campaign below (tests/soak/campaigns.py).
add_program_test(NAME sim.seeds COMMAND plumeria-sim --quiet --seeds 1-20
  LABELS sim TIMEOUT 900 COST 60 BUILDS plumeria-sim)
add_program_test(NAME sim.seeds_more COMMAND plumeria-sim --quiet --seeds 21-50
  TIER full LABELS sim TIMEOUT 1800 COST 300 BUILDS plumeria-sim)
add_program_test(NAME sim.seeds
  COMMAND plumeria-sim --quiet --seeds 1-3
  VARIANTS asan LABELS sim TIMEOUT 900 COST 100 BUILDS plumeria-sim)
# On a pool, where coordinators are killed, paused and cut off.
add_program_test(NAME sim.pool_seeds COMMAND plumeria-sim --quiet --store pool --seeds 1-20
  LABELS sim TIMEOUT 900 COST 60 BUILDS plumeria-sim)
add_program_test(NAME sim.pool_seeds_more COMMAND plumeria-sim --quiet --store pool --seeds 21-60
  TIER full LABELS sim TIMEOUT 1800 COST 300 BUILDS plumeria-sim)
add_program_test(NAME sim.pool_seeds COMMAND plumeria-sim --quiet --store pool --seeds 1-3
  VARIANTS asan LABELS sim TIMEOUT 900 COST 100 BUILDS plumeria-sim)
# Late writes of fenced mounts that the blocklist does not stop.
set(cleared plumeria-sim --quiet --store pool --fault cleared_blocklist)
add_program_test(NAME sim.cleared_blocklist COMMAND ${cleared} --seeds 1-6
  VARIANTS release LABELS sim TIMEOUT 900 BUILDS plumeria-sim)
# Links that stay broken, while the other machines must go on.
set(lasting plumeria-sim --quiet --store pool --fault lasting)
add_program_test(NAME sim.lasting COMMAND ${lasting} --seeds 1-10
  VARIANTS release LABELS sim TIMEOUT 900 COST 20 BUILDS plumeria-sim)
add_program_test(NAME sim.lasting_more COMMAND ${lasting} --seeds 11-30
  TIER full LABELS sim TIMEOUT 900 COST 20 BUILDS plumeria-sim)
add_program_test(NAME sim.lasting COMMAND ${lasting} --seeds 1-2
  VARIANTS asan LABELS sim TIMEOUT 900 COST 20 BUILDS plumeria-sim)
# Thousands of calls for each seed, every answer compared with the reference.
add_program_test(NAME sim.long_histories
  COMMAND plumeria-sim --quiet --workload tree --calls 2000 --seeds 1-20
  TIER full LABELS sim TIMEOUT 1800 COST 60 BUILDS plumeria-sim)
# Mounts that work on parts of one file, under byte ranges.
foreach(store disk pool)
  set(parts plumeria-sim --quiet --store ${store} --workload parts)
  add_program_test(NAME sim.parts_${store} COMMAND ${parts} --seeds 1-2
    LABELS sim TIMEOUT 900 BUILDS plumeria-sim)
  add_program_test(NAME sim.parts_${store}_more COMMAND ${parts} --seeds 3-20
    TIER full LABELS sim TIMEOUT 1800 COST 30 BUILDS plumeria-sim)
endforeach()
# Trees that are full, and the other workloads within a quota.
foreach(store disk pool)
  set(sim plumeria-sim --quiet --store ${store})
  add_program_test(NAME sim.quotas_${store} COMMAND ${sim} --workload quotas --seeds 1-2
    LABELS sim TIMEOUT 900 BUILDS plumeria-sim)
  add_program_test(NAME sim.in_quota_${store} COMMAND ${sim} --quota --seeds 1-4
    TIER full LABELS sim TIMEOUT 900 BUILDS plumeria-sim)
endforeach()
# Random subsets of the features, together.
foreach(store disk pool)
  set(mixed plumeria-sim --quiet --store ${store} --workload mixed)
  add_program_test(NAME sim.mixed_${store} COMMAND ${mixed} --seeds 1-10
    LABELS sim TIMEOUT 900 BUILDS plumeria-sim)
endforeach()
# A disk that fails for a while. At full speed the judge gives up on a third of the histories of
# names, so most of those are short ones.
add_program_test(NAME sim.disk_errors_names
  COMMAND plumeria-sim --quiet --fault disk --workload names --mounts 2 --slowness 64 --seeds 1-60
  TIER full LABELS sim TIMEOUT 900 BUILDS plumeria-sim)
add_program_test(NAME sim.disk_errors_names_busy
  COMMAND plumeria-sim --quiet --fault disk --workload names --mounts 3 --seed 1
  TIER full LABELS sim TIMEOUT 900 COST 60 BUILDS plumeria-sim)
add_program_test(NAME sim.disk_errors_files
  COMMAND plumeria-sim --quiet --fault disk --workload files --seeds 1-4
  TIER full LABELS sim TIMEOUT 900 COST 60 BUILDS plumeria-sim)
# What a death leaves of a mount's names and finished files is a prefix of its calls.
set(deaths plumeria-sim --quiet --workload deaths)
add_program_test(NAME sim.deaths_disk COMMAND ${deaths} --seeds 1-3 LABELS sim BUILDS plumeria-sim)
add_program_test(NAME sim.deaths_pool COMMAND ${deaths} --store pool --seeds 1-20
  LABELS sim BUILDS plumeria-sim)
add_program_test(NAME sim.deaths_more COMMAND ${deaths} --seeds 4-10
  TIER full LABELS sim TIMEOUT 900 BUILDS plumeria-sim)
add_program_test(NAME sim.deaths_in_quota COMMAND ${deaths} --store pool --quota --seeds 21-80
  TIER full LABELS sim TIMEOUT 900 BUILDS plumeria-sim)
# Programs outlive the absence of their mount.
set(absences plumeria-sim --quiet --workload absences)
add_program_test(NAME sim.absences_disk COMMAND ${absences} --seeds 1-20
  LABELS sim BUILDS plumeria-sim)
add_program_test(NAME sim.absences_pool COMMAND ${absences} --store pool --seeds 1-20
  LABELS sim BUILDS plumeria-sim)
# A machine that lives loses nothing.
set(living plumeria-sim --quiet --workload living)
foreach(store disk pool)
  add_program_test(NAME sim.living_${store} COMMAND ${living} --store ${store} --seeds 1-10
    LABELS sim BUILDS plumeria-sim)
  add_program_test(NAME sim.living_${store}_more COMMAND ${living} --store ${store} --seeds 11-60
    TIER full LABELS sim TIMEOUT 900 BUILDS plumeria-sim)
endforeach()
# The redo of a preallocation under a quota meets a file that was cut later.
add_program_test(NAME sim.living_preallocation COMMAND ${living} --store pool --seed 860562965
  LABELS sim BUILDS plumeria-sim)
# An older copy of the store is served while mounts and lock servers wait.
add_program_test(NAME sim.rollback COMMAND plumeria-sim --quiet --fault rollback --seeds 1-40
  LABELS sim TIMEOUT 900 COST 30 BUILDS plumeria-sim)
# Lost writes, forged blocks and garbled messages.
foreach(store disk pool)
  foreach(fault lost_write forged_block garbled_message)
    set(damage plumeria-sim --quiet --store ${store} --fault ${fault})
    add_program_test(NAME sim.${fault}_${store} COMMAND ${damage} --seeds 1-15
      LABELS sim TIMEOUT 900 BUILDS plumeria-sim)
    add_program_test(NAME sim.${fault}_${store}_more COMMAND ${damage} --seeds 16-60
      TIER full LABELS sim TIMEOUT 900 BUILDS plumeria-sim)
  endforeach()
endforeach()
# Generated sequences of operations with power cuts: all of one operation; then some of each pair and
# a sample of three; then all pairs.
add_program_test(NAME sim.ace_of_one COMMAND plumeria-ace --length 1 --length 1 --mount served
    --length 1 --cuts one --mount pool
  LABELS sim TIMEOUT 600 COST 60 BUILDS plumeria-ace)
add_program_test(NAME sim.ace
  COMMAND plumeria-ace --length 2 --each 2 --cuts one --length 3 --sample 1500 --cuts one
    --length 3 --sample 500 --seed 3 --cuts one --mount served
    --length 3 --sample 500 --seed 4 --cuts one --mount pool
  TIER full LABELS sim TIMEOUT 600 COST 60 BUILDS plumeria-ace)
set(pairs PART scenarios LABELS sim TIMEOUT 5400 COST 1500 BUILDS plumeria-ace
  COMMAND plumeria-ace --length 2)
add_program_test(NAME sim.ace_pairs_embedded ${pairs})
add_program_test(NAME sim.ace_pairs_served ${pairs} --cuts one --mount served)
add_program_test(NAME sim.ace_pairs_pool ${pairs} --sample 20000 --cuts one --mount pool)
add_program_test(NAME sim.ace
  COMMAND plumeria-ace --length 1 --cuts one --length 2 --sample 100 --cuts one
  VARIANTS asan PART sanitizers LABELS sim TIMEOUT 600 BUILDS plumeria-ace)
foreach(fault lost_write_ignored coordinator_never_challenged stalled_mount_renewed images_outlast_grant
    no_fence release_before_flush trim_before_flush replay_without_version_check
    delta_without_image gainer_grants_early in_transition_ignored kernel_invalidation_left_out
    stale_end_ignored logged_data_overwritten renewal_counted_from_reply locked_out_of_order
    silent_holder_trusted
    clean_data_survive_revoke live_logs_replayed neighbour_expired_at_once snapshot_without_freeze
    fuse_old_names_survive_revoke
    fuse_dentries_not_checked discard_before_trim range_size_not_reloaded range_clean_data_survive
    quota_balance_in_own_record quota_growth_travels quota_reservations_returned
    quota_ledger_not_adopted order_without_data order_not_sealed order_pages_before_writes
    order_pages_not_published order_delegation_returned_first overwrite_before_log
    ordered_data_not_awaited ordered_data_not_flushed range_times_not_logged
    transfer_base_not_checked transfer_not_adopted_at_read
    silent_lease_ended locks_not_reclaimed taken_lock_reclaimed lost_lock_not_refused
    redo_ignores_changes redo_ignores_locks)
  add_program_test(NAME planted.sim.${fault}
  COMMAND python3 ${CMAKE_CURRENT_SOURCE_DIR}/planted_faults.py
    $<TARGET_FILE:plumeria-sim> ${fault}
  PART planted-faults LABELS planted TIMEOUT 900 BUILDS plumeria-sim)
endforeach()
