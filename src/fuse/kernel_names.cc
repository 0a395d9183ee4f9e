#include "fuse/kernel_names.h"

#include <absl/strings/str_cat.h>
#include <errno.h>
#include <stdio.h>
#include <sys/utsname.h>

#include <algorithm>

#include "base/fault.h"
#include "base/log.h"
#include "base/number.h"
#include "fuse/wire.h"

namespace plumeria::fuse {

namespace {

constexpr std::size_t expiring_threads_kept = 16;
constexpr Duration expiry_patience = 250ms;
constexpr Duration unseen_patience = 10ms;  // with one who may be in the way himself

}  // namespace

// Commit c9ba789dad15 of Linux 6.19 broke that, and was taken back in the days of 7.1. Kernels that
// have epochs before 6.16 have been given newer code, and perhaps that commit.
bool expires_absent_names(std::string_view release) {
  std::pair<int, int> version;
  if (::sscanf(std::string(release).c_str(), "%d.%d", &version.first, &version.second) != 2) {
    return false;
  }
  return (version >= std::pair(6, 16) && version < std::pair(6, 19)) || version >= std::pair(7, 3);
}

KernelNames::KernelNames(os::RealExecutor& executor, const Device& device,
                         const UntakenListings& listings, NameCache policy)
    : executor_(executor),
      device_(device),
      listings_(listings),
      cached_(policy),
      notifier_(executor, device, expiring_threads_kept) {}

void KernelNames::begin(std::uint32_t minor, bool is_alone) {
  utsname kernel{};
  if (minor < minor_with_epoch) {
    cached_.never_cache();
    log_info("this kernel cannot drop all names at once (Linux 6.16 can): names are not cached");
  } else if (!is_alone && ::uname(&kernel) == 0 && expires_absent_names(kernel.release)) {
    cached_.keep_lists();
  }
}

bool KernelNames::grant(fs::InodeNumber directory, std::size_t names) {
  return !are_expiring(directory) && cached_.grant(executor_.now(), directory, names);
}

void KernelNames::cached_name_sent(fs::InodeNumber directory, fs::InodeNumber inode,
                                   std::uint32_t thread) {
  const TimePoint now = executor_.now();
  untaken_of_.sent(now, thread, inode);
  if (cached_.keeps_lists()) untaken_in_.sent(now, thread, directory);
}

void KernelNames::uncached_name_sent(fs::InodeNumber directory, std::string_view name,
                                     fs::InodeNumber inode) {
  if (!untaken_of_.any(executor_.now(), inode)) return;
  cached_.add(directory, name);
  may_move(inode, directory);
}

void KernelNames::may_move(fs::InodeNumber inode, fs::InodeNumber to) {
  untaken_in_.count_for(to, untaken_of_, inode);
}

void KernelNames::moved(fs::InodeNumber from, fs::InodeNumber to, std::string_view new_name) {
  cached_.moved(from, to, new_name);
  if (from != to) untaken_in_.count_for(to, untaken_in_, from);
  if (!are_expiring(from)) return;
  // It has got away, and may lead to a file that had lost its name.
  cached_.add(to, new_name);
  take_back(to);
  device_.notify(forget_attributes(raw(to)));
}

void KernelNames::heard_from(std::uint32_t thread) {
  untaken_of_.heard_from(thread);
  untaken_in_.heard_from(thread);
}

void KernelNames::forgotten(fs::InodeNumber inode) {
  cached_.forgotten(inode);
  named_twice_.erase(inode);
}

void KernelNames::lock_goes(fs::InodeNumber directory, bool is_occupied) {
  if (!cached_.lock_goes(executor_.now(), directory)) return;
  // Who has not taken his listing has the directory locked, and its names are yet to come.
  if (is_occupied || std::ranges::count(listings_.directories(), directory) > 0)
    return raise_epoch();
  take_back(directory);
}

void KernelNames::take_back(fs::InodeNumber directory) {
  if (is_stopped_) return;
  std::optional<std::string> names = cached_.take(directory);
  if (!names) return raise_epoch();
  const auto expiry = std::make_shared<Expiry>(executor_);
  expiry->names = std::move(*names);
  expiring_.emplace(directory, expiry);
  tasks_.spawn(expire(directory, expiry));
}

// Who checks a name holds no lock of the kernel's, and could take his reply after our message. And
// behind a thread of ours that waits for one slow LOOKUP all others in the directory would wait.
Task<void> KernelNames::expire(fs::InodeNumber directory, std::shared_ptr<Expiry> expiry) {
  for (std::uint32_t times = 0;
       any_lookup_(directory) || untaken_in_.any(executor_.now(), directory); ++times) {
    const Duration pause = Duration(100us) * (1 + std::min(times / 8, 50u));
    co_await sleep_until(executor_, executor_.now() + pause);
    if (!expiry->is_wanted) co_return;
  }
  notifier_.start([=, this] { tell_kernel(directory, *expiry); },
                  [=, this] {
                    if (expiry->is_wanted) expired(directory, expiry);
                  });
}

void KernelNames::tell_kernel(fs::InodeNumber directory, Expiry& expiry) const {
  for (std::size_t at = 0; at < expiry.names.size() && expiry.is_wanted;) {
    const std::string_view name(&expiry.names[at]);
    at += name.size() + 1;
    const int error = device_.notify(expire_entry(raw(directory), name));
    if (error != 0 && error != ENOENT && error != ENOTDIR) expiry.has_failed = true;
  }
}

void KernelNames::expired(fs::InodeNumber directory, const std::shared_ptr<Expiry>& expiry) {
  if (expiry->has_failed) return raise_epoch();
  const auto [first, end] = expiring_.equal_range(directory);
  expiring_.erase(std::find_if(first, end, [&](const auto& one) { return one.second == expiry; }));
  if (expiring_.empty()) named_twice_.clear();
  expiry->watch->changed.notify_all();
}

Task<void> KernelNames::wait(fs::InodeNumber directory, std::uint32_t thread) {
  const TimePoint began = executor_.now();
  std::optional<Walk> walk;
  while (are_expiring(directory)) {
    if (!walk) walk = walk_of(thread);
    if (walk == Walk::over) co_return;  // He may have locked the directory since.
    co_await Watch::wait(&executor_, expiring_.find(directory)->second->watch);
    const Duration patience = walk == Walk::unseen ? unseen_patience : expiry_patience;
    if (are_expiring(directory) && executor_.now() > began + patience) raise_epoch();
  }
}

void KernelNames::raise_epoch() {
  if (!cached_.any() && expiring_.empty()) return;
  if (const std::string inside = mounts_inside_.news(); !inside.empty()) {
    log_warning(absl::StrCat("the kernel has to forget all names, and will detach what is ",
                             "mounted at ", inside, "; `--name-cache never` prevents that"));
  }
  ++epochs_;
  device_.notify(new_epoch());
  cached_.epoch_raised(listings_.directories());
  end_expiries();
}

void KernelNames::stop() {
  is_stopped_ = true;
  end_expiries();
}

void KernelNames::end_expiries() {
  for (const auto& [directory, expiry] : std::exchange(expiring_, {})) {
    expiry->is_wanted = false;
    expiry->watch->changed.notify_all();
  }
}

}  // namespace plumeria::fuse
