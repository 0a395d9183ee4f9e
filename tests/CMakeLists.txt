# Tests that need a real kernel or several processes, and the rules about the source.
foreach(directory lint lock model protocol install stress ceph e2e csi kubernetes partitions fsx vm
                  fuzz soak marks)
  if(EXISTS ${CMAKE_CURRENT_SOURCE_DIR}/${directory}/CMakeLists.txt)
    add_subdirectory(${directory})
  endif()
endforeach()
