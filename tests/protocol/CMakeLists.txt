# The frozen protocol: every message, compared with its stored form.
add_unit_tests(admin NAME protocol SOURCES admin_test.cc binary_test.cc LINKS os)
target_compile_definitions(protocol_test PRIVATE PLUMERIA_TREE="${CMAKE_SOURCE_DIR}/")
