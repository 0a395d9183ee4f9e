// The time constants of the kernel layer. Most of them bound a wait; docs/design/kernel.md tells,
// under "Window", what can go wrong when such a wait runs out.
#pragma once

#include "runtime/base/time.h"

namespace plumeria::fuse {

// The timeout of what the kernel caches if no other mount can change the files.
constexpr Duration for_ever = Duration::max();
// The timeout of an old file's name and attributes. It is too long for any caller to wait it out.
constexpr Duration long_timeout = 1h;
// The longest that a thread is assumed to go without a CPU between a reply and acting on it.
constexpr Duration stall_max = 60s;
// A regular file is old if it has not changed for this long.
constexpr Duration old_file_age = 5s;
// How long the daemon remembers a request whose consequence may come late, such as the kernel's
// second try after ESTALE. It also bounds some waits that should never take so long.
constexpr Duration history_timeout = 5s;
// The longest timeout of a dentry or of attributes on a shared store, except for old files.
constexpr Duration cache_timeout_max = 1s;
// How often the watchdog looks whether the daemon is dying.
constexpr Duration watchdog_interval = 500ms;
// With -o survive: how often the daemon reports to its watchdog what its death would lose.
constexpr Duration report_interval = 250ms;
// A take-over waits this long for a running call. If the call has changed nothing by then, it is
// passed on to the successor.
constexpr Duration stalled_call_timeout = 500ms;
// How long a revoke waits for a thread to take its reply.
constexpr Duration reply_timeout = 200ms;
// How long a call waits for the kernel to follow a directory that another mount has renamed.
constexpr Duration follow_timeout = 100ms;
// How often a waiting caller that has got a signal is looked at, to see whether it is being killed.
constexpr Duration kill_check_interval = 100ms;
// A thread of the daemon that has slept in the kernel for this long is taken to be waiting for a
// caller.
constexpr Duration stuck_timeout = 20ms;
// How long a revoke lets a reader use a page that it has just been given.
constexpr Duration reader_timeout = 10ms;
// After this time a caller that /proc does not show is assumed to have taken its reply.
constexpr Duration unseen_caller_timeout = 2ms;
// How long a request waits for a thread of the daemon that is blocked on the kernel's lock of a
// directory. It is short, because the request's own caller may be holding that lock.
constexpr Duration holder_timeout = 500us;
// The shortest pause between two looks at a thread. It grows up to reader_timeout.
constexpr Duration poll_interval = 100us;

static_assert(poll_interval < unseen_caller_timeout && unseen_caller_timeout < reader_timeout);
static_assert(stuck_timeout < follow_timeout && reply_timeout < cache_timeout_max);

}  // namespace plumeria::fuse
