pkg_check_modules(BPF REQUIRED IMPORTED_TARGET libbpf>=1.1)
find_program(BPF_COMPILER clang REQUIRED NO_CMAKE_FIND_ROOT_PATH)

# The programs for the kernel, as a list of bytes that lock_hook.cc includes.
add_custom_command(OUTPUT programs.inc
  COMMAND ${BPF_COMPILER} -target bpf -O2 -g -Wall -fdebug-compilation-dir=.
    -ffile-prefix-map=${CMAKE_SOURCE_DIR}/= -I${CMAKE_SOURCE_DIR}/src
    -idirafter /usr/include/${CMAKE_SYSTEM_PROCESSOR}-linux-gnu
    -c ${CMAKE_CURRENT_SOURCE_DIR}/programs.bpf.c -o programs.o
  COMMAND od -An -v -tu1 programs.o | sed "s/[0-9]\\+/&,/g" > programs.inc
  DEPENDS programs.bpf.c hooked_call.h BYPRODUCTS programs.o VERBATIM)
add_layer(lock_hook SOURCES lock_hook.cc programs.inc LINKS base os absl::strings PkgConfig::BPF)
target_include_directories(lock_hook PRIVATE ${CMAKE_CURRENT_BINARY_DIR})
