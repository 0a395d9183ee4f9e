# A program that looks for stale bytes and stalls on any two mounts of one file system.
add_executable(plumeria-coherence-stress coherence_stress.cc watch.cc work.cc
  append.cc halves.cc history.cc late.cc locks.cc mixed.cc model.cc names.cc pages.cc ranges.cc
  sizes.cc small_writes.cc truncate.cc)
target_link_libraries(plumeria-coherence-stress PRIVATE plumeria_options)

# What a reader may find in a file that many change at once.
add_executable(stress_history_test history.cc history_test.cc)
target_link_libraries(stress_history_test PRIVATE plumeria_options GTest::gtest_main)
add_program_test(NAME stress.history COMMAND stress_history_test LABELS stress
  BUILDS stress_history_test)

# The stress over real mounts of a served store.
set(stress_program PLUMERIA_COHERENCE_STRESS=$<TARGET_FILE:plumeria-coherence-stress>)
add_mount_program(NAME stress.real_mounts SCRIPT real_mounts_test.py ENVIRONMENT ${stress_program}
  LABELS stress fuse BUILDS plumeria-coherence-stress)

# Each rule of the protocol left out on purpose must be noticed, and nothing be found without that.
# One of them needs an old kernel, see tests/vm/CMakeLists.txt.
add_executable(plumeria-planted ${CMAKE_SOURCE_DIR}/src/programs/cli/main.cc plant_from_environment.cc)
target_link_libraries(plumeria-planted PRIVATE planted_faults cli)
foreach(fault fuse_pages_under_shared_with_writer fuse_parked_request_blocks_revoke fuse_no_repeat
    fuse_dentries_not_checked fuse_attributes_uncovered fuse_unknown_not_told_again
    fuse_append_not_invalidated kernel_invalidation_left_out fuse_size_told_once busy_daemon)
  add_mount_test(NAME planted.stress.${fault} SCRIPT planted_mounts_test.py PROGRAM plumeria-planted
    PART planted-faults ALONE ENVIRONMENT ${stress_program} PLUMERIA_STRESS_FAULT=${fault}
    LABELS planted BUILDS plumeria-coherence-stress)
endforeach()
