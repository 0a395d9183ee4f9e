# Real processes and real mounts. Each test has a watchdog of its own.

# docs/guide/promises.md: coherence, durability, that the others go on; and the features that the
# README names. Single tests of these programs are marked as slow or timed (see harness/).
set(quick
  applications/git applications/sqlite applications/tools coherence/atime
  coherence/data coherence/delegations coherence/dentries coherence/ext4 coherence/former_names
  coherence/handle_kinds coherence/held coherence/locks coherence/logs coherence/model
  coherence/names coherence/old_files coherence/order coherence/racing_ways coherence/starved
  coherence/transfer coherence/ways
  commands/backup commands/manuals commands/old_stores commands/quota commands/scrub
  commands/snapshot commands/take_over commands/versions
  crash/absence crash/crash crash/dead_daemon crash/durability crash/lease crash/living
  crash/lost_changes crash/lost_locks crash/power_cut crash/programs crash/redo crash/survival
  crash/syncfs crash/watchdog
  posix/basic posix/data_cache posix/posix posix/ring posix/root posix/space posix/xattrs
  security/local_users security/unprivileged)
# All others that can run side by side.
set(full
  applications/ccache applications/fio applications/nfs applications/postgresql
  applications/stress_ng applications/watchers
  coherence/events coherence/links coherence/moved_trees coherence/races coherence/serial
  coherence/running_programs coherence/share coherence/trees
  commands/commands commands/discover commands/errors commands/examples commands/helper
  commands/lock_command commands/lock_library commands/manners commands/mount_table commands/observe
  commands/operations commands/quota_space commands/snapshot_directory commands/subdir
  commands/second_mount commands/successor commands/surroundings commands/upgrading
  crash/bad_pages crash/broken_disk crash/failing_calls crash/islands crash/killed_calls
  crash/lockd crash/lost_files crash/rollback crash/slow_disk crash/sound_files crash/standby
  harness/harness harness/scripts
  monitoring/browser monitoring/dashboard monitoring/metrics monitoring/prometheus
  posix/exec posix/failed_writes posix/new_files posix/offsets posix/overload posix/space_back
  posix/hosts security/bounds
  security/cleartext security/containers security/expiry security/leaks security/rights
  security/names security/security)
# These can also run side by side, but are too slow for ./test --full.
set(slowest coherence/claims crash/damage)
# They measure time, line calls up by it, or drop the caches of the whole machine.
set(alone applications/renamed_directory coherence/sizes crash/network crash/replay posix/handles
  posix/scale security/neighbours)
# What these programs run alone takes too long for ./test --full, and is in the part `timed`.
set(long_alone posix/overload posix/scale security/neighbours)
# Their tests that measure time mostly wait, for a lease or a timeout, and have light loads.
set(quiet coherence/data coherence/locks commands/lock_command commands/manners crash/killed_calls
  crash/network crash/standby crash/watchdog security/security)
# ./run builds in build/release: where that is this directory there is nothing left to build.
if(CMAKE_BINARY_DIR STREQUAL "${CMAKE_SOURCE_DIR}/build/release")
  list(APPEND slowest commands/run)
endif()

foreach(name IN LISTS quick full slowest alone)
  set(options)
  if(name IN_LIST long_alone AND name IN_LIST alone)
    set(options PART timed ALONE)
  elseif(name IN_LIST slowest)
    set(options PART slowest)
  elseif(name IN_LIST alone)
    set(options TIER full ALONE)
  elseif(name IN_LIST full)
    set(options TIER full)
  endif()
  if(name IN_LIST quiet)
    list(TRANSFORM options REPLACE ALONE QUIET)
    list(APPEND options TIMED_QUIET)
  elseif(name IN_LIST long_alone)
    list(APPEND options TIMED_IN_RELEASE)
  endif()
  string(REPLACE / . test e2e/${name})
  add_mount_program(NAME ${test} SCRIPT ${name}_test.py ${options} LABELS e2e)
endforeach()

add_mount_test(NAME e2e.commands.size SCRIPT commands/size_test.py PART slowest LABELS e2e
  PROGRAM plumeria-planted ENVIRONMENT PLUMERIA_FAULT=turns_marked)

# They build the programs of earlier releases.
set(last_release commands/previous_release commands/rolling_upgrade)
foreach(name IN LISTS last_release)
  string(REPLACE / . test e2e/${name})
  add_mount_program(NAME ${test} SCRIPT ${name}_test.py PART last-release ALONE LABELS e2e)
endforeach()

# add_variant(VARIANT PROGRAM argument…): runs a program of coherence/ under other conditions. The
# arguments are those of add_mount_test(). These are samples; the soak draws from all programs.
function(add_variant variant program)
  add_mount_test(NAME e2e.${variant}.${program} SCRIPT coherence/${program}_test.py LABELS e2e
    ${ARGN})
endfunction()

# Daemons in PID namespaces of their own, beside processes that spin. Those would disturb others.
set(harsh ALONE ENVIRONMENT PLUMERIA_CONTAINED=1 PLUMERIA_BUSY=16 PLUMERIA_QUICK=1)
add_mount_test(NAME e2e.harsh.sample SCRIPT coherence/claims_test.py TIER full ${harsh} LABELS e2e
  SAMPLE Claims.test_jobs_with_directories_of_their_own_and_several_workers_on_each_mount
    Claims.test_two_exchanges_undo_each_other)
add_mount_test(NAME e2e.contained.failed_writes SCRIPT posix/failed_writes_test.py TIER full
  LABELS e2e ENVIRONMENT PLUMERIA_CONTAINED=1
  SAMPLE FailedWrites.test_nor_is_an_asynchronous_write_of_which_any_part_exceeds_a_quota
    FailedWrites.test_a_program_takes_its_failed_append_back_or_is_told_that_it_has_not)
add_mount_test(NAME e2e.contained.absence SCRIPT crash/absence_test.py TIER full LABELS e2e
  ENVIRONMENT PLUMERIA_CONTAINED=1 SAMPLE)

# Nearly all files of a test are changing, and so are read through direct handles. These runs read
# them through the page cache.
set(cached PROGRAM plumeria-planted ENVIRONMENT PLUMERIA_FAULT=fuse_readers_cached)
foreach(name data logs model)
  add_variant(cached ${name} TIER full SAMPLE ${cached})
endforeach()

# With -o idmap, which pods with user namespaces need.
foreach(name data names)
  add_variant(survive ${name} TIER full SAMPLE ENVIRONMENT PLUMERIA_SURVIVE=1)
endforeach()

# The directory store on the other file systems that hosts have.
foreach(host xfs btrfs)
  add_program_test(NAME unit.store.${host} TIER full LABELS e2e BUILDS store_test WAITS
    COMMAND ${CMAKE_SOURCE_DIR}/tests/on_host ${host} $<TARGET_FILE:store_test>)
  foreach(name crash/power_cut posix/space)
    string(REPLACE / . test e2e/${host}/${name})
    add_program_test(NAME ${test} TIER full LABELS e2e BUILDS plumeria WAITS
      COMMAND env PLUMERIA=$<TARGET_FILE:plumeria> PLUMERIA_QUICK=1
        ${CMAKE_SOURCE_DIR}/tests/on_host ${host} ${CMAKE_CURRENT_SOURCE_DIR}/run
        ${CMAKE_CURRENT_SOURCE_DIR}/${name}_test.py)
  endforeach()
endforeach()

# No unit test has a kernel, and with it the threads that invalidate its caches.
add_variant(coherence data SAMPLE VARIANTS asan tsan)

# Programs whose longer loads show more than further rounds would. Those are left to the soak.
set(large PART large-loads LABELS e2e ENVIRONMENT PLUMERIA_LONG=1)
foreach(name applications/fio applications/stress_ng commands/backup commands/quota
    commands/snapshot security/bounds)
  string(REPLACE / . test e2e/large/${name})
  add_mount_test(NAME ${test} SCRIPT ${name}_test.py COST 300 ${large})
endforeach()
add_mount_test(NAME e2e.large.posix.scale SCRIPT posix/scale_test.py ALONE
  ${large} PLUMERIA_ENTRIES=2000000)
add_program_test(NAME e2e.memory PART large-loads ALONE LABELS e2e TIMEOUT 3600 BUILDS plumeria
  COMMAND python3 ${CMAKE_CURRENT_SOURCE_DIR}/memory.py $<TARGET_FILE:plumeria>)

if(PLUMERIA_HAS_RADOS)
  add_subdirectory(pool)
endif()

# A program that is in none of the lists would never run.
file(GLOB programs CONFIGURE_DEPENDS RELATIVE ${CMAKE_CURRENT_SOURCE_DIR} */*_test.py)
list(TRANSFORM programs REPLACE "_test.py$" "")
list(REMOVE_ITEM programs commands/run commands/size ${quick} ${full} ${slowest} ${last_release}
  ${alone})
list(FILTER programs EXCLUDE REGEX ^pool/)
if(programs)
  message(FATAL_ERROR "tests/e2e/CMakeLists.txt gives no tier to: ${programs}")
endif()
