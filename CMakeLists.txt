cmake_minimum_required(VERSION 4.4)
project(plumeria VERSION 1.3.0 LANGUAGES CXX)
math(EXPR version_number
  "${PROJECT_VERSION_MAJOR} << 24 | ${PROJECT_VERSION_MINOR} << 16 | ${PROJECT_VERSION_PATCH}")
set(version_definition PLUMERIA_VERSION_NUMBER=${version_number})  # for src/runtime/base/version.cc

if(CMAKE_CXX_COMPILER_ID STREQUAL GNU AND CMAKE_CXX_COMPILER_VERSION VERSION_LESS 16)
  message(FATAL_ERROR "Plumeria needs GCC 16, but ${CMAKE_CXX_COMPILER} is version "
    "${CMAKE_CXX_COMPILER_VERSION}. Remove ${CMAKE_BINARY_DIR}, and let ./run get the compiler.")
endif()
set(CMAKE_CXX_STANDARD 23)
set(CMAKE_CXX_STANDARD_REQUIRED ON)
set(CMAKE_CXX_EXTENSIONS OFF)
set(CMAKE_CXX_SCAN_FOR_MODULES OFF)  # There are none, and a scan would rule out unity builds.
if(NOT CMAKE_BUILD_TYPE)
  set(CMAKE_BUILD_TYPE RelWithDebInfo)
endif()
# CHECK does not depend on NDEBUG. The assertions of libraries are for the builds with sanitizers.
set(CMAKE_CXX_FLAGS_RELWITHDEBINFO "-O2 -g1 -DNDEBUG -fno-plt")
set(CMAKE_CXX_FLAGS_DEBUG "-Og -g1")
include(cmake/hardening.cmake)
include(cmake/libstdcxx.cmake)

set(PLUMERIA_SANITIZE "" CACHE STRING "Sanitizers to build with, e.g. address,undefined")

# The sources of a target are compiled as one (ARCHITECTURE.md, "The build").
option(CMAKE_UNITY_BUILD "Compile the sources of each target as one" ON)
set(CMAKE_UNITY_BUILD_BATCH_SIZE 0)

find_program(CCACHE ccache)
if(CCACHE)
  set(CMAKE_CXX_COMPILER_LAUNCHER ${CCACHE})
endif()

find_package(Threads REQUIRED)
find_package(absl REQUIRED)
find_package(OpenSSL 3 REQUIRED)
find_package(PkgConfig REQUIRED)
pkg_check_modules(XXHASH REQUIRED IMPORTED_TARGET libxxhash)
find_path(ASIO_INCLUDE_DIR asio.hpp REQUIRED)

add_library(plumeria_options INTERFACE)
target_include_directories(plumeria_options SYSTEM INTERFACE ${ASIO_INCLUDE_DIR})
target_compile_options(plumeria_options INTERFACE -Wall -Wextra -Wshadow -Wnon-virtual-dtor
  -Woverloaded-virtual -Wno-missing-field-initializers -fno-omit-frame-pointer)
# Debian's Abseil includes <ciso646>, to which libstdc++ answers with a #warning.
target_compile_options(plumeria_options INTERFACE -Wno-cpp)
# A newer compiler has new warnings, which must not stop a user's build. ./test turns this on,
# and so does ./run for as long as the build succeeds with it.
option(PLUMERIA_WERROR "Treat warnings as errors" OFF)
if(PLUMERIA_WERROR)
  target_compile_options(plumeria_options INTERFACE -Werror)
endif()
# Messages name files from the root of the tree, so that a ccache knows them in another clone.
target_compile_options(plumeria_options INTERFACE -ffile-prefix-map=${CMAKE_SOURCE_DIR}/=)
if(CMAKE_UNITY_BUILD)
  # GCC takes each source that is included for a header.
  target_compile_options(plumeria_options INTERFACE -Wno-subobject-linkage)
endif()
# The hash maps of Debian 12's Abseil need this header, and may be a source's first include.
target_compile_options(plumeria_options INTERFACE "SHELL:-include cstdint")
target_include_directories(plumeria_options INTERFACE ${CMAKE_SOURCE_DIR}/src ${CMAKE_SOURCE_DIR})
if(PLUMERIA_SANITIZE)
  target_compile_options(plumeria_options INTERFACE -fsanitize=${PLUMERIA_SANITIZE}
    -fno-sanitize-recover=all)
  target_link_options(plumeria_options INTERFACE -fsanitize=${PLUMERIA_SANITIZE})
  # Its tests are short: optimizing would take longer than it saves.
  if(PLUMERIA_SANITIZE STREQUAL thread)
    target_compile_options(plumeria_options INTERFACE -O0)
  else()
    # Coroutines and containers take a third less time than with -Og.
    set(CMAKE_CXX_FLAGS_DEBUG "-O1 -g1")
  endif()
  # Sanitizer instrumentation makes GCC warn about variables that coroutines do initialize.
  target_compile_options(plumeria_options INTERFACE -Wno-maybe-uninitialized)
endif()

option(BUILD_TESTING "Build the tests, the simulator and the benchmarks too" ON)
if(BUILD_TESTING)
  find_package(GTest REQUIRED)
  enable_testing()
endif()
include(GNUInstallDirs)
include(cmake/layers.cmake)
include(cmake/commit.cmake)
add_subdirectory(src)
if(BUILD_TESTING)
  add_subdirectory(sim)
  add_subdirectory(tests)
  add_subdirectory(bench)
endif()
include(cmake/install.cmake)
