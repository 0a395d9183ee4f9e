# The daemons run as root and parse bytes from the network. So an optimized build gets the
# protections of Debian's own packages (dpkg-buildflags(1), "hardening=+all").
# tests/install/hardening_test.py looks for them in the programs.

set(hardening -fstack-protector-strong -fstack-clash-protection
  -U_FORTIFY_SOURCE -D_FORTIFY_SOURCE=2)
if(CMAKE_SYSTEM_PROCESSOR STREQUAL x86_64)
  list(APPEND hardening -fcf-protection)
elseif(CMAKE_SYSTEM_PROCESSOR STREQUAL aarch64)
  list(APPEND hardening -mbranch-protection=standard)
endif()
list(JOIN hardening " " hardening)
string(APPEND CMAKE_CXX_FLAGS_RELWITHDEBINFO " ${hardening}")
string(APPEND CMAKE_CXX_FLAGS_RELEASE " ${hardening}")
add_link_options(LINKER:-z,relro,-z,now,-z,noexecstack)
# Debian's compiler has these by default, and conda-forge's has not.
add_link_options(LINKER:--build-id,--enable-new-dtags)
