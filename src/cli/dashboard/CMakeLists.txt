# The files of page/ are part of the program.
foreach(file index.html page.css page.js icon.svg)
  set_property(DIRECTORY APPEND PROPERTY CMAKE_CONFIGURE_DEPENDS ../../observe/dashboard/page/${file})
  string(MAKE_C_IDENTIFIER ${file} name)
  file(READ ../../observe/dashboard/page/${file} ${name})
endforeach()
configure_file(../../observe/dashboard/page_files.cc.in page_files.cc @ONLY)
set_source_files_properties(${CMAKE_CURRENT_BINARY_DIR}/page_files.cc
  PROPERTIES SKIP_UNITY_BUILD_INCLUSION ON)

add_layer(dashboard
  SOURCES ../../observe/dashboard/health.cc ../../observe/dashboard/overview.cc ../../daemon/shell/http/site.cc ${CMAKE_CURRENT_BINARY_DIR}/page_files.cc
  LINKS base disk http stats absl::strings nlohmann_json::nlohmann_json)
add_unit_tests(dashboard SOURCES ../../observe/dashboard/health_test.cc ../../observe/dashboard/overview_test.cc ../../daemon/shell/http/site_test.cc)
