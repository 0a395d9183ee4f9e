# Real processes and real mounts: one file at a time, for what it does to the machine. Each test has
# a watchdog of its own; the limit here leaves room for --long.
# ./run builds in build/release: where that is this folder there is nothing left to build.
set(run)
if(CMAKE_BINARY_DIR STREQUAL "${CMAKE_SOURCE_DIR}/build/release")
  set(run run)
endif()
# No unit test has a kernel, and with it the threads that tell it what to forget.
set(with_sanitizers coherence_data)
# These look for no race and measure no time, so tests that only compute may run beside them.
set(in_company operations xattrs posix tools security errors damage fio stress_ng space
  commands helper failing_calls)
foreach(name harness scripts examples ${run} basic operations share coherence_names coherence_data coherence_order
    coherence_sizes coherence_locks coherence_model races claims serial moved_trees name_cache new_files exec xattrs posix space handles snapshot commands helper mount_table tools crash lease
    lock_command lock_library lockd network security local_users durability errors failing_calls failed_writes surroundings broken_disk power_cut damage fio stress_ng replay scale)
  set(variants release)
  if(name IN_LIST with_sanitizers)
    list(APPEND variants asan tsan)
  endif()
  set(company SERIAL)
  if(name IN_LIST in_company)
    set(company MOUNTS COST 500)
  endif()
  add_program_test(NAME e2e.${name} VARIANTS ${variants} LABELS e2e ${company} TIMEOUT 14400
    BUILDS plumeria plumeria-lock
    COMMAND ${CMAKE_COMMAND} -E env PLUMERIA=$<TARGET_FILE:plumeria> PYTHONDONTWRITEBYTECODE=1
      python3 ${CMAKE_CURRENT_SOURCE_DIR}/${name}_test.py)
endforeach()
# Once more, with the other mount as the one that caches all names.
add_program_test(NAME e2e.coherence_names_swapped LABELS e2e SERIAL TIMEOUT 14400 BUILDS plumeria
  COMMAND ${CMAKE_COMMAND} -E env PLUMERIA=$<TARGET_FILE:plumeria> PYTHONDONTWRITEBYTECODE=1
    PLUMERIA_NAME_CACHE=always,auto python3 ${CMAKE_CURRENT_SOURCE_DIR}/coherence_names_test.py)
add_program_test(NAME e2e.memory LABELS "e2e;long" SERIAL TIMEOUT 3600 BUILDS plumeria
  COMMAND python3 ${CMAKE_SOURCE_DIR}/bench/memory.py $<TARGET_FILE:plumeria>)
