// The *lock hook* is three programs for the kernel's BPF security module. They send flock(2) on the
// directories of one connection to its daemon, and refuse leases on its files
// (docs/design/application-locks.md, "Locks on directories"). FUSE has no request for either.
//
// Threads  Any.
#pragma once

#include <cstdint>
#include <optional>
#include <string_view>
#include <vector>

#include "node/fuse/hook/hooked_call.h"
#include "runtime/base/result.h"
#include "runtime/os/file/host_file.h"

namespace plumeria::fuse {

// The hook is attached for as long as any process has these descriptors. It has no effect once its
// file system is gone.
using LockHook = std::vector<os::FileDescriptor>;

// `connection` is as in MountEntry. The error says why the kernel does not allow a hook. Nothing is
// loaded unless the kernel lists the module as active. It blocks for a moment.
Result<LockHook> attach_lock_hook(std::uint32_t connection);

// The flock(2) for which a hook has sent a GETXATTR with this name and size. That may be the hook
// of a former daemon. Nothing for any name that getxattr(2) takes.
std::optional<HookedCall> find_hooked_call(std::string_view name, std::uint32_t size);

}  // namespace plumeria::fuse
