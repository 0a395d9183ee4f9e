# Real processes and real mounts. Each test has a watchdog of its own.

# What README.md promises. Single tests of these programs are marked as slow or timed (see harness/).
set(quick applications/git applications/sqlite applications/tools coherence/delegations
  coherence/data coherence/dentries coherence/handle_kinds coherence/held coherence/locks
  coherence/model coherence/names coherence/order commands/errors commands/lock_command
  commands/lock_library commands/operations commands/snapshot crash/crash crash/durability
  crash/lease crash/power_cut crash/rollback crash/slow_disk crash/standby crash/syncfs posix/basic
  posix/data_cache posix/offsets posix/posix posix/space posix/xattrs
  crash/killed_calls security/containers security/local_users security/security
  security/rights security/unprivileged)
list(APPEND quick commands/snapshot_directory)
list(APPEND quick coherence/ext4 coherence/links posix/root posix/space_back)
list(APPEND quick commands/manners commands/manuals commands/subdir)
list(APPEND quick commands/observe commands/scrub)
list(APPEND quick commands/backup commands/versions crash/dead_daemon crash/watchdog)
list(APPEND quick coherence/events crash/lost_changes crash/survival)
list(APPEND quick coherence/transfer coherence/former_names coherence/logs coherence/old_files)
# Too slow for the first tier, or they need a machine that is not overloaded.
set(full applications/ccache applications/fio applications/postgresql applications/stress_ng
  coherence/claims coherence/moved_trees coherence/races coherence/serial coherence/share
  commands/commands commands/examples commands/helper commands/mount_table commands/surroundings
  crash/broken_disk crash/damage crash/failing_calls crash/lockd harness/harness harness/scripts
  posix/exec posix/failed_writes posix/new_files)
list(APPEND full applications/nfs applications/watchers commands/discover)
list(APPEND quick monitoring/dashboard monitoring/metrics)
list(APPEND full coherence/trees crash/bad_pages crash/lost_files crash/sound_files)
list(APPEND quick commands/quota commands/take_over)
list(APPEND full commands/quota_space commands/successor commands/upgrading)
list(APPEND full monitoring/browser monitoring/prometheus)
# They measure time, line calls up by it, or drop the caches of the whole machine.
set(alone applications/renamed_directory coherence/sizes crash/network crash/replay posix/handles
  posix/scale security/neighbours)
# ./run builds in build/release: where that is this directory there is nothing left to build.
if(CMAKE_BINARY_DIR STREQUAL "${CMAKE_SOURCE_DIR}/build/release")
  list(APPEND full commands/run)
endif()

foreach(name IN LISTS quick full alone)
  set(options)
  if(name IN_LIST alone)
    set(options ALONE)
  elseif(name IN_LIST full)
    set(options TIER full)
  endif()
  string(REPLACE / . test e2e/${name})
  add_mount_test(NAME ${test} SCRIPT ${name}_test.py ${options} LABELS e2e BUILDS plumeria-lock)
endforeach()
# They build the program of an earlier commit.
set(long commands/earlier_quotas commands/earlier_version commands/previous_release
  commands/rolling_upgrade)
foreach(name IN LISTS long)
  string(REPLACE / . test e2e/${name})
  add_mount_test(NAME ${test} SCRIPT ${name}_test.py TIER long ALONE LABELS e2e)
endforeach()
# Daemons in PID namespaces of their own, beside processes that spin. Those would disturb others.
set(harsh PLUMERIA_CONTAINED=1 PLUMERIA_BUSY=16)
add_mount_test(NAME e2e.harsh.sample SCRIPT coherence/claims_test.py ENVIRONMENT ${harsh} LABELS e2e
  SAMPLE Claims.test_jobs_with_directories_of_their_own_and_several_workers_on_each_mount
    Claims.test_two_exchanges_undo_each_other)
if(TEST e2e.harsh.sample)
  set_tests_properties(e2e.harsh.sample PROPERTIES RUN_SERIAL ON)
endif()
foreach(name former_names logs serial)
  add_mount_test(NAME e2e.harsh.${name} SCRIPT coherence/${name}_test.py ALONE LABELS e2e
    ENVIRONMENT ${harsh} PLUMERIA_QUICK=1)
endforeach()
foreach(name claims data held model moved_trees names old_files order)
  add_mount_test(NAME e2e.harsh.${name} SCRIPT coherence/${name}_test.py ALONE TIER long LABELS e2e
    ENVIRONMENT ${harsh} PLUMERIA_QUICK=1 PLUMERIA_LONG=0)
endforeach()
# With -o events and a recursive watcher on every mount, beside processes that spin.
set(watched PLUMERIA_WATCHED=1 PLUMERIA_BUSY=4 PLUMERIA_QUICK=1 PLUMERIA_LONG=0)
add_mount_test(NAME e2e.watched.names SCRIPT coherence/names_test.py ALONE LABELS e2e
  ENVIRONMENT ${watched})
foreach(name claims data dentries ext4 former_names links model moved_trees order serial trees)
  add_mount_test(NAME e2e.watched.${name} SCRIPT coherence/${name}_test.py ALONE TIER long
    LABELS e2e ENVIRONMENT ${watched})
endforeach()
# Two mounts rename one directory for thousands of rounds. In some of them a watcher blocks the
# directory's move while a rename makes its second try.
add_program_test(NAME e2e.watched.second_tries TIER long ALONE LABELS e2e TIMEOUT 3600
  BUILDS plumeria COMMAND ${CMAKE_COMMAND} -E env PLUMERIA=$<TARGET_FILE:plumeria>
  PLUMERIA_WATCHED=1 PLUMERIA_LONG=1 ${CMAKE_CURRENT_SOURCE_DIR}/run
  ${CMAKE_CURRENT_SOURCE_DIR}/coherence/claims_test.py -k to_and_fro)
# The harsh conditions with every file cached as an old one.
foreach(name claims data dentries former_names held model moved_trees names serial)
  add_mount_test(NAME e2e.old.${name} SCRIPT coherence/${name}_test.py PROGRAM plumeria-planted
    ALONE TIER long LABELS e2e
    ENVIRONMENT ${harsh} PLUMERIA_FAULT=fuse_all_files_old PLUMERIA_QUICK=1 PLUMERIA_LONG=0)
endforeach()
# No unit test has a kernel, and with it the threads that invalidate its caches.
add_mount_test(NAME e2e.coherence.data SCRIPT coherence/data_test.py ALONE VARIANTS asan tsan
  LABELS e2e)
add_program_test(NAME e2e.memory TIER long ALONE LABELS e2e TIMEOUT 3600 BUILDS plumeria
  COMMAND python3 ${CMAKE_CURRENT_SOURCE_DIR}/memory.py $<TARGET_FILE:plumeria>)

if(PLUMERIA_HAS_RADOS)
  add_subdirectory(pool)
endif()

# A program that is in none of the lists would never run.
file(GLOB programs CONFIGURE_DEPENDS RELATIVE ${CMAKE_CURRENT_SOURCE_DIR} */*_test.py)
list(TRANSFORM programs REPLACE "_test.py$" "")
list(REMOVE_ITEM programs commands/run ${quick} ${full} ${long} ${alone})
list(FILTER programs EXCLUDE REGEX ^pool/)
if(programs)
  message(FATAL_ERROR "tests/e2e/CMakeLists.txt gives no tier to: ${programs}")
endif()
