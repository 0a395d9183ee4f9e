# Stores on a pool. Each program starts a Ceph cluster of its own.

file(GLOB programs CONFIGURE_DEPENDS RELATIVE ${CMAKE_CURRENT_SOURCE_DIR} *_test.py)
list(TRANSFORM programs REPLACE "_test.py$" "")
list(REMOVE_ITEM programs erasure many_mounts)
foreach(name IN LISTS programs)
  set(tier quick)
  if(name MATCHES "^(backup|observe|outages|provisional|space_back|tutorial|versions)$")
    set(tier full)
  endif()
  add_mount_test(NAME e2e.pool.${name} SCRIPT ${name}_test.py TIER ${tier} LABELS e2e)
endforeach()
add_mount_test(NAME e2e.pool.many_mounts SCRIPT many_mounts_test.py TIER long ALONE LABELS e2e
  BUILDS plumeria-scale ENVIRONMENT PLUMERIA_SCALE=$<TARGET_FILE:plumeria-scale>)

# add_on_a_pool(BACKEND PROGRAM argument…): runs a program of another directory with its stores on
# a pool. The arguments are those of add_mount_test().
function(add_on_a_pool backend program)
  string(REPLACE / . test e2e/${backend}/${program})
  add_mount_test(NAME ${test} SCRIPT ../${program}_test.py ENVIRONMENT PLUMERIA_POOL=${backend}
    LABELS e2e ${ARGN})
endfunction()

add_on_a_pool(memstore coherence/locks SAMPLE)
add_on_a_pool(memstore coherence/data SAMPLE)
add_mount_test(NAME e2e.memstore.posix.sample SCRIPT ../posix/posix_test.py LABELS e2e
  ENVIRONMENT PLUMERIA_POOL=memstore SAMPLE Posix.test_creation Posix.test_extended_attributes
  Posix.test_files_without_names Posix.test_links Posix.test_locks Posix.test_opening)
add_on_a_pool(memstore crash/durability SAMPLE Durability.test_what_another_mount_has_synced)

foreach(program coherence/ext4 coherence/model coherence/order crash/crash crash/lease
    monitoring/metrics posix/basic posix/space)
  add_on_a_pool(memstore ${program} TIER full SAMPLE)
endforeach()
# These depend little on the kind of store.
foreach(program coherence/events coherence/names monitoring/dashboard posix/posix posix/xattrs)
  add_on_a_pool(memstore ${program} TIER long SAMPLE)
endforeach()
add_on_a_pool(memstore commands/snapshot_directory TIER full SAMPLE)
add_on_a_pool(memstore crash/dead_daemon TIER full SAMPLE
  DeadDaemon.test_the_coordinator_dies_with_it)
add_on_a_pool(memstore crash/survival TIER full SAMPLE)
add_on_a_pool(bluestore crash/survival TIER long ALONE ENVIRONMENT PLUMERIA_LONG=0)
add_on_a_pool(memstore commands/observe TIER full SAMPLE)
add_on_a_pool(memstore commands/quota TIER full SAMPLE
  Shared.test_eight_mounts_fill_a_tree_to_its_last_page)

# All but those that are about the host's disk or about `serve` from beginning to end: in crash/,
# broken_disk, damage, failing_calls, lockd, network, power_cut, replay, rollback, slow_disk and
# standby; in posix/, failed_writes and scale. They run as many rounds as in the full tier, because
# each hand-over waits for the OSDs.
foreach(program coherence/claims coherence/data coherence/locks coherence/model
    coherence/moved_trees coherence/dentries coherence/names coherence/order coherence/races
    coherence/serial coherence/share coherence/sizes crash/crash crash/durability crash/lease
    crash/syncfs posix/basic posix/exec posix/handles posix/new_files posix/posix posix/space
    posix/xattrs)
  add_on_a_pool(bluestore ${program} TIER long ALONE ENVIRONMENT PLUMERIA_LONG=0)
endforeach()
add_on_a_pool(memstore crash/lost_files TIER full)
add_on_a_pool(memstore security/neighbours ALONE)
add_on_a_pool(bluestore security/neighbours TIER long ALONE ENVIRONMENT PLUMERIA_LONG=0)
foreach(backend bluestore erasure)
  add_on_a_pool(${backend} crash/lost_files TIER long ALONE)
  add_on_a_pool(${backend} crash/sound_files TIER long ALONE)
endforeach()
add_on_a_pool(memstore commands/take_over TIER long)
add_on_a_pool(bluestore coherence/ext4 TIER long ENVIRONMENT PLUMERIA_CALLS=20000)
add_on_a_pool(memstore commands/upgrading TIER long)
foreach(program commands/earlier_version commands/previous_release commands/quota commands/scrub
    pool/faults pool/outages pool/snapshot)
  add_on_a_pool(bluestore ${program} TIER long ALONE)
endforeach()
foreach(program coherence/data crash/crash crash/durability pool/erasure pool/faults posix/basic)
  add_on_a_pool(erasure ${program} TIER long ALONE ENVIRONMENT PLUMERIA_LONG=0)
endforeach()
