#include "node/fuse/watchdog/register_keeper.h"

#include <absl/container/flat_hash_map.h>
#include <absl/container/flat_hash_set.h>
#include <absl/strings/str_cat.h>
#include <fcntl.h>

#include <algorithm>
#include <cerrno>
#include <memory>
#include <tuple>

#include "node/fuse/protocol/call_kinds.h"
#include "node/fuse/timeouts.h"

namespace plumeria::fuse {
namespace {

// A report is followed by a pause that is this many times as long as it took to make. That bounds
// the cost of reports for a mount with very many open files, or with very many syncs.
constexpr int report_pause_factor = 50;

}  // namespace

RegisterKeeper::RegisterKeeper(RegisterKeeperUses uses) : RegisterKeeperUses(uses) {
  losses_.holders().observe([this](const auto& event) { register_.risks().mark(event); });
  tasks_.spawn(renew_and_prune());
  tasks_.spawn(drop_surplus_lookups());
}

// The journal has all other changes. A risk is marked at its reply and not when its call begins.
// A report that is made while the call waits would otherwise drop the mark.
void RegisterKeeper::replying(const Request& request, int error, ByteView body) {
  // A WRITE counts even if it fails. The bytes of a page are lost then. After a direct WRITE the
  // kernel may send a truncation to undo it, which a successor must not carry out.
  if (error != 0 && request.opcode != FUSE_WRITE) return;
  Arguments out(body);
  const bool creates = request.opcode == FUSE_CREATE || request.opcode == FUSE_TMPFILE;
  const fs::InodeNumber made{creates ? out.get<fuse_entry_out>().nodeid : 0};
  const bool may_be_late = request.is_page || request.opcode == FUSE_SETATTR;
  if (error != 0 && !request.is_page) {  // Its caller knows, so nothing is lost.
    const std::uint64_t node = connection_.device().swap_roots(raw(request.inode));
    register_.risks().mark(
        fs::Loss{request.inode, register_.generation(node), /*of_changes=*/false});
  } else if (error != 0 || (may_be_late && mount_.has_late_writes())) {
    mark_loss(request);
  } else if (makes_durable(request.opcode)) {
    renew_report();
  }
  if ((creates || request.opcode == FUSE_OPEN) && (request.open_flags & O_ACCMODE) == O_RDWR) {
    register_.risks().mark(SavedMapper{creates ? made : request.inode,
                                       fs::HandleId{out.get<fuse_open_out>().fh},
                                       losses_.author_of(request.thread, request.caller.uid)});
  }
}

void RegisterKeeper::mark_loss(const Request& request) {
  // The daemon's own calls, which are reloads and echoes, change nothing.
  if (request.thread != 0 && connection_.threads().has_thread(request.thread)) return;
  RiskRegister& risks = register_.risks();
  const std::uint64_t node = connection_.device().swap_roots(raw(request.inode));
  risks.mark(fs::Loss{request.inode, register_.generation(node)});
  if (request.is_page) {
    for (const fs::Author& mapper : losses_.mappers_of(request.inode)) risks.mark(mapper);
  } else {
    risks.mark(losses_.author_of(request.thread, request.caller.uid));
  }
}

// The report is made in one step of the executor. So it has every change that was marked, unless
// that change is durable by now.
void RegisterKeeper::renew_report() {
  const TimePoint began = connection_.now();
  if (mount_.has_given_up()) return register_.risks().withdraw();
  if (began < next_report_) return;
  SavedSession report;
  report.lost = mount_.risks();
  if (!report.lost) return;
  report.mount.handles = mount_.handles();
  report.mount.predecessor = mount_.lease_of_file_locks();
  std::erase_if(report.mount.handles, [](const fs::Handle& one) { return one.loss_epoch == 0; });
  losses_.save(report);
  register_.risks().renew(report);
  replies_sent_ = connection_.replies().sent();
  had_risks_ =
      !report.lost->losses.empty() || !report.lost->authors.empty() || !report.lock_holders.empty();
  const TimePoint ended = connection_.now();
  next_report_ = ended + std::min<Duration>(report_pause_factor * (ended - began), history_timeout);
}

// InodeNames has every name that the kernel has, with two exceptions. It follows a rename before
// the kernel does, and it follows the move of a directory after the kernel.
void RegisterKeeper::prune_names() {
  absl::flat_hash_set<std::pair<fs::InodeNumber, std::string>> renamed;
  for (const auto& [unique, request] : connection_.replies().unanswered()) {
    if (request.new_parent == no_inode) continue;
    Renaming both = renaming_in(request.opcode, request.arguments());
    renamed.emplace(request.inode, std::move(both.from));
    renamed.emplace(request.new_parent, std::move(both.to));
  }
  const KernelState& kernel = cache_.kernel;
  register_.prune_names([&](const NameRegister::Entry& name) {
    const fs::Dentry dentry{connection_.inode_of_node(name.parent), name.text};
    const fs::InodeNumber inode = connection_.inode_of_node(name.node);
    if (kernel.names.inode_at(dentry) == inode) return true;
    if (renamed.contains(std::pair(dentry.parent, std::string(name.text)))) return true;
    if (!kernel.inodes.is_directory(inode)) return kernel.names.is_active(inode, dentry);
    return cache_.dentries.is_following(inode) ||
           kernel.names.last_name(inode).value_or(Name()).is(dentry);
  });
}

Task<void> RegisterKeeper::renew_and_prune() {
  while (!connection_.has_ended()) {
    const bool is_idle = !had_risks_ && replies_sent_ == connection_.replies().sent();
    if (!is_idle || mount_.has_given_up()) renew_report();
    prune_names();
    co_await sleep_until(connection_.executor(), connection_.now() + report_interval);
  }
}

// A daemon that dies may have recorded a reply without sending it, or have read a FORGET without
// recording it. Its successors would then hold the inode for ever, and no mount could free it. So a
// doubted inode is forgotten once the kernel has lacked it for stall_max, after which no reply that
// creates it can still be in flight.
Task<void> RegisterKeeper::drop_surplus_lookups() {
  KernelState& kernel = cache_.kernel;
  for (;;) {
    co_await sleep_until(connection_.executor(), connection_.now() + stall_max / 2);
    if (connection_.has_ended()) co_return;
    if (connection_.is_frozen() || kernel.is_leaving) continue;
    const auto errors = std::make_shared<absl::flat_hash_map<fs::InodeNumber, int>>();
    for (const std::uint64_t node : register_.doubted()) {
      const fs::InodeNumber inode = connection_.inode_of_node(node);
      errors->emplace(inode, 0);
      ++kernel.invalidations_of(inode);
      kernel.old_files.attributes_outdated(inode);
    }
    if (errors->empty()) continue;
    const auto call = connection_.threads().start([&device = connection_.device(), errors] {
      for (auto& [inode, error] : *errors) error = device.invalidate_attributes(raw(inode));
      return 0;
    });
    (void)co_await ThreadPool::finish(call);
    if (connection_.has_ended() || connection_.is_frozen()) continue;
    for (const auto& [inode, error] : *errors) {
      const std::uint64_t node = connection_.device().swap_roots(raw(inode));
      if (register_.resolve_doubt(node, error == ENOENT)) cache_.forget(inode, UINT64_MAX);
    }
  }
}

std::vector<std::string> gaps_of_register(const SavedSession& exact,
                                          const SavedSession& registered) {
  absl::flat_hash_set<std::string> present;
  absl::flat_hash_map<fs::InodeNumber, std::uint64_t> lookups;
  absl::flat_hash_set<fs::InodeNumber> misplaced;
  // The register drops a handle when it hears the RELEASE, which may still be unanswered.
  absl::flat_hash_set<std::uint64_t> released;
  for (const Bytes& request : exact.requests) {
    Arguments arguments(request);
    if (arguments.get<fuse_in_header>().opcode != FUSE_RELEASE) continue;
    released.insert(arguments.get<fuse_release_in>().fh);
  }
  const auto lines_of = [&released](const SavedSession& saved) {
    std::vector<std::pair<fs::InodeNumber, std::string>> lines;
    const auto add = [&lines](fs::InodeNumber inode, const auto&... words) {
      if (inode == fs::root_inode || snapdir::is_in_snapshots(inode)) return;
      lines.emplace_back(inode, absl::StrCat("inode ", raw(inode), words...));
    };
    for (const SavedInode& one : saved.inodes) {
      add(one.inode, one.is_directory ? ", a directory" : "", ", generation ", one.generation);
    }
    for (const SavedSize& one : saved.sizes) add(one.inode, " is a regular file");
    for (const SavedName& one : saved.names) {
      if (one.is_current) add(one.link.inode, " at ", raw(one.link.parent), "/", one.link.name);
    }
    for (const fs::Handle& one : saved.mount.handles) {
      if (released.contains(raw(one.id))) continue;
      add(one.inode, " has handle ", raw(one.id), " of generation ", one.generation);
    }
    for (const SavedHandle& one : saved.handles) {
      if (released.contains(raw(one.handle))) continue;
      add(one.inode, " has handle ", raw(one.handle), " with flags ", one.flags);
    }
    for (const SavedPlaceholder& one : saved.placeholders) {
      add(one.link.inode, " has placeholder ", raw(one.node));
    }
    return lines;
  };
  for (auto& [inode, line] : lines_of(registered)) present.insert(std::move(line));
  for (const SavedInode& one : registered.inodes) lookups[one.inode] = one.lookups;
  for (const SavedName& one : registered.names) {
    if (one.link.parent == no_inode) misplaced.insert(one.link.inode);
  }
  std::vector<std::string> gaps;
  for (auto& [inode, line] : lines_of(exact)) {
    if (!present.contains(line) && !misplaced.contains(inode)) gaps.push_back(std::move(line));
  }
  for (const SavedInode& one : exact.inodes) {
    if (one.inode == fs::root_inode || lookups[one.inode] >= one.lookups) continue;
    gaps.push_back(absl::StrCat("inode ", raw(one.inode), " has ", one.lookups, " lookups"));
  }
  return gaps;
}

}  // namespace plumeria::fuse
