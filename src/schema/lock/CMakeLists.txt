add_layer(lock
  SOURCES ballot.cc file_lock_arbiter.cc file_locks.cc layout.cc messages.cc program_name.cc
    program_names.cc range.cc view.cc
  LINKS base absl::flat_hash_map absl::function_ref absl::strings)
add_unit_tests(lock SOURCES layout_test.cc lock_test.cc program_names_test.cc)
