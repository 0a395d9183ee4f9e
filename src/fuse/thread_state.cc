#include "fuse/thread_state.h"

#include <absl/strings/str_cat.h>
#include <absl/strings/str_join.h>
#include <fcntl.h>
#include <linux/capability.h>
#include <stdlib.h>
#include <sys/syscall.h>
#include <unistd.h>

#include <algorithm>
#include <fstream>
#include <iterator>
#include <sstream>
#include <string>

#include "fuse/onlookers.h"

namespace plumeria::fuse {

static bool is_in(std::string_view stack, std::string_view function) {
  return stack.find(function) != std::string_view::npos;
}

ProcFile::ProcFile(std::uint32_t thread, const char* name)
    : fd_(::open(absl::StrCat("/proc/", thread, "/", name).c_str(), O_RDONLY | O_CLOEXEC)) {}

ProcFile::~ProcFile() {
  if (fd_ >= 0) ::close(fd_);
}

std::string_view ProcFile::read() {
  if (fd_ < 0) return {};
  const ssize_t length = ::pread(fd_, buffer_.data(), buffer_.size(), 0);
  return length <= 0 ? std::string_view{}
                     : std::string_view(buffer_.data(), static_cast<std::size_t>(length));
}

// "12 (notify) D 1 …": the state stands behind the name, which may hold anything.
char state_in(std::string_view stat) {
  const std::size_t at = stat.rfind(')');
  return at == std::string_view::npos || at + 2 >= stat.size() ? '\0' : stat[at + 2];
}

Status check_proc() {
  std::array<char, 32> self{};
  if (::readlink("/proc/self", self.data(), self.size() - 1) > 0 &&
      std::atoi(self.data()) == ::getpid()) {
    return {};
  }
  return fail(Errc::not_supported, "mounting without the /proc of this PID namespace");
}

// The first 32 that are in effect; thread 0 is the caller.
static std::optional<std::uint32_t> capabilities_of(std::uint32_t thread) {
  __user_cap_header_struct header{_LINUX_CAPABILITY_VERSION_3, static_cast<int>(thread)};
  std::array<__user_cap_data_struct, _LINUX_CAPABILITY_U32S_3> sets{};
  if (::syscall(SYS_capget, &header, sets.data()) != 0) return {};
  return sets[0].effective;
}

// The map of our own namespace has our ids inside, that of another one outside.
static bool is_capable(std::uint32_t thread, std::uint32_t any_of, const char* map_name,
                       std::uint32_t id) {
  if ((capabilities_of(thread).value_or(0) & any_of) == 0) return false;
  const std::string text(ProcFile(thread, map_name).read());
  if (text == ProcFile(::getpid(), map_name).read()) return true;
  std::istringstream map(text);
  for (std::uint64_t inside = 0, outside = 0, count = 0; map >> inside >> outside >> count;) {
    if (outside <= id && id < outside + count) return true;
  }
  return false;
}

bool overrides_owner(std::uint32_t thread, std::uint32_t uid) {
  return is_capable(thread, 1u << CAP_FOWNER | 1u << CAP_CHOWN, "uid_map", uid);
}

bool overrides_group(std::uint32_t thread, std::uint32_t gid) {
  return is_capable(thread, 1u << CAP_FSETID | 1u << CAP_CHOWN, "gid_map", gid);
}

std::string lacking_capabilities() {
  const std::uint32_t ours = capabilities_of(0).value_or(~0u);
  const auto lacks = [ours](int capability) { return (ours & (1u << capability)) == 0; };
  std::vector<std::string> names;
  if (lacks(CAP_DAC_READ_SEARCH)) names.emplace_back("CAP_DAC_READ_SEARCH");
  if (lacks(CAP_SYS_PTRACE)) names.emplace_back("CAP_SYS_PTRACE");
  return absl::StrJoin(names, " and ");
}

std::vector<std::uint32_t> groups_of(std::uint32_t thread) {
  constexpr std::string_view head = "Groups:";
  std::ifstream status(absl::StrCat("/proc/", thread, "/status"));  // too long for a ProcFile
  for (std::string line; std::getline(status, line);) {
    if (!line.starts_with(head)) continue;
    std::istringstream groups(line.substr(head.size()));
    return {std::istream_iterator<std::uint32_t>(groups), std::istream_iterator<std::uint32_t>()};
  }
  return {};
}

std::optional<bool> is_in_chown(std::uint32_t thread) {
  const std::string text(ProcFile(thread, "syscall").read());
  if (text.empty()) return false;
  if (text[0] == 'r') return {};  // "running"
  const long call = ::strtol(text.c_str(), nullptr, 10);
#ifdef SYS_chown
  if (call == SYS_chown || call == SYS_lchown) return true;
#endif
  return call == SYS_fchown || call == SYS_fchownat;
}

std::optional<bool> discards_sync_errors(std::uint32_t thread) {
  const std::string text(ProcFile(thread, "syscall").read());
  if (text.starts_with('r')) return {};  // "running"
  const long call = ::strtol(text.c_str(), nullptr, 10);
  return call == SYS_sync || call == SYS_mount || call == SYS_fsconfig;
}

// Nothing while it runs.
static std::optional<std::string> stack_of_sleeper(std::uint32_t thread) {
  if (ProcFile(thread, "syscall").read().starts_with('r')) return {};
  return std::string(ProcFile(thread, "stack").read());
}

std::optional<LookupPurpose> purpose_of_lookup(std::uint32_t thread) {
  const auto stack = stack_of_sleeper(thread);
  if (!stack) return {};
  const auto has = [&stack](std::string_view function) { return is_in(*stack, function); };
  // A file system on top of ours keeps what it gets.
  const bool is_on_top = has("vfs_") || has("ovl_");
  const bool is_last = (has("lookup_one_qstr") || has("__lookup_hash")) && !is_on_top;
  const bool changes = has("mknodat") || has("mkdirat") || has("linkat") || has("rmdir");
  return LookupPurpose{.renames = is_last && has("renameat2"),
                       .makes_or_removes = is_last && changes,
                       .checks = has("fuse_dentry_revalidate")};
}

std::optional<Walk> walk_of(std::uint32_t thread) {
  const auto stack = stack_of_sleeper(thread);
  if (!stack) return {};
  if (is_in(*stack, "link_path_walk")) return Walk::goes_on;
  // That of a thread which begins to run may be cut short. Parts of the kernel that look up single
  // names (overlayfs, nfsd) may or may not have locked the directory.
  const bool is_whole = is_in(*stack, "_sys_");
  return is_whole && !is_in(*stack, "lookup_one") ? Walk::over : Walk::unseen;
}

std::optional<bool> is_in_direct_write(std::uint32_t thread) {
  const auto stack = stack_of_sleeper(thread);
  return stack ? std::optional(is_in(*stack, "fuse_direct_IO")) : std::nullopt;
}

// For threads that have their reply. Those that wait for one are looked at directly.
static thread_local Onlookers onlookers;

static Lister see_lister(std::uint32_t thread) {
  ProcFile file(thread, "stack");
  const std::string stack(file.read());
  if (is_in(stack, "fuse_readdir")) {
    return is_in(stack, "d_alloc_parallel") ? Lister::waits_for_lookup : Lister::inside;
  }
  // Twice, because that of a thread which begins to run may be cut short.
  if (!stack.empty() && stack == file.read()) return Lister::left;
  constexpr long getdents = 78, getdents64 = 217;
  const std::string text(ProcFile(thread, "syscall").read());
  if (text.empty()) return Lister::left;
  if (text[0] == 'r') return Lister::runs;  // "running"
  const long call = ::strtol(text.c_str(), nullptr, 10);
  return call == getdents || call == getdents64 ? Lister::inside : Lister::left;
}

Lister look_at_lister(std::uint32_t thread) {
  return onlookers.look(thread, see_lister, Lister::inside);
}

Duration time_run(std::uint32_t thread) {
  const std::string text(ProcFile(thread, "schedstat").read());
  return std::chrono::nanoseconds(::strtoll(text.c_str(), nullptr, 10));
}

std::optional<bool> keeps_writers_out(std::uint32_t thread) {
  ProcFile stack(thread, "stack");
  const std::string_view where = stack.read();
  if (!is_in(where, "fuse_")) return {};
  const auto calls = {"fuse_file_llseek", "fuse_file_write_iter", "fuse_file_fallocate",
                      "fuse_fsync"};
  return std::ranges::any_of(calls, [where](const char* call) { return is_in(where, call); });
}

bool changes_names(std::uint32_t thread) {
  ProcFile stack(thread, "stack");
  const std::string_view where = stack.read();
  const auto calls = {
      "lookup_one_qstr_excl", "__lookup_hash", "fuse_atomic_open", "vfs_rename", "vfs_rmdir",
      "vfs_unlink",           "vfs_mk",        "vfs_link",         "vfs_symlink"};
  return std::ranges::any_of(calls, [where](const char* call) { return is_in(where, call); });
}

bool waits_for_lookup(std::uint32_t thread) {
  return is_in(ProcFile(thread, "stack").read(), "d_alloc_parallel");
}

// From /proc/THREAD/status, which never waits.
static char state_of(std::uint32_t thread) {
  constexpr std::string_view head = "\nState:\t";
  ProcFile file(thread, "status");
  const std::string_view text = file.read();
  const std::size_t at = text.find(head);
  return at == std::string_view::npos ? '\0' : text[at + head.size()];
}

// The first may end by a jump to the second, and is not to be seen then.
static bool cuts_pages(std::string_view stack) {
  return is_in(stack, "truncate_pagecache") || is_in(stack, "truncate_inode_pages_range");
}

static Taken see_sleeper(std::uint32_t thread) {
  return cuts_pages(ProcFile(thread, "stack").read()) ? Taken::cuts : Taken::yes;
}

static Taken see_runner(std::uint32_t thread) {
  // Of a thread that runs on another processor there is nothing to see.
  ProcFile stack(thread, "stack");
  const std::string_view where = stack.read();
  if (cuts_pages(where)) return Taken::cuts;
  if (where.empty()) return Taken::soon;
  return is_in(where, "fuse_") || is_in(where, "filemap_fault") ? Taken::no : Taken::yes;
}

Taken has_taken_reply_and_sleeps(std::uint32_t thread) {
  return state_of(thread) == 'R' ? Taken::no : Taken::yes;
}

Taken has_taken_name(std::uint32_t thread) {
  const Taken taken = has_taken_reply(thread);
  return taken == Taken::cuts ? Taken::no : taken;
}

static Taken see_looker(std::uint32_t thread) {
  const std::string stack(ProcFile(thread, "stack").read());
  if (is_in(stack, "fuse_dentry_revalidate") || is_in(stack, "fuse_lookup")) return Taken::no;
  // Twice, because that of a thread which begins to run may be cut short.
  return !stack.empty() && stack == ProcFile(thread, "stack").read() ? Taken::yes : Taken::soon;
}

Taken has_left_lookup(std::uint32_t thread) {
  const char state = state_of(thread);
  return state == 'R' || state == 'D' ? onlookers.look(thread, see_looker, Taken::no) : Taken::yes;
}

Taken has_taken_listing(std::uint32_t thread) {
  return look_at_lister(thread) == Lister::left ? Taken::yes : Taken::no;
}

Taken has_taken_reply(std::uint32_t thread) {
  const char state = state_of(thread);
  if (state != 'R' && state != 'D')
    return Taken::yes;  // It waits for something else, or has ended.
  if (state == 'D') return onlookers.look(thread, see_sleeper, Taken::cuts);
  return onlookers.look(thread, see_runner, Taken::no);
}

}  // namespace plumeria::fuse
