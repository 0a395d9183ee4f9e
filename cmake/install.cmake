# `cmake --install` and the Debian package (tools/deb): the program and what goes with it.
install(TARGETS plumeria plumeria-lock)
install(FILES include/plumeria/lock.h include/plumeria/lock.hpp
  DESTINATION ${CMAKE_INSTALL_INCLUDEDIR}/plumeria)
install(FILES ${CMAKE_BINARY_DIR}/src/library/plumeria-lock.pc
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
install(FILES share/plumeria.bash RENAME plumeria
  DESTINATION ${CMAKE_INSTALL_DATADIR}/bash-completion/completions)
install(FILES share/plumeria-lockd@.service share/plumeria-serve@.service
  share/plumeria-snapshot@.service share/plumeria-snapshot@.timer
  DESTINATION lib/systemd/system)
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
set(CPACK_DEBIAN_PACKAGE_DEPENDS "mount")
# CPack adds a postrm (ldconfig), so only `dpkg -P` leaves nothing at all.
set(CPACK_DEBIAN_PACKAGE_CONTROL_EXTRA ${CMAKE_SOURCE_DIR}/share/debian/postinst)
set(CPACK_DEBIAN_PACKAGE_SUGGESTS "avahi-daemon, bash-completion, nfs-ganesha-vfs")
set(CMAKE_SKIP_PACKAGE_ALL_DEPENDENCY ON)
include(CPack)
