# Transcripts of the classes that decide what the kernel caches (src/node/fuse/cache/policy).
add_executable(fuse_transcript_test main.cc dentry_players.cc page_players.cc player.cc)
target_link_libraries(fuse_transcript_test PRIVATE fuse_policy GTest::gtest)
target_compile_definitions(fuse_transcript_test
  PRIVATE PLUMERIA_FUSE_TESTDATA="${CMAKE_CURRENT_SOURCE_DIR}/testdata")
runs_briefly(fuse_transcript_test)
add_program_test(NAME unit.fuse_transcripts COMMAND fuse_transcript_test
  VARIANTS release asan LABELS unit BUILDS fuse_transcript_test)
