# Debian 12's kernels, booted by QEMU. The tests there run the host's programs, or on arm64 those
# of tools/cross_build.
if(NOT CMAKE_LIBRARY_ARCHITECTURE STREQUAL x86_64-linux-gnu)
  return()
endif()

# Each virtual machine keeps one CPU busy.
function(add_vm_test kernel suite seconds)
  math(EXPR with_download "${seconds} + 600")
  add_program_test(NAME vm.${kernel}.${suite} PART linux-${kernel} COST ${seconds}
    TIMEOUT ${with_download} LABELS vm fuse
    BUILDS plumeria plumeria-fsx plumeria-coherence-stress
    COMMAND ${CMAKE_COMMAND} -E env PLUMERIA_VM_SECONDS=${seconds} PLUMERIA=$<TARGET_FILE:plumeria>
      PLUMERIA_FSX=$<TARGET_FILE:plumeria-fsx>
      PLUMERIA_COHERENCE_STRESS=$<TARGET_FILE:plumeria-coherence-stress>
      ${CMAKE_CURRENT_SOURCE_DIR}/boot ${kernel} ${CMAKE_CURRENT_SOURCE_DIR}/suite ${suite})
endfunction()

# On 6.1 handles that read and write stay cached, which runs code that no newer kernel does.
foreach(kernel 6.1 6.12)
  add_vm_test(${kernel} short 1800)
endforeach()

# This rule is for kernels before 6.6. On Linux 7.3 the stress finds nothing wrong without it.
add_program_test(NAME vm.6.1.planted PART linux-6.1 TIMEOUT 4200 LABELS vm fuse planted
  BUILDS plumeria-planted plumeria-coherence-stress
  COMMAND ${CMAKE_COMMAND} -E env PLUMERIA_VM_SECONDS=3600 PLUMERIA=$<TARGET_FILE:plumeria-planted>
    PLUMERIA_COHERENCE_STRESS=$<TARGET_FILE:plumeria-coherence-stress>
    PLUMERIA_STRESS_FAULT=fuse_write_range_not_invalidated
    ${CMAKE_CURRENT_SOURCE_DIR}/boot 6.1 ${CMAKE_SOURCE_DIR}/tests/e2e/run
    ${CMAKE_SOURCE_DIR}/tests/stress/planted_mounts_test.py)

add_program_test(NAME vm.preempt PART preempt TIMEOUT 5400 LABELS vm fuse
  BUILDS plumeria plumeria-planted
  COMMAND ${CMAKE_COMMAND} -E env PLUMERIA_VM_SECONDS=4800 PLUMERIA_VM_LINUX=preempt=full
    PLUMERIA=$<TARGET_FILE:plumeria> PLUMERIA_PLANTED=$<TARGET_FILE:plumeria-planted>
    ${CMAKE_CURRENT_SOURCE_DIR}/boot 6.12 ${CMAKE_CURRENT_SOURCE_DIR}/suite preempt)

# The program for arm64, which the test builds itself, with pages of 16 KiB.
add_program_test(NAME vm.arm64 PART arm64 COST 14400 TIMEOUT 21600 LABELS vm fuse BUILDS plumeria
  COMMAND ${CMAKE_COMMAND} -E env PLUMERIA=$<TARGET_FILE:plumeria>
    ${CMAKE_SOURCE_DIR}/tests/e2e/run ${CMAKE_CURRENT_SOURCE_DIR}/arm64_test.py)
