// POSIX access control lists, as acl(5) and the withdrawn POSIX 1003.1e draft 17 describe them, in
// the form in which Linux passes them as extended attributes (<linux/posix_acl_xattr.h>).
//
// The kernel uses the lists to check permissions. This file does what the kernel leaves to a FUSE
// file system: computing what a new file inherits, and keeping list and permission bits consistent.
//
// Threads  Any: the functions have no state.
#pragma once

#include <cstdint>
#include <span>
#include <string_view>
#include <vector>

#include "runtime/base/bytes.h"
#include "runtime/base/result.h"

namespace plumeria::fs {

constexpr std::string_view access_acl_name = "system.posix_acl_access";
constexpr std::string_view default_acl_name = "system.posix_acl_default";

struct AclEntry {
  std::uint16_t tag = 0;          // ACL_USER_OBJ and so on, of <linux/posix_acl.h>
  std::uint16_t permissions = 0;  // 4 read, 2 write, 1 execute
  std::uint32_t id = 0;           // of ACL_USER and ACL_GROUP
  friend bool operator==(const AclEntry&, const AclEntry&) = default;
};
using Acl = std::vector<AclEntry>;

// Errc::invalid if it is no list that acl_valid(3) would take.
Result<Acl> decode_acl(ByteView value);
Bytes encode_acl(const Acl& acl);

// The permission bits (0777) that go with an access list.
std::uint32_t mode_of(const Acl& acl);
// Whether it says no more than permission bits can.
bool is_minimal(const Acl& acl);
// The list that says what these permission bits say.
Acl minimal_acl(std::uint32_t mode);
// What chmod(2) to these bits makes of it.
void change_mode(Acl& acl, std::uint32_t mode);
// Makes the default list of a directory the access list of a file that is created there with
// `mode`; returns the file's mode. The umask has no part in it.
std::uint32_t inherit(Acl& acl, std::uint32_t mode);
// Whether the list grants all of `wanted` (as AclEntry::permissions) to the user `uid`, who is not
// root. `owner` and `group` are those of the file. `gid` and `groups` are the user's primary and
// supplementary groups.
bool grants(const Acl& acl, std::uint32_t owner, std::uint32_t group, std::uint32_t uid,
            std::uint32_t gid, std::span<const std::uint32_t> groups, std::uint32_t wanted);

}  // namespace plumeria::fs
