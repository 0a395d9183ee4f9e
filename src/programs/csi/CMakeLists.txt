# The driver for Kubernetes. Debian's gRPC is not built for sanitizers.
find_program(PROTOC protoc)
find_program(GRPC_CPP_PLUGIN grpc_cpp_plugin)
pkg_check_modules(GRPC QUIET IMPORTED_TARGET grpc++ protobuf)
if(PLUMERIA_SANITIZE OR NOT (PROTOC AND GRPC_CPP_PLUGIN AND GRPC_FOUND))
  message(STATUS "Building without gRPC: there is no plumeria-csi")
  return()
endif()

set(generated_root ${CMAKE_BINARY_DIR}/grpc)
set(generated)
foreach(name csi registration)
  set(stem ${generated_root}/programs/csi/${name})
  add_custom_command(OUTPUT ${stem}.pb.h ${stem}.pb.cc ${stem}.grpc.pb.h ${stem}.grpc.pb.cc
    COMMAND ${CMAKE_COMMAND} -E make_directory ${generated_root}
    COMMAND ${PROTOC} -I${CMAKE_SOURCE_DIR}/src --cpp_out=${generated_root}
      --grpc_out=${generated_root} --plugin=protoc-gen-grpc=${GRPC_CPP_PLUGIN}
      programs/csi/${name}.proto
    DEPENDS ${name}.proto ${PROTOC} ${GRPC_CPP_PLUGIN} VERBATIM)
  list(APPEND generated ${stem}.pb.cc ${stem}.grpc.pb.cc)
endforeach()
add_library(csi_generated STATIC ${generated})
target_include_directories(csi_generated SYSTEM PUBLIC ${generated_root})
target_link_libraries(csi_generated PUBLIC PkgConfig::GRPC)
# protoc gives the same names to static variables of different files.
set_source_files_properties(${generated_root}/programs/csi/registration.pb.cc
  PROPERTIES SKIP_UNITY_BUILD_INCLUSION ON)

add_layer(csi
  SOURCES arguments.cc call.cc directory.cc health.cc server.cc target.cc trash.cc volumes.cc
  LINKS access admin base csi_generated format fuse json os absl::cleanup absl::function_ref
    absl::strings)
add_unit_tests(csi SOURCES arguments_test.cc call_test.cc health_test.cc TIER full)

add_executable(plumeria-csi main.cc)
target_link_libraries(plumeria-csi PRIVATE csi)
set_target_properties(plumeria-csi PROPERTIES RUNTIME_OUTPUT_DIRECTORY ${CMAKE_BINARY_DIR})
optimize_less(csi csi_generated plumeria-csi)  # Unoptimized code cannot be fortified.
