add_layer(base
  SOURCES buffer_pool.cc bytes.cc check.cc checksum.cc result.cc rights.cc coro/frame_pool.cc
    coro/task.cc log/limited_log.cc log/log.cc testing/no_fault.cc testing/rare.cc version.cc
    visible.cc
  LINKS absl::any_invocable absl::strings PkgConfig::XXHASH stdc++exp)  # for <stacktrace>
# tests/lint/symbols.py allows it more than the other sources, and knows it by its name.
set_source_files_properties(check.cc PROPERTIES SKIP_UNITY_BUILD_INCLUSION ON)
target_compile_definitions(base PRIVATE ${version_definition})
# Linked to programs of the tests (fault.h): its objects come before those of a library, and take
# the place of testing/no_fault.cc, which therefore is an object of its own.
set_source_files_properties(testing/no_fault.cc PROPERTIES SKIP_UNITY_BUILD_INCLUSION ON)
add_library(planted_faults OBJECT testing/planted_fault.cc)
target_link_libraries(planted_faults PUBLIC plumeria_options)
add_unit_tests(base
  SOURCES buffer_pool_test.cc bytes_test.cc result_test.cc
    containers/number_set_test.cc containers/packed_map_test.cc
    coro/async_test.cc coro/frame_pool_test.cc coro/scoped_executor_test.cc coro/task_test.cc
    codec_test.cc log/limited_log_test.cc testing/rare_test.cc visible_test.cc
  LINKS absl::btree absl::flat_hash_map)
