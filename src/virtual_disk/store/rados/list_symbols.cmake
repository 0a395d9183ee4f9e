# cmake -DNM=… -DUSER=archive -DLIBRARY=librados.so -DOUTPUT=file -P list_symbols.cmake: lists the
# symbols of Ceph that the archive uses, for librados_loader.cc.
execute_process(COMMAND ${NM} --portability --undefined-only ${USER}
  OUTPUT_VARIABLE used COMMAND_ERROR_IS_FATAL ANY)
execute_process(COMMAND ${NM} --portability --dynamic --defined-only ${LIBRARY}
  OUTPUT_VARIABLE defined COMMAND_ERROR_IS_FATAL ANY)

string(REGEX MATCHALL "[^ \n]*(rados_|8librados|4ceph)[^ \n]* U" used "${used}")
list(TRANSFORM used REPLACE " U$" "")
list(REMOVE_DUPLICATES used)
set(lines)
foreach(name IN LISTS used)
  if("\n${defined}" MATCHES "\n${name}(@@[^ ]+)? [TW] ")
    string(APPEND lines "LIBRADOS_FUNCTION(${name})\n")
  elseif("\n${defined}" MATCHES "\n${name}(@@[^ ]+)? [A-Za-z] [0-9a-f]+ ([0-9a-f]+)")
    string(APPEND lines "LIBRADOS_OBJECT(${name}, 0x${CMAKE_MATCH_2})\n")
  endif()
endforeach()
file(WRITE ${OUTPUT} "${lines}")
