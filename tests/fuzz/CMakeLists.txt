# libFuzzer over every decoder of bytes from outside, for a minute each. Only clang has it, so
# what they need is compiled by clang, whatever compiles the rest.
if(PLUMERIA_VARIANT)
  return()
endif()
set(FUZZ_COMPILER clang++-22 ${PLUMERIA_CLANG_OPTION})  # ./run does without it, and installs none
set(fuzz_command ${CMAKE_CXX_COMPILER_LAUNCHER} ${FUZZ_COMPILER} -std=c++23 -O1 -g1
  -Wno-cpp -include cstdint
  -fsanitize=fuzzer-no-link,address,undefined -fno-sanitize-recover=all -D${version_definition}
  -I${CMAKE_SOURCE_DIR}/src -I${CMAKE_CURRENT_SOURCE_DIR})

# fuzz_object(SOURCE OUT): compiles a source of the tree; OUT gets the object's path.
function(fuzz_object source out)
  string(REPLACE "/" "." name ${source})
  set(object ${CMAKE_CURRENT_BINARY_DIR}/${name}.o)
  add_custom_command(OUTPUT ${object} DEPENDS ${CMAKE_SOURCE_DIR}/${source} DEPFILE ${object}.d
    COMMAND ${fuzz_command} -MD -MF ${object}.d -c ${CMAKE_SOURCE_DIR}/${source} -o ${object}
    COMMENT "Compiling ${source} for the fuzzer" VERBATIM)
  set(${out} ${object} PARENT_SCOPE)
endfunction()

set(fuzz_objects)
foreach(source file_system/backup/stream file_system/fs/xattr/acl programs/admin/lock_list
    programs/admin/stats_json programs/admin/status programs/cli/output/lock_report
    programs/observe/lock_listing runtime/base/bytes runtime/base/check runtime/base/checksum
    runtime/base/log/log runtime/base/result runtime/base/rights runtime/base/testing/no_fault
    runtime/base/version runtime/json/json runtime/os/net/frame schema/format/alloc_group
    schema/format/block schema/format/contents schema/format/directory schema/format/inode
    schema/format/log_chunk schema/format/log_record schema/format/quota schema/format/superblock
    schema/format/xattrs schema/lock/file_locks schema/lock/messages schema/lock/program_name
    schema/lock/range schema/lock/view schema/stats/activity schema/stats/outage
    virtual_disk/disk/admission virtual_disk/disk/snapshot_name virtual_disk/disk/wire
    virtual_disk/store/directory/overflow_files)
  fuzz_object(src/${source}.cc object)
  list(APPEND fuzz_objects ${object})
endforeach()
set(fuzz_archive ${CMAKE_CURRENT_BINARY_DIR}/decoders.a)
add_custom_command(OUTPUT ${fuzz_archive} DEPENDS ${fuzz_objects}
  COMMAND ${CMAKE_COMMAND} -E rm -f ${fuzz_archive}
  COMMAND ${CMAKE_AR} rcs ${fuzz_archive} ${fuzz_objects} VERBATIM)

foreach(name blocks connections disk_messages lock_lists lock_messages log_records streams)
  fuzz_object(tests/fuzz/${name}.cc object)
  set(program ${CMAKE_BINARY_DIR}/fuzz/${name})
  add_custom_command(OUTPUT ${program} DEPENDS ${object} ${fuzz_archive}
    COMMAND ${CMAKE_COMMAND} -E make_directory ${CMAKE_BINARY_DIR}/fuzz
    COMMAND ${FUZZ_COMPILER} -fsanitize=fuzzer,address,undefined ${object} ${fuzz_archive} -o ${program}
      -labsl_str_format_internal -labsl_strings -labsl_base -labsl_throw_delegate -labsl_int128 -lxxhash
      -lstdc++exp ${PLUMERIA_RPATH_OPTION}
    VERBATIM)
  add_custom_target(fuzz_${name} ALL DEPENDS ${program})
  add_program_test(NAME fuzz.${name} PART fuzzers LABELS fuzz TIMEOUT 900 BUILDS fuzz_${name}
    COMMAND ${CMAKE_CURRENT_SOURCE_DIR}/run.sh ${program})
endforeach()

# Random messages to a whole server, for a minute instead of the seconds that the other tiers have.
add_program_test(NAME fuzz.hostile_peer PART fuzzers LABELS fuzz BUILDS shell_test
  COMMAND ${CMAKE_COMMAND} -E env PLUMERIA_LONG=1 $<TARGET_FILE:shell_test>
    --gtest_filter=HostilePeerTest.*)
