# bench/run is not built. These tests keep it working, and the document true to its results.
add_program_test(NAME bench.report LABELS lint
  COMMAND python3 -B ${CMAKE_CURRENT_SOURCE_DIR}/report_test.py)

if(PLUMERIA_HAS_RADOS)
  set(run_test LABELS e2e TIMEOUT 3600 BUILDS plumeria plumeria-scale
    COMMAND ${CMAKE_COMMAND} -E env PLUMERIA=$<TARGET_FILE:plumeria>
      PLUMERIA_SCALE=$<TARGET_FILE:plumeria-scale>
      python3 -B ${CMAKE_CURRENT_SOURCE_DIR}/run_test.py)
  add_program_test(NAME bench.run PART benchmarks ${run_test} Run)
  if(CMAKE_LIBRARY_ARCHITECTURE STREQUAL x86_64-linux-gnu)
    add_program_test(NAME bench.peers PART benchmarks ${run_test} Peers)
  endif()
endif()
