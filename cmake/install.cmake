# `cmake --install`: the program and what goes with it. debian/*.install divide this into packages.
install_program(plumeria)
install(TARGETS plumeria-lock)
if(PLUMERIA_LIBSTDCXX)
  install(FILES ${PLUMERIA_LIBSTDCXX} DESTINATION lib/plumeria RENAME libstdc++.so.6)
endif()
install(FILES include/plumeria/lock.h include/plumeria/lock.hpp
  DESTINATION ${CMAKE_INSTALL_INCLUDEDIR}/plumeria)
install(FILES ${CMAKE_BINARY_DIR}/src/lock_service/library/plumeria-lock.pc
  DESTINATION ${CMAKE_INSTALL_LIBDIR}/pkgconfig)
install(FILES examples/lock.c examples/lock.cc DESTINATION ${CMAKE_INSTALL_DOCDIR}/examples)
file(GLOB manual_pages CONFIGURE_DEPENDS ${CMAKE_SOURCE_DIR}/man/*.3)
install(FILES ${manual_pages} DESTINATION ${CMAKE_INSTALL_MANDIR}/man3)
file(GLOB manual_pages CONFIGURE_DEPENDS ${CMAKE_SOURCE_DIR}/man/*.1)
install(FILES ${manual_pages} DESTINATION ${CMAKE_INSTALL_MANDIR}/man1)
file(GLOB manual_pages CONFIGURE_DEPENDS ${CMAKE_SOURCE_DIR}/man/*.7)
install(FILES ${manual_pages} DESTINATION ${CMAKE_INSTALL_MANDIR}/man7)
file(GLOB manual_pages CONFIGURE_DEPENDS ${CMAKE_SOURCE_DIR}/man/*.8)
install(FILES ${manual_pages} DESTINATION ${CMAKE_INSTALL_MANDIR}/man8)
install(FILES share/plumeria-alerts.yml DESTINATION ${CMAKE_INSTALL_DATADIR}/plumeria)
install(DIRECTORY share/kubernetes DESTINATION ${CMAKE_INSTALL_DATADIR}/plumeria
  USE_SOURCE_PERMISSIONS)
install(FILES share/plumeria.bash RENAME plumeria
  DESTINATION ${CMAKE_INSTALL_DATADIR}/bash-completion/completions)
file(GLOB units CONFIGURE_DEPENDS share/*.service share/*.timer)
install(FILES ${units} DESTINATION lib/systemd/system)
install(PROGRAMS share/plumeria-supervise DESTINATION ${CMAKE_INSTALL_SBINDIR})
# The units and logrotate look only in /etc, which an installation with a private prefix leaves be.
install(CODE "
  if(CMAKE_INSTALL_PREFIX MATCHES [[^/usr(/local)?$]])
    file(INSTALL [[${CMAKE_SOURCE_DIR}/share/example.conf]] DESTINATION /etc/plumeria)
    file(INSTALL DESTINATION /etc/logrotate.d RENAME plumeria
      FILES [[${CMAKE_SOURCE_DIR}/share/logrotate.conf]])
  endif()")
# One script with four names: what mount(8) and umount(8) look for, if it is in /sbin. For a mount
# that exists they go by the type that the kernel shows.
foreach(helper mount.fuse.plumeria umount.fuse.plumeria
    mount.fuseblk.plumeria umount.fuseblk.plumeria)
  install(PROGRAMS share/mount.fuse.plumeria RENAME ${helper} DESTINATION ${CMAKE_INSTALL_SBINDIR})
endforeach()
# The documents keep their tree, so that their links work.
file(GLOB documents CONFIGURE_DEPENDS *.md)
install(FILES ${documents} LICENSE share/example.conf DESTINATION ${CMAKE_INSTALL_DOCDIR})
install(DIRECTORY docs DESTINATION ${CMAKE_INSTALL_DOCDIR})
install(DIRECTORY bench/results bench/workloads DESTINATION ${CMAKE_INSTALL_DOCDIR}/bench
  PATTERN __pycache__ EXCLUDE)
install(FILES share/ganesha.conf DESTINATION ${CMAKE_INSTALL_DOCDIR}/examples)
install(DIRECTORY share/pair DESTINATION ${CMAKE_INSTALL_DOCDIR}/examples)

# The driver is installed only with `--component csi`.
if(TARGET plumeria-csi)
  install_program(plumeria-csi COMPONENT csi EXCLUDE_FROM_ALL)
endif()
