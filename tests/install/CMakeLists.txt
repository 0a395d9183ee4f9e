# What is installed beside the program.
add_program_test(NAME install.completion LABELS install BUILDS plumeria
  COMMAND ${CMAKE_COMMAND} -E env PLUMERIA=$<TARGET_FILE:plumeria> PYTHONDONTWRITEBYTECODE=1
    python3 ${CMAKE_CURRENT_SOURCE_DIR}/completion_test.py)
if(TARGET plumeria-csi)
  set(driver plumeria-csi)
endif()
add_program_test(NAME install.hardening TIER full LABELS install
  BUILDS plumeria plumeria-lock ${driver}
  COMMAND python3 ${CMAKE_CURRENT_SOURCE_DIR}/hardening_test.py ${CMAKE_BINARY_DIR})

set(python python3 -B)
set(packaged plumeria plumeria-lock ${driver})
add_program_test(NAME install.debian LABELS install
  COMMAND ${python} ${CMAKE_CURRENT_SOURCE_DIR}/debian_test.py)
add_program_test(NAME install.package PART packages LABELS install TIMEOUT 900 BUILDS ${packaged}
  COMMAND ${python} ${CMAKE_CURRENT_SOURCE_DIR}/package_test.py ${CMAKE_BINARY_DIR})
# Each of these three compiles the product once more.
add_program_test(NAME install.image PART clean-builds LABELS install TIMEOUT 5400
  COMMAND ${python} ${CMAKE_CURRENT_SOURCE_DIR}/image_test.py)
foreach(suite bookworm trixie)
  add_program_test(NAME install.clean_build.${suite} PART clean-builds LABELS install TIMEOUT 5400
    COMMAND ${python} ${CMAKE_CURRENT_SOURCE_DIR}/clean_build_test.py ${suite})
endforeach()

if(PLUMERIA_HAS_RADOS)
  # The program runs on the release that it was built on, and on later ones.
  cmake_host_system_information(RESULT release QUERY DISTRIB_VERSION_CODENAME)
  set(suites trixie)
  if(release STREQUAL bookworm)
    list(APPEND suites bookworm)
  endif()
  foreach(suite ${suites})
    add_program_test(NAME install.systemd.${suite} PART systemd WAITS LABELS install e2e TIMEOUT 3600
      BUILDS ${packaged}
      COMMAND env PLUMERIA=$<TARGET_FILE:plumeria> ${CMAKE_SOURCE_DIR}/tests/e2e/run
        ${CMAKE_CURRENT_SOURCE_DIR}/systemd_test.py ${suite})
    add_program_test(NAME install.pair.${suite} PART pair ALONE LABELS install e2e TIMEOUT 5400
      BUILDS ${packaged}
      COMMAND env PLUMERIA=$<TARGET_FILE:plumeria> ${CMAKE_SOURCE_DIR}/tests/e2e/run
        ${CMAKE_CURRENT_SOURCE_DIR}/pair_test.py ${suite})
  endforeach()
endif()
