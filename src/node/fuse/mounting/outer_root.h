// Mounts a directory below FUSE's root, so that the kernel caches its access control list
// (docs/design/kernel.md, "The root").
//
// FUSE's root is then the *outer root*, which is mounted nowhere. Its one entry is the *inner
// root*, which is attached at the mount point. The inner root begins as FUSE's root does: with the
// inode number 1, the generation 0, and no permission until the first GETATTR.
//
// Threads  Any.
#pragma once

#include <cstdint>
#include <optional>
#include <string>

#include "node/fuse/protocol/wire.h"
#include "runtime/base/bytes.h"
#include "runtime/os/file/host_file.h"

namespace plumeria::fuse {

inline constexpr char inner_root_name[] = ".plumeria";  // The mount table shows it.
// The node id of the inner root. No inode has this number. It is part of file handles, and so must
// never change.
constexpr std::uint64_t inner_root_node = UINT64_MAX;

// Attaches the inner root at `directory`, and answers the requests that this takes. `outer_root` is
// a mount that is attached nowhere, and whose INIT is answered; this may close it.
//
// Returns nothing if the mount could not be attached. Otherwise it usually returns no bytes. But if
// another process has used the new mount already, it returns that request, which it has read from
// `device` and which the caller has to answer.
std::optional<Bytes> attach_inner_root(int device, os::FileDescriptor& outer_root,
                                       const std::string& directory);

// Returns an O_PATH descriptor of the inner root, or an invalid one on failure. The call sends
// requests to the daemon, and blocks until they are answered.
os::FileDescriptor open_inner_root(const os::FileDescriptor& outer_root);

// Answers a request about the outer root, without blocking. Only threads of this process get
// through. Others can come only by the file handle of a plain mount's root, and get ESTALE.
void answer_for_outer_root(int device, const fuse_in_header& request);

}  // namespace plumeria::fuse
