find_package(nlohmann_json REQUIRED)
add_layer(json SOURCES json.cc LINKS base nlohmann_json::nlohmann_json)
add_unit_tests(json SOURCES json_test.cc)
