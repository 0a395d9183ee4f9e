// What programs.bpf.c, which is C, shares with the daemon. A daemon also serves the programs of its
// predecessor, which may be of another release. So none of this must ever change.
#pragma once

#include <linux/types.h>

// A flock(2) that is under way. Its key in the map of calls is its *ticket*.
struct HookedCall {
  __u64 handle;
  __u32 descriptor, operation;  // the arguments of the system call
};

enum { hooked_calls_max = 4096, hook_ticket_max = 16384, hook_name_size = 320 };
