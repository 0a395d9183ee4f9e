# Real processes and real mounts. Each test has a watchdog of its own.

# What README.md promises. Single tests of these programs are marked as slow or timed (harness.py).
set(quick basic coherence_data coherence_locks coherence_model coherence_names coherence_order
  crash durability errors lease lock_command lock_library local_users operations posix power_cut
  rollback security slow_disk snapshot space syncfs tools xattrs)
# Too slow for the first tier, or they need a machine that is not overloaded.
set(full broken_disk claims commands damage examples exec failed_writes failing_calls fio harness
  helper lockd mount_table moved_trees new_files races scripts serial share stress_ng surroundings)
# They measure time, line calls up by it, or drop the caches of the whole machine.
set(alone coherence_sizes handles name_cache network replay scale)
# ./run builds in build/release: where that is this folder there is nothing left to build.
if(CMAKE_BINARY_DIR STREQUAL "${CMAKE_SOURCE_DIR}/build/release")
  list(APPEND full run)
endif()

foreach(name IN LISTS quick full alone)
  set(options)
  if(name IN_LIST alone)
    set(options ALONE)
  elseif(name IN_LIST full)
    set(options TIER full)
  endif()
  add_mount_test(NAME e2e.${name} SCRIPT ${name}_test.py ${options} LABELS e2e BUILDS plumeria-lock)
endforeach()
# No unit test has a kernel, and with it the threads that invalidate its caches.
add_mount_test(NAME e2e.coherence_data SCRIPT coherence_data_test.py ALONE VARIANTS asan tsan
  LABELS e2e)
# Once more, with the other mount as the one that caches all names.
add_mount_test(NAME e2e.coherence_names_swapped SCRIPT coherence_names_test.py TIER full
  ENVIRONMENT PLUMERIA_NAME_CACHE=always,auto LABELS e2e)
add_program_test(NAME e2e.memory TIER long ALONE LABELS e2e TIMEOUT 3600 BUILDS plumeria
  COMMAND python3 ${CMAKE_SOURCE_DIR}/bench/memory.py $<TARGET_FILE:plumeria>)

# A program that is in none of the lists would never run.
file(GLOB programs CONFIGURE_DEPENDS RELATIVE ${CMAKE_CURRENT_SOURCE_DIR} *_test.py)
list(TRANSFORM programs REPLACE "_test.py$" "")
list(REMOVE_ITEM programs run ${quick} ${full} ${alone})
if(programs)
  message(FATAL_ERROR "tests/e2e/CMakeLists.txt gives no tier to: ${programs}")
endif()
