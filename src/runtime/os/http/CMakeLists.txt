# Apart from `os`, because nothing else needs libmicrohttpd.
pkg_check_modules(MICROHTTPD REQUIRED IMPORTED_TARGET libmicrohttpd)
add_layer(http SOURCES executor_call.cc http_server.cc
  LINKS base os absl::strings PkgConfig::MICROHTTPD Threads::Threads)
add_unit_tests(http SOURCES executor_call_test.cc http_server_test.cc)
