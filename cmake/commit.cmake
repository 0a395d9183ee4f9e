# The commit that a program is built from, so that what it tells can be repeated.
#
# add_commit(TARGET): TARGET gets `const char* const plumeria_commit`, such as "1c0ffee", or
# "1c0ffee-dirty" if files were changed since, or "unknown" without git. It is looked up at each
# build, and when it is another one only this one small file is compiled again.
if(NOT CMAKE_SCRIPT_MODE_FILE)
  set(PLUMERIA_COMMIT_SCRIPT ${CMAKE_CURRENT_LIST_FILE})
  function(add_commit target)
    set(source ${CMAKE_CURRENT_BINARY_DIR}/commit.cc)
    add_custom_target(${target}_commit BYPRODUCTS ${source} COMMENT "Looking for the commit"
      COMMAND ${CMAKE_COMMAND} -D TREE=${CMAKE_SOURCE_DIR} -D SOURCE=${source}
        -P ${PLUMERIA_COMMIT_SCRIPT}
      VERBATIM)
    target_sources(${target} PRIVATE ${source})
    set_source_files_properties(${source} PROPERTIES SKIP_UNITY_BUILD_INCLUSION ON)
    add_dependencies(${target} ${target}_commit)
  endfunction()
  return()
endif()

# Only the tree's own repository counts, whoever owns it, and nothing is written there.
cmake_path(GET TREE PARENT_PATH above)
set(ENV{GIT_CEILING_DIRECTORIES} ${above})
set(ENV{GIT_OPTIONAL_LOCKS} 0)
execute_process(COMMAND git -C ${TREE} -c safe.directory=* describe --always --dirty --exclude=*
  OUTPUT_VARIABLE commit OUTPUT_STRIP_TRAILING_WHITESPACE ERROR_QUIET RESULT_VARIABLE result)
if(NOT result EQUAL 0)
  set(commit unknown)
endif()
set(declaration "const char* const plumeria_commit")
set(text "extern ${declaration};\n${declaration} = \"${commit}\";\n")
set(before "")
if(EXISTS ${SOURCE})
  file(READ ${SOURCE} before)
endif()
if(NOT text STREQUAL before)
  file(WRITE ${SOURCE} "${text}")
endif()
