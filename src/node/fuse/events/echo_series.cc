#include "node/fuse/events/echo_series.h"

#include <algorithm>
#include <cerrno>

namespace plumeria::fuse::events {
namespace {

using lock::ChangedName;
using lock::ChangeKind;
using lock::ChangeRecord;

constexpr int echo_tries_max = 4;

Name name_in_kernel(const ChangedName& name) {
  return Name({fs::InodeNumber{name.directory.inode}, name.text});
}

Pretence absent(const ChangedName& name) { return {name_in_kernel(name), Pretence::As::absent}; }

Pretence ghost(const ChangedName& name, bool is_directory) {
  return {name_in_kernel(name),
          is_directory ? Pretence::As::ghost_directory : Pretence::As::ghost_file};
}

}  // namespace

Task<bool> EchoSeries::begin() {
  thread_.emplace(kernel_.connection, gate_);
  EchoThread::Job nothing = [](const os::FileDescriptor&) { return 0; };
  const int error = co_await thread_->run(std::move(nothing));
  co_return error == 0;
}

Task<void> EchoSeries::finish() { return thread_ ? thread_->finish() : Task<void>(); }

Entry EchoSeries::entry_of(const ChangedName& name) const {
  return {{name.directory.inode, name.directory.generation}, name.text};
}

// Only a file that is open here can have a lease.
EchoThread::Job EchoSeries::sparing_leases(fs::InodeNumber inode, ChangeKind kind,
                                           EchoThread::Job touch) const {
  if (kind != ChangeKind::closed || !kernel_.handles.is_open(inode)) return touch;
  return unless_leased(device_, raw(inode), std::move(touch));
}

// Repeats the call while the kernel's dentries are in the way of a pretence.
Task<int> EchoSeries::insist(std::vector<Pretence> wanted, MakeJob make_job) {
  for (int tries = 1;; ++tries) {
    const auto pretences = std::make_shared<std::vector<Pretence>>(wanted);
    Task<int> running = thread_->run(make_job(), pretences);
    const int error = co_await running;
    if (error == 0 || tries == echo_tries_max || kernel_.is_leaving ||
        std::ranges::all_of(*pretences, &Pretence::is_given)) {
      co_return error;
    }
    for (const Pretence& one : *pretences) {
      if (!one.is_given && one.name.parent != no_inode) co_await make_way_for(one);
    }
  }
}

// Ends the timeout of the name's dentry, and drops a true one that nobody is using. The expiry
// finds no dentry then, which proves that it is gone. A file with several names is not pruned,
// because the kernel would drop its other dentries too. Their next LOOKUPs would lock directories
// unexpectedly, which can give a placeholder to a link that something is mounted on.
Task<void> EchoSeries::make_way_for(Pretence refused) {
  const auto is_still = [this, parent = refused.name.parent] {
    return !cache_.dentries.moves().is_part_of_a_move(parent);
  };
  (void)co_await kernel_.connection.poll(follow_timeout, is_still);
  const TimePoint began = kernel_.now();
  const OldFiles::Stamp stamp = kernel_.old_files.stamp();
  const bool prunes = kernel_.names.names_of(refused.obstacle).size() == 1;
  EchoThread::Job drop = [&device = device_, refused, prunes](const os::FileDescriptor&) {
    if (prunes) device.prune({raw(refused.obstacle)});
    return device.invalidate_dentry(raw(refused.name.parent), refused.name.text, FUSE_EXPIRE_ONLY);
  };
  const int error = co_await thread_->run(std::move(drop));
  if (error != ENOENT || refused.obstacle == no_inode) co_return;
  kernel_.old_files.removed(began, refused.name.dentry(), stamp);
  kernel_.names.remove(began, refused.obstacle, refused.name.dentry());
}

// An empty name stands for a ghost directory, which gives the other side an event without a pair.
Task<int> EchoSeries::raise_move(ChangedName from, ChangedName to, bool is_directory) {
  Entry source = entry_of(from.empty() ? to : from), target = entry_of(to.empty() ? from : to);
  if (from.empty()) source.outside = gate_.outside_name();
  if (to.empty()) target.outside = gate_.outside_name();
  from.text = source.name;
  to.text = target.name;
  return insist({ghost(from, is_directory), absent(to)},
                [this, source, target] { return move_between(device_, source, target); });
}

// For a move, the result is that of its new name, unless there is none.
Task<int> EchoSeries::raise_change_of_names(ChangeRecord record) {
  const bool is_directory = record.is_directory;
  if (record.kind == ChangeKind::moved) {
    const int error = co_await raise_move(record.name, record.new_name, is_directory);
    if (error == 0 || record.name.empty() || record.new_name.empty()) co_return error;
    const ChangedName outside;
    (void)co_await raise_move(record.name, outside, is_directory);
    co_return co_await raise_move(outside, record.new_name, is_directory);
  }
  const bool is_creation = record.kind == ChangeKind::created;
  const std::vector wanted(1, is_creation ? absent(record.name) : ghost(record.name, is_directory));
  const MakeJob make_job = [=, this, entry = entry_of(record.name)] {
    return (is_creation ? creation_of : removal_of)(device_, entry, is_directory);
  };
  co_return co_await insist(wanted, make_job);
}

// A directory has only one dentry, which its file handle reaches without any LOOKUP.
Task<int> EchoSeries::touch_real(const ChangeRecord& record, const MakeJob& by_name) {
  const fs::InodeNumber inode{record.file.inode};
  if (kernel_.inodes.is_directory(inode)) {
    const Route route{raw(inode), kernel_.inodes.generation(inode)};
    return thread_->run(touch_of(device_, route, record.kind));
  }
  const Pretence real{name_in_kernel(record.name), Pretence::As::real_file};
  return thread_->run(by_name(), std::make_shared<std::vector<Pretence>>(1, real));
}

// The writer of an open file may not know that another mount has renamed it.
Task<bool> EchoSeries::has_its_name(ChangeRecord record) {
  const std::vector<std::string> names(1, record.name.text);
  const fs::InodeNumber parent{record.name.directory.inode};
  const auto found = co_await kernel_.operations.find_names(parent, names);
  if (!found) co_return false;
  co_return raw(found->value[0]) == record.file.inode;
}

// The real file is touched if the kernel has it under the name, and otherwise a ghost. A caller may
// look the name up in between, so the real file is also the last resort.
Task<std::optional<bool>> EchoSeries::touch_name(ChangeRecord record) {
  const fs::InodeNumber inode{record.file.inode};
  const bool opens = record.kind == ChangeKind::closed;
  if (opens && !gate_.begin_opening(inode)) co_return std::nullopt;
  const MakeJob make_job = [this, entry = entry_of(record.name), inode, kind = record.kind] {
    return sparing_leases(inode, kind, touch_of(device_, entry, raw(inode), kind));
  };
  const std::vector wanted(1, ghost(record.name, record.is_directory));
  const auto is_held = [&] { return kernel_.names.inode_at(wanted[0].name.dentry()) == inode; };
  std::optional<bool> is_real;
  for (const bool tries_real : std::array{true, false, true}) {
    if (is_real || (tries_real && (inode == no_inode || !is_held()))) continue;
    Task<int> touching = tries_real ? touch_real(record, make_job) : insist(wanted, make_job);
    const int error = co_await touching;
    if (error == 0) is_real = tries_real;
  }
  if (opens) gate_.end_opening();
  co_return is_real;
}

Task<void> EchoSeries::weaken(ChangedName name, bool is_directory) {
  ChangeRecord record;
  record.kind = ChangeKind::attributes;
  record.is_directory = is_directory;
  record.file.inode = raw(kernel_.names.inode_at(name_in_kernel(name).dentry()));
  record.name = name;
  (void)co_await touch_name(record);
  record.kind = ChangeKind::modified;
  if (!is_directory) (void)co_await touch_name(record);
}

Task<bool> EchoSeries::raise_for_names(ChangeRecord record) {
  if (!lock::changes_name(record.kind)) {
    bool is_named = true;
    if (record.is_name_doubtful) is_named = co_await has_its_name(record);
    std::optional<bool> is_real;
    if (is_named) is_real = co_await touch_name(record);
    ++(is_real ? counts_.raised : counts_.weakened);
    co_return is_real.value_or(false);
  }
  const int error = co_await raise_change_of_names(record);
  ++(error == 0 ? counts_.raised : counts_.weakened);
  const ChangedName& name = record.new_name.empty() ? record.name : record.new_name;
  if (error != 0) co_await weaken(name, record.is_directory);
  co_return false;
}

Task<void> EchoSeries::raise_for_inode(fs::InodeNumber inode, ChangeKind kind) {
  const bool opens = kind == ChangeKind::closed;
  if (opens && !gate_.begin_opening(inode)) co_return;
  const Route route{raw(inode), kernel_.inodes.generation(inode)};
  Task<int> touching = thread_->run(sparing_leases(inode, kind, touch_of(device_, route, kind)));
  const int error = co_await touching;
  if (opens) gate_.end_opening();
  ++(error == 0 ? counts_.raised : counts_.weakened);
}

// Both dentries are expired first, so that the kernel sends a LOOKUP for each.
Task<bool> EchoSeries::move_directory(fs::InodeNumber directory, Name target,
                                      std::shared_ptr<BlockingCall>* call) {
  const Name former = kernel_.names.last_name(directory).value_or(Name());
  const auto is_reachable = [this](const Name& name) {
    return lock::is_entry_name(name.text) &&
           (name.parent == kernel_.connection.root() || kernel_.inodes.is_directory(name.parent));
  };
  if (former.is(target.dentry()) || !is_reachable(former) || !is_reachable(target)) co_return false;
  const auto entry_at = [this](const Name& name) {
    return Entry{{raw(name.parent), kernel_.inodes.generation(name.parent)}, name.text};
  };
  EchoThread::Job job = [&device = device_, former, target,
                         move = move_between(device_, entry_at(former), entry_at(target))](
                            const os::FileDescriptor& root) mutable {
    device.invalidate_dentry(raw(former.parent), former.text, FUSE_EXPIRE_ONLY);
    device.invalidate_dentry(raw(target.parent), target.text, FUSE_EXPIRE_ONLY);
    return move(root);
  };
  const auto pretences = std::make_shared<std::vector<Pretence>>();
  pretences->push_back({former, Pretence::As::real_directory, directory});
  pretences->push_back({target, Pretence::As::absent});
  *call = thread_->call();
  const int error = co_await thread_->run(std::move(job), pretences);
  if (error == 0) ++counts_.raised;
  co_return error == 0;
}

}  // namespace plumeria::fuse::events
