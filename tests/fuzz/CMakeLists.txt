# libFuzzer over every decoder of bytes from outside, for a few seconds each. Only clang has it, so
# what they need is compiled by clang, whatever compiles the rest.
if(PLUMERIA_VARIANT)
  return()
endif()
set(FUZZ_COMPILER clang++-19)  # ./run does without it, and installs none
set(fuzz_command ${CMAKE_CXX_COMPILER_LAUNCHER} ${FUZZ_COMPILER} -std=c++20 -O1 -g1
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
foreach(source base/bytes base/check base/checksum base/testing/no_fault base/log/log base/result disk/admission disk/wire
    admin/lock_list admin/stats_json admin/status base/rights json/json observe/lock_listing
    stats/activity stats/outage base/version
    cli/output/lock_report lock/file_locks lock/messages lock/program_name lock/range lock/view
    os/net/frame format/block format/contents format/quota
    format/directory format/inode format/log_chunk format/log_record format/alloc_group format/superblock
    format/xattrs fs/xattr/acl store/directory/overflow_files backup/stream disk/snapshot_name)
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
    VERBATIM)
  add_custom_target(fuzz_${name} ALL DEPENDS ${program})
  add_program_test(NAME fuzz.${name} TIER full LABELS fuzz TIMEOUT 900 BUILDS fuzz_${name}
    COMMAND ${CMAKE_CURRENT_SOURCE_DIR}/run.sh ${program})
endforeach()
