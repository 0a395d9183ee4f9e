#include "node/fuse/losses/lock_sharers.h"

#include <absl/strings/str_cat.h>
#include <dirent.h>
#include <fcntl.h>
#include <sys/stat.h>
#include <unistd.h>

#include <algorithm>
#include <cerrno>
#include <cstdlib>
#include <set>
#include <string>

#include "node/fuse/connection/thread_state.h"

namespace plumeria::fuse {
namespace {

constexpr std::size_t ancestors_max = 8;
// How long a "no" is cached. A process that shares no lost lock begins to do so only if it is sent
// a descriptor. One that takes long to look at gets a multiple of that time in addition.
constexpr Duration answer_lifetime = 1s;
constexpr int lifetime_per_look = 4;

// In `flock FILE timeout 1h JOB`, the job has another process group than the holder.
std::vector<std::uint32_t> ancestors_in_session(std::uint32_t process) {
  constexpr std::string_view field = "\nPPid:\t";
  const pid_t session = ::getsid(static_cast<pid_t>(process));
  std::vector<std::uint32_t> ancestors;
  while (ancestors.size() < ancestors_max) {
    const std::string status = read_proc(process, "status");
    const std::size_t at = status.find(field);
    if (at == std::string::npos) break;
    process = static_cast<std::uint32_t>(std::strtoul(&status[at + field.size()], nullptr, 10));
    if (process == 0 || ::getsid(static_cast<pid_t>(process)) != session) break;
    ancestors.push_back(process);
  }
  return ancestors;
}

// The files of a FUSE connection of which the process has descriptors. `fdinfo` has no device. With
// AT_STATX_DONT_SYNC the kernel answers from its cache, and asks no daemon. Returns nothing if
// the daemon may not see them.
std::optional<std::set<fs::InodeNumber>> open_files(std::uint32_t process,
                                                    std::uint32_t connection) {
  std::set<fs::InodeNumber> files;
  DIR* const descriptors = ::opendir(absl::StrCat("/proc/", process, "/fd").c_str());
  if (descriptors == nullptr) return std::nullopt;
  bool is_hidden = false;
  while (const dirent* const entry = is_hidden ? nullptr : ::readdir(descriptors)) {
    struct statx file{};
    if (::statx(::dirfd(descriptors), entry->d_name, AT_STATX_DONT_SYNC, STATX_INO, &file) != 0) {
      char target{};  // The file itself may have refused, as another user's FUSE mount does.
      is_hidden =
          ::readlinkat(::dirfd(descriptors), entry->d_name, &target, 1) < 0 && errno == EACCES;
    } else if ((file.stx_dev_major << 20 | file.stx_dev_minor) == connection) {
      files.insert(fs::InodeNumber{file.stx_ino});
    }
  }
  ::closedir(descriptors);
  return is_hidden ? std::nullopt : std::optional(std::move(files));
}

}  // namespace

// A "yes" is used only once, because it ends when the process closes its descriptor.
std::optional<bool> LockSharers::shares(const fs::Author& author) {
  if (author.process == 0 || author.process == static_cast<std::uint32_t>(::getpid())) return false;
  const auto known = answers_.find(author.process);
  if (known != answers_.end()) {
    const Answer answer = known->second;
    if (answer.valid_until == TimePoint::max()) return std::nullopt;
    if (answer.shares) answers_.erase(known);
    if (answer.losses == holders_.losses()) return answer.shares;
  }
  answers_[author.process] = {};
  tasks_.spawn(look_at(author));
  return std::nullopt;
}

Task<void> LockSharers::look_at(fs::Author author) {
  struct Seen {
    std::vector<std::uint32_t> ancestors;
    std::optional<std::set<fs::InodeNumber>> files;
  };
  const auto seen = std::make_shared<Seen>();
  const TimePoint began = connection_.now();
  const auto call = connection_.threads().start(
      [seen, process = author.process, device = connection_.device().connection()] {
        *seen = {ancestors_in_session(process), open_files(process, device)};
        return 0;
      });
  (void)co_await ThreadPool::finish(call);
  const auto is_loser = [this](std::uint32_t one) { return holders_.has_lost({.process = one}); };
  // /proc does not tell handles apart. Who has locked the file anew has opened it by itself.
  const auto is_shared = [this, author](fs::InodeNumber file) {
    return holders_.lost_files().contains(file) && !holders_.holds(author, file);
  };
  const bool shares = std::ranges::any_of(seen->ancestors, is_loser) ||
                      (seen->files ? std::ranges::any_of(*seen->files, is_shared)
                                   : holders_.may_inherit(author.uid));
  const TimePoint now = connection_.now();
  answers_[author.process] = {shares, holders_.losses(),
                              now + answer_lifetime + lifetime_per_look * (now - began)};
  expiry_.set(now + answer_lifetime);
  answered_.notify_all();
}

void LockSharers::forget_old_answers() {
  const TimePoint now = connection_.now();
  absl::erase_if(answers_, [now](const auto& one) { return one.second.valid_until <= now; });
  if (!answers_.empty()) expiry_.set(now + answer_lifetime / 4);
}

}  // namespace plumeria::fuse
