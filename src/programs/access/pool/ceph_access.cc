#include "programs/access/pool/ceph_access.h"

#include <cstdlib>

#include "runtime/os/file/host_path.h"
#include "runtime/os/process/this_process.h"

namespace plumeria::access {

bool set_ceph_option(std::string_view name, const std::string& value,
                     stores::CephOptions& options) {
  constexpr std::string_view prefix = "client.";
  if (name == "user") {
    options.user = value.starts_with(prefix) ? value.substr(prefix.size()) : value;
    return true;
  }
  if (name != "conf" && name != "keyring") return false;
  std::string& path = name == "conf" ? options.config : options.keyring;
  path = value.empty() ? value : os::absolute_path(value);
  return true;
}

std::vector<std::string> ceph_arguments(const stores::CephOptions& options) {
  std::vector<std::string> arguments;
  if (!options.config.empty()) arguments.push_back("--ceph-conf=" + options.config);
  if (!options.user.empty()) arguments.push_back("--ceph-user=" + options.user);
  if (!options.keyring.empty()) arguments.push_back("--ceph-keyring=" + options.keyring);
  return arguments;
}

admin::AskCeph::Answer describe_ceph_access(const stores::CephOptions& options) {
  admin::AskCeph::Answer answer{options.config, options.user, options.keyring};
  for (std::size_t i = 0; i < answer.environment.size(); ++i) {
    const char* const value = std::getenv(admin::AskCeph::variables[i]);
    if (value != nullptr) answer.environment[i] = value;
  }
  return answer;
}

void adopt_ceph_access(const admin::AskCeph::Answer& answer, stores::CephOptions& options) {
  if (ceph_arguments(options).empty()) inherit_ceph_access(answer, false, options);
}

void inherit_ceph_access(const admin::AskCeph::Answer& answer, bool keeps_variables,
                         stores::CephOptions& options) {
  if (options.config.empty()) options.config = answer.config;
  if (options.user.empty()) options.user = answer.user;
  // Another user has another keyring.
  if (options.keyring.empty() && options.user == answer.user) options.keyring = answer.keyring;
  for (std::size_t i = 0; i < answer.environment.size(); ++i) {
    if (keeps_variables && std::getenv(admin::AskCeph::variables[i]) != nullptr) continue;
    if (answer.environment[i]) {
      os::pass_on_variable(admin::AskCeph::variables[i], *answer.environment[i]);
    } else {
      os::withhold_variable(admin::AskCeph::variables[i]);
    }
  }
}

}  // namespace plumeria::access
