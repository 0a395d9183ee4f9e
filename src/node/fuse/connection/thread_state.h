// What proc(5) tells about a thread of the daemon or of an application.
//
// What /proc has is a user's input (docs/design/kernel.md, "What the daemon reads from /proc"). A
// user whose entries have been long lately is *hidden* for a while, except from the functions that
// read credentials. The calls of that user are delayed instead.
//
// Threads  Any. No call waits for the thread that it looks at, or reads more than one `status`.
// Errors   A thread may have ended, or be hidden from the daemon. Each function says what it
//          returns then.
#pragma once

#include <cstdint>
#include <optional>
#include <string>
#include <vector>

#include "file_system/fs/upcalls.h"
#include "runtime/base/result.h"
#include "runtime/base/time.h"

namespace plumeria::fuse {

// A loop over callers looks at no more than this many in one step of the executor.
constexpr int looks_in_a_step_max = 128;

// The text of /proc/THREAD/NAME, or an empty one if it cannot be read.
std::string read_proc(std::uint32_t thread, const char* name);
// Whether the thread's user is hidden for long entries of its own. Each reading thread has its own
// account of those.
bool is_over_ration(std::uint32_t thread);

struct ThreadState {
  enum class Activity : std::uint8_t {
    runnable,
    blocked,  // state D: it waits inside the kernel, for a page or a lock for example
    idle,     // any other sleep, or it has ended
  };
  Activity activity = Activity::idle;
  // The CPU time that it has used, as of the last clock tick. Nothing if the kernel keeps no
  // scheduler statistics.
  std::optional<Duration> cpu_time;
};
// Nothing if the thread exists but /proc does not show it. A hidden sleeper counts as blocked.
std::optional<ThreadState> state_of(std::uint32_t thread);

// Whether its wait channel shows that it sleeps for a directory's lock, or for another thread's
// lookup of a name. False also if the kernel hides that, or has other names for those functions.
bool waits_in_lookup(std::uint32_t thread);

// Whether the thread sleeps in a system call that works on an open directory and takes no path.
// False if the thread runs, or cannot be seen. Requires: the thread is waiting for a reply, because
// reading its state in /proc would block if it entered execve(2) meanwhile.
bool waits_in_call_without_path(std::uint32_t thread);

// Whether SIGKILL is pending for it. The kernel turns every signal that ends a process without a
// core dump into that one. False if the thread cannot be seen.
bool is_being_killed(std::uint32_t thread);
// Whether it is being killed, or has begun to exit.
bool is_exiting(std::uint32_t thread);
// Like is_being_killed(), but true if the thread exists and cannot be seen.
bool may_be_killed(std::uint32_t thread);
// Sends SIGBUS to a thread that waits for a reply. If the thread would not get the signal, as the
// first process of a container does not, its process is killed, as the kernel does after a fault.
// Returns false if the thread cannot be seen, or the daemon may not signal it.
bool force_sigbus(std::uint32_t thread);
// Its effective capabilities, as bits; none if it cannot be seen.
std::uint64_t capabilities_of(std::uint32_t thread);

struct ProcessState {
  std::uint32_t pid = 0, parent = 0, uid = 0;
  std::string command;
};
// The process that a thread belongs to. Nothing if the thread has ended or is hidden.
std::optional<ProcessState> process_of(std::uint32_t thread);
// Only its id, or 0. This is cheap for every thread, and no user is hidden from it.
std::uint32_t process_id_of(std::uint32_t thread);

// Errc::not_supported unless /proc numbers threads as this process does.
Status check_proc();
// Errc::not_permitted, with the reason, unless that process could serve this daemon's mount: it has
// the same user and the same PID and user namespaces, and lacks no capability that matters.
Status check_successor(std::uint32_t process, std::uint32_t uid);

// Fills in the user and the group of a caller whose request has none (-o idmap), if its thread can
// be seen, and is not one of the kernel, which acts for others. No mount's mapping is applied.
void identify(fs::Caller& caller);
// The supplementary groups of a thread; none if it cannot be seen.
std::vector<std::uint32_t> groups_of(std::uint32_t thread);
// The caller's groups and capabilities, from /proc. A capability counts only if the caller's user
// namespace maps the ids of `file` (user_namespaces(7)).
//
// The result is marked as incomplete if /proc does not show the thread with the user that the
// request names. That happens for a caller in another PID namespace, for calls through overlayfs or
// nfsd, and with -o idmap. A request from root then counts as privileged.
fs::Credentials credentials_of(const fs::Caller& caller, const fs::Permissions& file);

}  // namespace plumeria::fuse
