# `cmake --install` and the Debian package (tools/deb): the program and what goes with it.
install(TARGETS plumeria plumeria-lock)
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
install(DIRECTORY share/kubernetes DESTINATION ${CMAKE_INSTALL_DATADIR}/plumeria)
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
install(FILES README.md ARCHITECTURE.md CHANGELOG.md CONTRIBUTING.md LICENSE share/example.conf
  DESTINATION ${CMAKE_INSTALL_DOCDIR})
install(DIRECTORY docs DESTINATION ${CMAKE_INSTALL_DOCDIR})
install(DIRECTORY bench/results bench/workloads DESTINATION ${CMAKE_INSTALL_DOCDIR}/bench
  PATTERN __pycache__ EXCLUDE)
install(FILES share/ganesha.conf DESTINATION ${CMAKE_INSTALL_DOCDIR}/examples)
install(FILES LICENSE RENAME copyright DESTINATION ${CMAKE_INSTALL_DOCDIR})

set(CPACK_GENERATOR DEB)
set(CPACK_PACKAGE_NAME plumeria)
set(CPACK_PACKAGE_VERSION ${PROJECT_VERSION})
set(CPACK_PACKAGE_VENDOR "Plumeria")
set(CPACK_PACKAGE_CONTACT "Plumeria maintainers <maintainers@plumeria.example>")
set(CPACK_PACKAGE_DESCRIPTION_SUMMARY "POSIX file system that several machines mount at once")
set(CPACK_PACKAGE_DESCRIPTION
"Plumeria behaves, on all machines that mount it, like one local disk: what one
writes the others see at once, and when a machine dies the others go on with
everything that was fsynced. There is no metadata server: every mount runs the
whole file system over one shared virtual disk, which is a directory of one of
the machines or a Ceph pool. It uses FUSE of the kernel and no library of it.")
set(CPACK_PACKAGE_DIRECTORY ${CMAKE_BINARY_DIR}/package)
set(CPACK_PACKAGING_INSTALL_PREFIX /usr)
set(CPACK_STRIP_FILES ON)
set(CPACK_DEBIAN_FILE_NAME DEB-DEFAULT)
set(CPACK_DEBIAN_PACKAGE_SECTION admin)
set(CPACK_DEBIAN_PACKAGE_PRIORITY optional)
set(CPACK_DEBIAN_PACKAGE_SHLIBDEPS ON)
set(CPACK_DEBIAN_PACKAGE_DEPENDS "fuse3, mount")
set(CPACK_DEBIAN_PACKAGE_RECOMMENDS logrotate)
# CPack adds a postrm (ldconfig), so only `dpkg -P` leaves nothing at all.
file(GLOB CPACK_DEBIAN_PACKAGE_CONTROL_EXTRA CONFIGURE_DEPENDS share/debian/*)
set(CPACK_DEBIAN_PACKAGE_SUGGESTS "avahi-daemon, bash-completion, nfs-ganesha-vfs")
set(CMAKE_SKIP_PACKAGE_ALL_DEPENDENCY ON)
include(CPack)

# The driver is installed only with `--component csi`, and is a package of its own.
if(TARGET plumeria-csi)
  install(TARGETS plumeria-csi COMPONENT csi EXCLUDE_FROM_ALL)
  install(FILES LICENSE RENAME copyright DESTINATION ${CMAKE_INSTALL_DOCDIR}-csi
    COMPONENT csi EXCLUDE_FROM_ALL)
  configure_file(cmake/CPackCsi.cmake.in CPackCsi.cmake @ONLY)
endif()
