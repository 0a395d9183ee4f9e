#include "sim/checkers/surviving_calls.h"

#include <absl/strings/str_cat.h>
#include <absl/strings/str_split.h>

#include <algorithm>
#include <cstring>
#include <set>

#include "runtime/base/number.h"
#include "runtime/base/testing/rare.h"
#include "sim/checkers/reference.h"
#include "sim/workloads/posix.h"

namespace plumeria::sim::living {
namespace {

using Kind = Call::Kind;

// Below this many new bytes, a journal of the default size has no excuse for a gap.
constexpr std::uint64_t copied_bytes = 1u << 20;

Bytes bytes_of(const Call& call) { return Bytes(call.length, static_cast<std::byte>(call.number)); }

std::uint32_t type_of(const TreeFile& file) { return file.attributes.mode & type_mask; }

Task<Status> call_on_slot(Kernel* kernel, Slots* slots, Call call) {
  if (call.kind == Kind::open) {
    CO_TRY(const Descriptor opened, co_await kernel->open(call.path, call.flags, call.number));
    (*slots)[call.slot] = opened;
    co_return Status();
  }
  const Descriptor file = slots->at(call.slot);
  if (call.kind == Kind::write) {
    CO_TRY_STATUS(co_await kernel->pwrite(file, call.offset, bytes_of(call)));
    co_return Status();
  }
  if (call.kind == Kind::store) {
    CO_TRY_STATUS(co_await kernel->store(file, call.offset, bytes_of(call)));
    co_await kernel->write_pages_back(kernel->inode_of(file));
    co_return Status();
  }
  if (call.kind == Kind::fsync) co_return co_await kernel->fsync(file, call.number != 0);
  if (call.kind == Kind::link_open) co_return co_await kernel->link_open(file, call.path);
  if (call.kind == Kind::ftruncate) co_return co_await kernel->ftruncate(file, call.offset);
  if (call.kind == Kind::fallocate) {
    co_return co_await kernel->fallocate(file, call.offset, call.length, call.number);
  }
  if (call.kind == Kind::close) {
    slots->erase(call.slot);
    co_return co_await kernel->close(file);
  }
  const lock::Mode mode = call.kind == Kind::lock ? lock::Mode::exclusive : lock::Mode::none;
  co_return co_await kernel->flock(file, mode, /*wait=*/true);
}

Task<Result<std::optional<Attributes>>> find(fs::Operations* files, InodeNumber directory,
                                             std::string name) {
  CO_TRY(const auto found, co_await files->lookup(directory, name));
  co_return found.attributes;
}

Task<Status> read_contents(fs::Operations* files, TreeFile* file) {
  const InodeNumber inode = file->attributes.inode;
  if (type_of(*file) == type_symlink) {
    CO_TRY(const std::string target, co_await files->readlink(inode));
    file->data = to_bytes(as_bytes(target));
  }
  while (type_of(*file) == type_regular && file->data.size() < file->attributes.size) {
    CO_TRY(const Bytes part,
           co_await files->read_direct(inode, file->data.size(), fs::io_size_max));
    if (part.empty()) break;
    file->data.insert(file->data.end(), part.begin(), part.end());
  }
  CO_TRY(const std::vector<std::string> names, co_await files->listxattr(inode));
  for (const std::string& name : names) {
    CO_TRY(const auto value, co_await files->getxattr(inode, name));
    file->xattrs[name] = value.value.value_or(Bytes());
  }
  co_return Status();
}

Task<Status> read_below(fs::Operations* files, std::string path, Attributes attributes,
                        bool with_contents, Tree* tree) {
  TreeFile& file = (*tree)[path] = {attributes};
  if (with_contents) CO_TRY_STATUS(co_await read_contents(files, &file));
  if (type_of(file) != type_directory) co_return Status();
  CO_TRY(auto listed, co_await files->readdir(attributes.inode, 0, 1000, /*plus=*/false));
  listed.pins.clear();
  for (const fs::DirectoryEntry& entry : listed.value) {
    if (entry.name == "." || entry.name == "..") continue;
    CO_TRY(const auto child, co_await find(files, attributes.inode, entry.name));
    if (!child) co_return fail(Errc::no_entry, entry.name);
    const std::string below = absl::StrCat(path, "/", entry.name);
    CO_TRY_STATUS(co_await read_below(files, below, *child, with_contents, tree));
  }
  co_return Status();
}

// The tree after some of the calls.
struct State {
  struct Unfinished {
    std::size_t since = 0;  // the last state in which it was finished
    std::uint64_t bytes = 0;
  };
  Tree tree;
  std::map<InodeNumber, Unfinished> unfinished;  // changed since their last close or sync

  Tree::const_iterator find(InodeNumber inode) const {
    return std::ranges::find_if(
        tree, [inode](const auto& file) { return file.second.attributes.inode == inode; });
  }
};

// Makes the calls on the reference.
class Replay {
 public:
  // Without `has_all_trees`, only the states from `sure` on have theirs.
  Replay(const Round& round, bool has_all_trees) : round_(round), has_all_trees_(has_all_trees) {
    kernel_.set_operations(&reference_);
    elsewhere_.run(node_, run());
  }
  ~Replay() { node_.crash(); }

  std::vector<State> states{1};  // after 0, 1, 2, ... calls
  std::size_t sure = 0;          // The call after so many may or may not have taken effect.
  std::size_t synced = 0;        // So many calls are durable.
  std::string error;             // the first that the reference does not have
  // The files that were unfinished during the absence, and may have had a gap then. The first of
  // their changes follows so many calls.
  std::set<InodeNumber> with_gap;
  std::size_t before_gaps = SIZE_MAX;
  // The last call is on a file without a name, which the store may have freed with the lease.
  bool ends_on_nameless = false;

 private:
  Task<void> take_tree() {
    states.back().tree = (co_await read_tree(&reference_, round_.directory)).value();
  }

  Task<void> run() {
    for (const Call& call : round_.calls) {
      const bool is_in_doubt = !call.result || call.reports_a_loss();
      if (has_all_trees_ || is_in_doubt) co_await take_tree();
      states.push_back({.unfinished = states.back().unfinished});
      const bool is_skipped = call.is_refused() && round_.is_space_short;
      const bool is_right = is_skipped || co_await make(call);
      note_gaps();
      if (!is_right && call.result) error = call.text();
      if (!is_right || is_in_doubt) break;
      ++sure;
    }
    co_await take_tree();
  }

  // Returns whether the call has had the same result.
  Task<bool> make(Call call) {
    const auto slot = slots_.find(call.slot);
    InodeNumber file = slot != slots_.end() ? kernel_.inode_of(slot->second) : InodeNumber{};
    ends_on_nameless = false;
    if (slot != slots_.end() && call.kind <= Kind::fallocate && is_absent()) {
      ends_on_nameless = (co_await kernel_.fstat(slot->second)).value().links == 0;
    }
    const Status done = co_await make_call(&kernel_, &slots_, call);
    auto& unfinished = states.back().unfinished;
    const bool empties = done && call.kind == Kind::open && call.flags.truncate;
    if (empties) file = kernel_.inode_of(slots_.at(call.slot));
    if (done && (empties || call.is_of_data())) {
      State::Unfinished& one = unfinished.try_emplace(file, sure).first->second;
      if (call.kind == Kind::write) one.bytes += call.length;
      if (call.kind == Kind::store) one.bytes += Kernel::page_size;
    }
    if (done && call.kind == Kind::truncate && round_.is_journal_small && is_absent()) {
      with_gap.insert((co_await kernel_.stat(call.path)).value().inode);
      before_gaps = std::min(before_gaps, sure);
    }
    if (!call.result) co_return false;
    if (!done) co_return !*call.result && call.result->error().code == done.error().code;
    if (!*call.result) co_return false;
    if (call.kind == Kind::close || call.kind == Kind::fsync) unfinished.erase(file);
    if (call.kind == Kind::sync) unfinished.clear();
    if (call.kind == Kind::sync && !is_absent()) synced = sure + 1;
    co_return true;
  }

  bool is_absent() const { return sure >= round_.returned_before_strike; }

  void note_gaps() {
    if (sure + 1 < round_.returned_before_strike) return;
    for (const auto& [inode, one] : states.back().unfinished) {
      if (!round_.is_journal_small && one.bytes <= copied_bytes) continue;
      with_gap.insert(inode);
      before_gaps = std::min(before_gaps, one.since);
    }
  }

  const Round& round_;
  const bool has_all_trees_;
  Simulation elsewhere_{1};
  Node& node_ = elsewhere_.add_node("reference");
  ReferenceFileSystem reference_;
  Kernel kernel_{node_, KernelOptions{}, 1, tasks_};
  Slots slots_;
  TaskScope tasks_;
};

bool is_same(const Bytes& a, const Bytes& b) {
  return a.size() == b.size() && (a.empty() || std::memcmp(a.data(), b.data(), a.size()) == 0);
}

// Whether each byte is that of one of the versions, or a zero beyond the end of one.
bool is_mixture(const Bytes& data, const std::vector<const Bytes*>& versions) {
  const auto [least, most] = std::ranges::minmax(versions, {}, &Bytes::size);
  if (data.size() < least->size() || data.size() > most->size()) return false;
  const auto has = [&](std::size_t at, std::size_t length) {
    return std::ranges::any_of(versions, [&](const Bytes* one) {
      return at + length <= one->size() && std::memcmp(&data[at], &(*one)[at], length) == 0;
    });
  };
  for (std::size_t at = 0; at < data.size();) {
    const std::size_t length = at % 512 == 0 && at + 512 <= data.size() && has(at, 512) ? 512 : 1;
    const bool is_hole = data[at] == std::byte{0} && at >= least->size();
    if (length == 1 && !is_hole && !has(at, 1)) return false;
    at += length;
  }
  return true;
}

std::string difference_of_attributes(const TreeFile& wanted, const TreeFile& found) {
  const Attributes &a = wanted.attributes, &b = found.attributes;
  if (a.mode != b.mode || a.uid != b.uid || a.gid != b.gid) return "another mode or owner";
  if (a.mtime != WallTime{} && a.mtime != b.mtime) return "another mtime";
  return wanted.xattrs != found.xattrs ? "other extended attributes" : "";
}

// After a loss, an unfinished file may be any mixture of its versions, as after a crash.
std::string difference(const Replay& replay, std::size_t calls, const Tree& found, bool is_loss) {
  const State& state = replay.states[calls];
  for (const auto& [path, file] : found) {
    if (!state.tree.contains(path)) return path + " exists";
  }
  for (const auto& [path, wanted] : state.tree) {
    if (!found.contains(path)) return path + " is missing";
    if (found.at(path).attributes.links != wanted.attributes.links)
      return path + " has other links";
  }
  for (const auto& [path, wanted] : state.tree) {
    const TreeFile& file = found.at(path);
    const InodeNumber inode = wanted.attributes.inode;
    const bool is_unfinished = is_loss && state.unfinished.contains(inode);
    if (!is_unfinished || !replay.with_gap.contains(inode)) {
      const std::string other = difference_of_attributes(wanted, file);
      if (!other.empty()) return absl::StrCat(path, " has ", other);
    }
    if (is_same(wanted.data, file.data)) continue;
    std::vector<const Bytes*> versions;
    for (std::size_t i = calls + 1; is_unfinished && i-- > state.unfinished.at(inode).since;) {
      const auto earlier = replay.states[i].find(inode);
      if (earlier != replay.states[i].tree.end()) versions.push_back(&earlier->second.data);
    }
    if (is_unfinished && is_mixture(file.data, versions)) continue;
    return absl::StrCat(path, " has other bytes (", file.data.size(), " for ", wanted.data.size(),
                        ")");
  }
  return "";
}

std::string difference_of_identities(const Tree& before, const Tree& after) {
  for (const auto& [path, file] : before) {
    if (!after.contains(path)) return path + " is missing";
    const Attributes &a = file.attributes, &b = after.at(path).attributes;
    if (a.inode != b.inode || a.generation != b.generation) return path + " has another number";
    if (a.ctime != b.ctime) return path + " has another ctime";
    if (a.mtime != b.mtime) return path + " has another mtime";
    if (a.atime != b.atime || a.btime != b.btime) return path + " has another atime or btime";
  }
  return "";
}

// Returns a file of the state `last` that is neither in place nor in lost+found.
std::string file_not_saved(const Round& round, const Replay& replay, const State& shown,
                           const State& last) {
  for (const auto& [path, file] : last.tree) {
    if (type_of(file) != type_regular || replay.with_gap.contains(file.attributes.inode)) continue;
    const auto place = shown.find(file.attributes.inode);
    if (place != shown.tree.end() && is_same(round.found.at(place->first).data, file.data))
      continue;
    const auto is_copy = [&file](const auto& saved) {
      const Attributes& copy = saved.second.attributes;
      return copy.mode == (type_regular | 0600) && is_same(saved.second.data, file.data);
    };
    if (std::ranges::none_of(round.saved, is_copy)) return path;
  }
  return "";
}

// A gap costs other files nothing, unless a call has made its file look complete. That call takes
// the earlier ones under the same file lock with it.
std::size_t calls_despite_gaps(const Round& round, const Replay& replay) {
  const auto first_lock = std::ranges::find(round.calls, Kind::lock, &Call::kind);
  for (std::size_t i = replay.before_gaps; i < replay.states.size() - 1; ++i) {
    const Kind kind = round.calls[i].kind;
    if (kind == Kind::close || kind == Kind::unlock || kind == Kind::truncate ||
        kind == Kind::rename || kind == Kind::link || kind == Kind::link_open) {
      return std::min<std::size_t>(i, first_lock - round.calls.begin());
    }
  }
  return replay.sure;
}

std::string judge_loss(const Round& round) {
  const Replay replay(round, /*has_all_trees=*/true);
  const bool may_lose_any = round.may_conflict || round.has_machine_died;
  const std::size_t least =
      std::max(replay.synced, may_lose_any ? 0 : calls_despite_gaps(round, replay));
  std::string wrong;
  for (std::size_t calls = replay.states.size(); calls-- > least;) {
    const std::string other = difference(replay, calls, round.found, /*is_loss=*/true);
    if (!other.empty()) absl::StrAppend(&wrong, "\n  after ", calls, " calls: ", other);
    if (!other.empty()) continue;
    if (round.has_machine_died) return "";
    for (std::size_t last = replay.sure; last < replay.states.size(); ++last) {
      const std::string path =
          file_not_saved(round, replay, replay.states[calls], replay.states[last]);
      if (path.empty()) return "";
      absl::StrAppend(&wrong, "\n  after ", calls, " calls: ", path, " is not in lost+found");
    }
  }
  return "rule 2: no prefix of the calls explains the store" + wrong;
}

}  // namespace

bool Call::is_refused() const {
  if (!result || *result || kind == Kind::close || kind == Kind::fsync || kind == Kind::sync) {
    return false;
  }
  const Errc code = result->error().code;
  // A quota counts sizes, so it allows no space beyond the end of a file.
  if (kind == Kind::fallocate && code == Errc::not_supported) return true;
  return code == Errc::no_space || code == Errc::quota;
}

bool Call::reports_a_loss() const {
  constexpr Errc ordinary[] = {Errc::no_entry,      Errc::exist,   Errc::not_empty, Errc::range,
                               Errc::not_directory, Errc::no_data, Errc::invalid};
  return result && !*result && !is_refused() &&
         !std::ranges::contains(ordinary, result->error().code);
}

std::string Call::text() const {
  constexpr const char* names[] = {"open",     "close",    "fsync",       "link_open", "lock",
                                   "unlock",   "write",    "store",       "ftruncate", "fallocate",
                                   "truncate", "mkdir",    "rmdir",       "symlink",   "mknod",
                                   "unlink",   "link",     "rename",      "chmod",     "chown",
                                   "utimens",  "setxattr", "removexattr", "sync"};
  std::string all = names[static_cast<int>(kind)];
  if (kind <= Kind::fallocate) absl::StrAppend(&all, " #", slot);
  absl::StrAppend(&all, " ", path, " ", other, flags.nameless ? " O_TMPFILE" : "",
                  flags.truncate ? " O_TRUNC" : "", flags.append ? " O_APPEND" : "", " ", offset,
                  "+", length, " ", number);
  if (result && !*result) absl::StrAppend(&all, ": ", result->error().message());
  return all;
}

Task<Status> make_call(Kernel* kernel, Slots* slots, Call call) {
  const std::string& path = call.path;
  switch (call.kind) {
    case Kind::truncate:
      return kernel->truncate(path, call.offset);
    case Kind::mkdir:
      return kernel->mkdir(path, 0755);
    case Kind::rmdir:
      return kernel->rmdir(path);
    case Kind::symlink:
      return kernel->symlink(call.other, path);
    case Kind::mknod:
      return kernel->mknod(path, type_character | 0644, call.number);
    case Kind::unlink:
      return kernel->unlink(path);
    case Kind::link:
      return kernel->link(path, call.other);
    case Kind::rename:
      return kernel->rename(path, call.other, call.number);
    case Kind::chmod:
      return kernel->chmod(path, call.number);
    case Kind::chown:
      return kernel->chown(path, call.number, call.number);
    case Kind::utimens:
      return kernel->utimens(path, WallTime{7}, WallTime{call.number});
    case Kind::setxattr:
      return kernel->setxattr(path, call.other, bytes_of(call), call.offset);
    case Kind::removexattr:
      return kernel->removexattr(path, call.other);
    case Kind::sync:
      return kernel->sync();
    default:
      return call_on_slot(kernel, slots, std::move(call));
  }
}

Task<Result<Tree>> read_tree(fs::Operations* files, std::string path, bool with_contents) {
  Tree tree;
  std::optional<Attributes> top = Attributes{.inode = fs::root_inode};
  const std::vector<std::string> names = absl::StrSplit(path, '/');
  for (const std::string& name : names) {
    CO_TRY(top, co_await find(files, top->inode, name));
    if (!top) co_return tree;
  }
  CO_TRY_STATUS(co_await read_below(files, path, *top, with_contents, &tree));
  co_return tree;
}

std::string judge(const Round& round) {
  const Replay replay(round, /*has_all_trees=*/false);
  std::string missing = difference(replay, replay.states.size() - 1, round.found, false);
  if (!missing.empty() && difference(replay, replay.sure, round.found, false).empty()) missing = "";
  const bool has_had_error = !replay.error.empty() || round.has_new_mount_reported;
  if (!round.may_conflict && !round.has_machine_died && replay.with_gap.empty()) {
    if (!missing.empty()) return "rule 1: " + missing;
    if (has_had_error && !replay.ends_on_nameless) {
      return "rule 1: a loss is reported, though there is none: " + replay.error;
    }
    const std::string other = difference_of_identities(round.before_strike, round.after_redo);
    return other.empty() ? "" : "rule 1: " + other;
  }
  if (missing.empty()) return "";
  rarely<"world: a living machine loses calls">();
  if (!has_had_error && !round.has_machine_died) return "rule 3: without an error, " + missing;
  return judge_loss(round);
}

}  // namespace plumeria::sim::living
