// The programs of the lock hook, which run in the kernel (lock_hook.h).
#include <linux/bpf.h>
#include <linux/errno.h>
#include <linux/fcntl.h>

// These need the types of the kernel's headers.
#include <bpf/bpf_core_read.h>
#include <bpf/bpf_helpers.h>

#include "node/fuse/hook/hooked_call.h"

// The members that are used. libbpf finds them in the running kernel by their names.
#pragma clang attribute push(__attribute__((preserve_access_index)), apply_to = record)
struct super_block {
  __u32 s_dev;
  unsigned long s_magic;
};
struct inode {
  __u16 i_mode;
  struct super_block* i_sb;
};
struct file {
  struct inode* f_inode;
  void* private_data;
};
struct fuse_file {
  __u64 fh;
};
struct pt_regs {
  unsigned long orig_ax, di, si, bx, cx;  // x86-64
  __u64 orig_x0, regs[31];                // arm64
  __s32 syscallno;
};
#pragma clang attribute pop

extern int bpf_get_file_xattr(struct file*, const char* name, struct bpf_dynptr* value) __ksym;

enum { fuse_magic = 0x65735546, type_mask = 0170000, directory_type = 0040000 };
enum { flock_x86_64 = 73, flock_arm64 = 32, flock_32_bits = 143, x32_bit = 0x40000000 };
enum { set_delegation = F_SETLEASE + 16 };  // F_SETDELEG of Linux 6.19
enum { restart_call = 512 };                // ERESTARTSYS, which obeys SA_RESTART

// The daemon sets these two, and makes the map.
__u32 connection SEC(".data.connection") = 0;
const char name[hook_name_size] SEC(".rodata.name") = "";
struct {
  __uint(type, BPF_MAP_TYPE_HASH);
  __uint(max_entries, hooked_calls_max);
  __type(key, __u32);
  __type(value, struct HookedCall);
} calls SEC(".maps");
char reply_buffer[hook_ticket_max];  // Only its size is used.

// The kernel's security module demands that, so this file may also be used under GPL-2.0.
char program_license[] SEC("license") = "GPL";

static int is_ours(const struct super_block* super) {
  return super->s_dev == connection && super->s_magic == fuse_magic;
}

// Returns whether the current system call is flock(2). The hook is also called for fcntl(2), and is
// not told of LOCK_NB. No call that locks has the number of flock(2) in the machine's other ABI.
static int read_arguments(struct HookedCall* call) {
  struct pt_regs* regs = (void*)bpf_task_pt_regs(bpf_get_current_task_btf());
  if (!bpf_core_field_exists(regs->orig_ax)) {
    call->descriptor = regs->orig_x0;
    call->operation = regs->regs[1];
    return regs->syscallno == flock_arm64 || regs->syscallno == flock_32_bits;
  }
  const __u32 number = regs->orig_ax & ~x32_bit;
  call->descriptor = number == flock_32_bits ? BPF_CORE_READ(regs, bx) : BPF_CORE_READ(regs, di);
  call->operation = number == flock_32_bits ? BPF_CORE_READ(regs, cx) : BPF_CORE_READ(regs, si);
  return number == flock_x86_64 || number == flock_32_bits;
}

// Returns the ticket, or 0 if the map is full.
static __u32 enter(const struct HookedCall* call) {
  for (int attempt = 0; attempt < 16; ++attempt) {
    const __u32 ticket = bpf_get_prandom_u32() % hook_ticket_max + 1;
    if (bpf_map_update_elem(&calls, &ticket, call, BPF_NOEXIST) == 0) return ticket;
  }
  return 0;
}

// The kernel may give the number of the connection to another file system from now on.
SEC("lsm/sb_delete") long plumeria_end(void** arguments) {
  if (is_ours(arguments[0])) connection = 0;
  return 0;
}

SEC("lsm.s/file_lock") long plumeria_flock(void** arguments) {
  struct file* file = arguments[0];
  if (!is_ours(file->f_inode->i_sb)) return 0;
  struct HookedCall call = {};
  if ((file->f_inode->i_mode & type_mask) != directory_type || !read_arguments(&call)) return 0;
  call.handle = BPF_CORE_READ((struct fuse_file*)file->private_data, fh);
  if (call.handle == 0) return 0;

  const __u32 ticket = enter(&call);
  __u64 size = ticket;
  barrier_var(size);  // The verifier has to see the check of this very register.
  if (size == 0 || size > hook_ticket_max) return -ENOLCK;
  struct bpf_dynptr value;
  bpf_dynptr_from_mem(reply_buffer, size, 0, &value);
  const int result = bpf_get_file_xattr(file, name, &value);
  bpf_map_delete_elem(&calls, &ticket);
  long error = result == -EINTR ? -restart_call : result;
  if (result != 0 && result != -EINTR && result != -EAGAIN && result != -EIO) error = -ENOLCK;
  barrier_var(error);  // likewise
  if (error > 0) return -ENOLCK;
  barrier_var(error);
  return error < -restart_call ? -ENOLCK : error;
}

SEC("lsm/file_fcntl") long plumeria_lease(void** arguments) {
  const struct file* file = arguments[0];
  const __u32 command = (long)arguments[1], type = (long)arguments[2];
  if (command != set_delegation && (command != F_SETLEASE || type == F_UNLCK)) return 0;
  return is_ours(file->f_inode->i_sb) ? -EINVAL : 0;
}
