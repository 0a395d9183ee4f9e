# Clerks and lock servers without a file system. In cores/ the test carries each message between
# their state machines. In service/ they run whole, on simulated machines.
add_executable(lock_service_test main.cc cores/core_world.cc cores/file_lock_order_test.cc
  cores/lease_test.cc cores/random_test.cc cores/range_test.cc service/delegation_test.cc
  service/eviction_test.cc service/file_lock_workload.cc
  service/groups_test.cc service/memory_test.cc service/rebuild_test.cc service/servers_test.cc
  service/service_random_test.cc service/service_test.cc service/service_world.cc
  ../transcripts/lock/transcript_test.cc ../world/tell_run.cc)
target_link_libraries(lock_service_test PRIVATE planted_faults clerk lockd sim
  GTest::gmock GTest::gtest)
set_source_files_properties(../transcripts/lock/transcript_test.cc PROPERTIES
  COMPILE_DEFINITIONS PLUMERIA_LOCK_TESTDATA="${CMAKE_SOURCE_DIR}/sim/transcripts/lock/testdata")
set(service NAME lock.service COMMAND lock_service_test --marks --gtest_filter=-*Death*
  LABELS lock TIMEOUT 1200 COST 600 BUILDS lock_service_test)
add_program_test(${service})
add_program_test(${service} VARIANTS asan PART sanitizers)
add_program_test(NAME lock.seeds
  COMMAND lock_service_test --marks --gtest_filter=*UnderFaults* --seeds 300
  TIER full LABELS lock TIMEOUT 1800 COST 500 BUILDS lock_service_test)
add_program_test(NAME planted.lock COMMAND lock_service_test --gtest_filter=*Death*
  PART planted-faults LABELS planted BUILDS lock_service_test)
