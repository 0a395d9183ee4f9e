#include "programs/access/pool/candidate_starter.h"

#include <absl/strings/str_cat.h>

#include "programs/access/pool/ceph_access.h"
#include "runtime/base/log/log.h"
#include "runtime/os/file/host_file.h"

namespace plumeria::access {

std::vector<std::string> CandidateStarter::arguments_for(const serve::Vacancy& vacancy) const {
  std::vector<std::string> arguments = {"lockd", url_, "--provisional", "--log=" + options_.log};
  if (!options_.listen.empty()) arguments.push_back("--listen=" + options_.listen);
  if (vacancy.stalled_version) {
    arguments.push_back(absl::StrCat("--stalled-version=", *vacancy.stalled_version));
  }
  if (vacancy.challenged_term) {
    arguments.push_back(absl::StrCat("--challenged-term=", *vacancy.challenged_term));
  }
  arguments.emplace_back("--inherit-access");
  for (std::string& argument : ceph_arguments(ceph_)) arguments.push_back(std::move(argument));
  return arguments;
}

CandidateStarter::CandidateStarter(os::RealExecutor& executor, std::string url, JoinOptions options,
                                   stores::CephOptions ceph)
    : executor_(executor),
      url_(std::move(url)),
      options_(std::move(options)),
      ceph_(std::move(ceph)) {}

void CandidateStarter::start(const serve::Vacancy& vacancy, const disk::ObjectStore& store) {
  if (options_.as == JoinOptions::As::watchdog) return;
  const bool is_same = vacancy.stalled_version == latest_vacancy_.stalled_version &&
                       vacancy.challenged_term == latest_vacancy_.challenged_term;
  if (is_same && !candidates_.empty()) {
    const os::DetachedProcess& latest = *candidates_.back();
    if (!latest.has_ended() && !latest.is_stopped()) return;
  }
  std::erase_if(candidates_, [](const auto& candidate) { return candidate->has_ended(); });
  // No coordinator answers, so the candidates that were started earlier are stuck. Kill them,
  // because they would slow the next one down. The latest one is spared, because it may be about to
  // win.
  for (std::size_t i = 0; !vacancy.challenged_term && i + 1 < candidates_.size(); ++i) {
    candidates_[i]->kill();
  }
  const auto ended = [this](int exit_code) {
    if (exit_code == 0) return;
    log_warning(absl::StrCat("a provisional coordinator of ", url_, " has ended with status ",
                             exit_code, "; its log is ", options_.log));
  };
  auto candidate = stores::hand_down_access(store).and_then([&](os::FileDescriptor access) {
    return os::DetachedProcess::start(executor_, arguments_for(vacancy), std::move(access), ended);
  });
  if (!candidate) {
    return log_error(absl::StrCat(url_, " has no coordinator: ", candidate.error().message()));
  }
  const char* const why =
      vacancy.challenged_term ? " may need another coordinator" : " has no coordinator";
  log_info(absl::StrCat(url_, why, "; process ", (*candidate)->pid(), " stands for election"));
  candidates_.push_back(*std::move(candidate));
  latest_vacancy_ = vacancy;
}

std::vector<pid_t> CandidateStarter::running() const {
  std::vector<pid_t> pids;
  for (const auto& candidate : candidates_) {
    if (!candidate->has_ended()) pids.push_back(candidate->pid());
  }
  return pids;
}

}  // namespace plumeria::access
