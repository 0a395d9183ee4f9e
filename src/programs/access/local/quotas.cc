#include "programs/access/local/quotas.h"

#include <absl/strings/str_cat.h>

#include "node/fuse/mounting/mount_table.h"
#include "node/snapdir/snapshot_tree.h"
#include "programs/access/asker.h"
#include "programs/access/local/mounts.h"
#include "programs/access/local/sockets.h"

namespace plumeria::access {
namespace {

Result<fuse::MountedFile> find_present_file(int file, const std::string& name) {
  TRY(fuse::MountedFile found, fuse::mounted_file(file, name));
  if (!snapdir::is_in_snapshots(fs::InodeNumber{found.inode})) return found;
  return fail(Errc::invalid, name + " is part of a snapshot, to which no quota applies");
}

Result<fuse::MountedFile> find_changeable_directory(int directory, const std::string& name) {
  TRY(fuse::MountedFile found, find_present_file(directory, name));
  if (!found.is_directory) return fail(Errc::not_directory, name);
  if (found.is_read_only) return fail(Errc::read_only, name);
  return found;
}

template <class Question>
admin::AnswerTo<Question> ask_about(const fuse::MountedFile& file, const std::string& name,
                                    Question question, Duration timeout,
                                    std::function<void()> meanwhile = {}) {
  const std::string address = admin_address(file.mount.connection);
  if (!may_ask(address)) {
    const std::string hint = other_owner_hint(file.mount);
    if (!hint.empty()) return fail_because(Errc::not_permitted, name + ": not permitted" + hint);
    return fail(Errc::unavailable,
                absl::StrCat(name, ": its daemon has no socket in ", os::socket_directory(),
                             "; run the command where the daemon runs"));
  }
  Asker asker;
  asker.while_waiting(250ms, std::move(meanwhile));
  auto answer = asker.ask(address, question, timeout);
  if (answer) return answer;
  const Errc code = answer.error().code;
  std::string why = answer.error().message();
  if (code == Errc::unavailable) why = "its daemon has ended, or does not answer; try again";
  return fail_because(code, absl::StrCat(name, ": ", why));
}

// A take-over ends the daemon's walk, and the successor resumes it when it is asked again. A mount
// that has ended fails mounted_file(), which waits while a take-over is under way.
template <class Question>
admin::AnswerTo<Question> ask_until_walked(int directory, const fuse::MountedFile& file,
                                           const std::string& name, Question question,
                                           Duration timeout, const WalkProgress& progress,
                                           bool& is_repeated) {
  constexpr int repeats_max = 300;
  constexpr Duration pause = 100ms;
  std::function<void()> follow;
  if (progress) {
    if (!progress(0)) return fail(Errc::interrupted, name);
    follow = [&] {
      const auto walk = ask_about(file, name, admin::AskWalk{file.inode}, 1s);
      if (progress(walk ? walk->visited : 0)) return;
      (void)ask_about(file, name, admin::AskStopWalk{file.inode}, 1s);
    };
  }
  for (int repeats = 0;; ++repeats) {
    auto answer = ask_about(file, name, question, timeout, follow);
    const bool has_daemon_ended =
        !answer && (answer.error().code == Errc::shut_down ||
                    (answer.error().code == Errc::unavailable && timeout == quota_timeout));
    if (!has_daemon_ended || repeats == repeats_max || !fuse::mounted_file(directory, name) ||
        (repeats == 0 && !may_ask(admin_address(file.mount.connection)))) {
      return answer;
    }
    is_repeated = true;
    Runtime runtime;
    runtime.run(sleep_for(runtime.world(), pause));
  }
}

}  // namespace

Result<stats::Quota> set_quota(int directory, const std::string& name, admin::QuotaLimits limits,
                               Duration timeout, const WalkProgress& progress) {
  TRY(const fuse::MountedFile found, find_changeable_directory(directory, name));
  const admin::AskSetQuota question{found.inode, limits};
  bool is_repeated = false;
  return ask_until_walked(directory, found, name, question, timeout, progress, is_repeated);
}

Status remove_quota(int directory, const std::string& name, const WalkProgress& progress) {
  TRY(const fuse::MountedFile found, find_changeable_directory(directory, name));
  const admin::AskRemoveQuota question{found.inode};
  bool is_repeated = false;
  const auto answer =
      ask_until_walked(directory, found, name, question, quota_timeout, progress, is_repeated);
  // The former daemon may have finished without answering.
  if (answer || (is_repeated && answer.error().code == Errc::no_data)) return {};
  return fail(answer.error());
}

Result<stats::Quota> quota_of(int file, const std::string& name, Duration timeout) {
  TRY(const fuse::MountedFile found, find_present_file(file, name));
  if (may_ask(admin_address(found.mount.connection))) {
    return ask_about(found, name, admin::AskQuota{found.inode}, timeout);
  }
  TRY(const std::string text, fuse::quota_through_mount(file, name));
  if (const auto quota = json::decode<stats::Quota>(text)) return *quota;
  return fail_because(Errc::no_data, absl::StrCat(name, ": ", admin::AskQuota::none));
}

Result<std::vector<stats::Quota>> list_quotas(int file, const std::string& name) {
  TRY(const fuse::MountedFile found, fuse::mounted_file(file, name));
  TRY(const auto answer, ask_about(found, name, admin::AskQuotas(), quota_timeout));
  return answer.quotas;
}

}  // namespace plumeria::access
