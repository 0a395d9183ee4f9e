# A program needs the libstdc++ of its compiler, and that of Debian 12 and 13 is older. So if the
# compiler is not the system's, programs load its libstdc++: in the build directory from where it
# lies, and when installed from a copy in lib/plumeria. It is not linked statically, because
# librados and others would then load a second one, and objects pass between them and us.
#
#   PLUMERIA_LIBSTDCXX        the file to install, or empty if it is the system's
#   PLUMERIA_RPATH_OPTION     what a rule that links by itself needs, if anything
#   PLUMERIA_CLANG_OPTION     what makes clang use the same headers and library

# find_compilers_file(NAME FILE DIRECTORY): where the compiler's file of that name really is.
function(find_compilers_file name file directory)
  execute_process(COMMAND ${CMAKE_CXX_COMPILER} -print-file-name=${name}
    OUTPUT_VARIABLE ${file} OUTPUT_STRIP_TRAILING_WHITESPACE COMMAND_ERROR_IS_FATAL ANY)
  file(REAL_PATH ${${file}} ${file})
  cmake_path(GET ${file} PARENT_PATH ${directory})
  return(PROPAGATE ${file} ${directory})
endfunction()

find_compilers_file(libgcc.a unused gcc_directory)
set(PLUMERIA_CLANG_OPTION --gcc-install-dir=${gcc_directory})

find_compilers_file(libstdc++.so.6 PLUMERIA_LIBSTDCXX libraries)
if(CMAKE_CROSSCOMPILING OR PLUMERIA_LIBSTDCXX MATCHES "^/(usr/)?lib")
  set(PLUMERIA_LIBSTDCXX "")
else()
  # BUILD_RPATH would end in a colon, which makes a program look in its working directory too. The
  # second entry keeps room for install_program().
  set(PLUMERIA_RPATH_OPTION -Wl,-rpath,${libraries})
  set(is_program $<STREQUAL:$<TARGET_PROPERTY:TYPE>,EXECUTABLE>)
  add_link_options("$<${is_program}:LINKER:-rpath=${libraries}:/usr/local/lib/plumeria>")
  if(PLUMERIA_SANITIZE)
    find_compilers_file(libasan.so unused sanitizers)
    add_link_options(LINKER:-rpath=${sanitizers})
  endif()
endif()

# install_program(TARGET OPTION…): the options are those of install().
function(install_program target)
  install(TARGETS ${target} ${ARGN})
  if(PLUMERIA_LIBSTDCXX)
    install(CODE "
      set(directory [[${CMAKE_INSTALL_BINDIR}]])
      cmake_path(ABSOLUTE_PATH directory BASE_DIRECTORY \"\${CMAKE_INSTALL_PREFIX}\")
      file(RPATH_SET FILE \"\$ENV{DESTDIR}\${directory}/${target}\"
        NEW_RPATH [[$ORIGIN/../lib/plumeria]])" ${ARGN})
  endif()
endfunction()
