# The driver of ./test --soak. Its campaigns are no tests of ctest.
add_program_test(NAME soak.driver TIER full WAITS LABELS lint
  COMMAND python3 -B ${CMAKE_CURRENT_SOURCE_DIR}/soak_test.py)
