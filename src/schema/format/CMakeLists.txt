add_layer(format
  SOURCES alloc_group.cc block.cc contents.cc directory.cc expected_data.cc geometry.cc inode.cc
    log_chunk.cc log_record.cc quota.cc superblock.cc xattrs.cc
  LINKS base absl::strings)

# The examples in docs/reference/format.md are tested.
set_property(DIRECTORY APPEND PROPERTY CMAKE_CONFIGURE_DEPENDS
  ${CMAKE_SOURCE_DIR}/docs/reference/format.md)
file(READ ${CMAKE_SOURCE_DIR}/docs/reference/format.md FORMAT_DOCUMENT)
configure_file(document.h.in ${CMAKE_BINARY_DIR}/generated/schema/format/document.h @ONLY)
add_unit_tests(format
  SOURCES alloc_group_test.cc directory_test.cc document_test.cc expected_data_test.cc
    log_chunk_test.cc log_record_test.cc quota_test.cc xattrs_test.cc)
if(BUILD_TESTING)
  target_include_directories(format_test PRIVATE ${CMAKE_BINARY_DIR}/generated)
endif()
