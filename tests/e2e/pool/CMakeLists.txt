# Stores on a pool. Each program starts a Ceph cluster of its own.

file(GLOB programs CONFIGURE_DEPENDS RELATIVE ${CMAKE_CURRENT_SOURCE_DIR} *_test.py)
list(TRANSFORM programs REPLACE "_test.py$" "")
list(REMOVE_ITEM programs erasure full_osd many_mounts)
foreach(name IN LISTS programs)
  set(place TIER full)
  if(name STREQUAL "faults")
    set(place TIMED_IN_RELEASE TIER quick)
  elseif(name MATCHES "^(commands|outages|rights|snapshot|space_back)$")
    set(place PART pool)
  endif()
  add_mount_program(NAME e2e.pool.${name} SCRIPT ${name}_test.py ${place} LABELS e2e)
endforeach()
add_mount_program(NAME e2e.pool.many_mounts SCRIPT many_mounts_test.py PART many-mounts ALONE
  LABELS e2e BUILDS plumeria-scale ENVIRONMENT PLUMERIA_SCALE=$<TARGET_FILE:plumeria-scale>)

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

foreach(program coherence/ext4 coherence/model coherence/order coherence/ways crash/lease
    crash/survival posix/space)
  add_on_a_pool(memstore ${program} TIER full SAMPLE)
endforeach()
add_on_a_pool(memstore crash/dead_daemon TIER full SAMPLE
  DeadDaemon.test_the_coordinator_dies_with_it)
add_on_a_pool(memstore commands/quota TIER full SAMPLE
  Shared.test_eight_mounts_fill_a_tree_to_its_last_page)
add_on_a_pool(memstore crash/programs TIER full SAMPLE
  Programs.test_a_mount_dies_under_all_programs)
add_on_a_pool(memstore crash/living TIER full SAMPLE)

# These take long, or depend little on the kind of store. Programs that are only about the kernel's
# caches, about the host's disk or about `serve` do not run on a pool.
foreach(program coherence/claims coherence/events coherence/names coherence/racing_ways
    coherence/serial coherence/share commands/observe commands/snapshot_directory crash/absence
    crash/crash crash/redo crash/syncfs monitoring/dashboard monitoring/metrics posix/basic
    posix/posix posix/xattrs)
  add_on_a_pool(memstore ${program} PART pool SAMPLE)
endforeach()
add_on_a_pool(memstore crash/islands PART pool)
add_on_a_pool(memstore crash/lost_files PART pool)
add_on_a_pool(memstore commands/size PART pool)
add_on_a_pool(memstore security/bounds PART pool)
add_on_a_pool(memstore commands/take_over PART pool)
add_on_a_pool(memstore commands/upgrading PART pool)
add_on_a_pool(memstore security/neighbours PART pool ALONE)
add_on_a_pool(bluestore commands/previous_release PART last-release ALONE)

# Unlike memstore, BlueStore keeps holes inside an object, takes time to commit, and outlives its
# OSD. These programs depend on that, or have slow tests that no sample above runs on a pool.
foreach(program coherence/data commands/quota commands/scrub crash/crash crash/durability
    crash/lease crash/living crash/lost_files crash/programs crash/sound_files crash/survival
    pool/faults pool/full_osd pool/outages pool/snapshot posix/space)
  add_on_a_pool(bluestore ${program} PART bluestore ALONE)
endforeach()
foreach(name faults outages)
  add_mount_test(NAME e2e.bluestore.pool.${name}.release SCRIPT ${name}_test.py PART bluestore ALONE
    LABELS e2e ENVIRONMENT PLUMERIA_POOL=bluestore PLUMERIA_RELEASE_ONLY=1)
endforeach()
add_on_a_pool(bluestore security/neighbours PART bluestore ALONE SAMPLE Neighbours.test_holes)
add_on_a_pool(bluestore coherence/ext4 PART bluestore SAMPLE)

foreach(program coherence/data crash/crash crash/durability crash/lost_files crash/sound_files
    pool/erasure pool/faults posix/basic)
  add_on_a_pool(erasure ${program} PART erasure ALONE)
endforeach()
