#include "access/pool/ceph_access.h"

#include <absl/strings/str_cat.h>

#include <array>
#include <cstdlib>

#include "cli/command.h"
#include "os/file/host_path.h"
#include "os/process/this_process.h"

namespace plumeria::cli {
namespace {

stores::CephOptions& process_ceph_options() {
  static stores::CephOptions options;
  return options;
}

std::string anchored(const std::string& path) {
  return path.empty() ? path : os::absolute_path(path);
}

std::string without_client_prefix(const std::string& user) {
  constexpr std::string_view prefix = "client.";
  return user.starts_with(prefix) ? user.substr(prefix.size()) : user;
}

struct CephSetting {
  const char* name;  // in --ceph-NAME and in -o ceph_NAME=
  std::string stores::CephOptions::*member;
  std::string (*normalize)(const std::string&);
  const char* type;
  const char* help;

  std::string flag() const { return absl::StrCat("--ceph-", name); }
  std::string& value() const { return process_ceph_options().*member; }
};

constexpr std::array<CephSetting, 3> ceph_settings = {{
    {"conf", &stores::CephOptions::config, anchored, "FILE",
     "for rados://: Ceph's configuration (default: CEPH_CONF, or /etc/ceph/ceph.conf)"},
    {"user", &stores::CephOptions::user, without_client_prefix, "NAME",
     "for rados://: the Ceph user (default: as in CEPH_ARGS, or admin)"},
    {"keyring", &stores::CephOptions::keyring, anchored, "FILE",
     "for rados://: the file with that user's key (default: as Ceph's configuration says)"},
}};

constexpr std::array<const char*, 3> ceph_variables = {"CEPH_CONF", "CEPH_KEYRING", "CEPH_ARGS"};

}  // namespace

void add_ceph_options(CLI::App& command) {
  for (const CephSetting& setting : ceph_settings) {
    const auto set = [&setting](const std::string& text) {
      setting.value() = setting.normalize(text);
    };
    command.add_option_function<std::string>(setting.flag(), set, setting.help)
        ->check(not_empty())
        ->type_name(setting.type);
  }
  if (command.get_option_no_throw("--timeout") != nullptr) return;
  const auto set_timeout = [](const double& seconds) {
    process_ceph_options().timeout = duration_of(seconds);
  };
  command
      .add_option_function<double>("--timeout", set_timeout,
                                   "for rados://: how long to wait for the Ceph cluster")
      ->transform(seconds_between(0.1, 86400))
      ->type_name("DURATION")
      ->default_str("30");
}

bool apply_ceph_mount_option(std::string_view option) {
  for (const CephSetting& setting : ceph_settings) {
    const std::string prefix = absl::StrCat("ceph_", setting.name, "=");
    if (!option.starts_with(prefix)) continue;
    setting.value() = setting.normalize(std::string(option.substr(prefix.size())));
    return true;
  }
  return false;
}

void inherit_ceph_access() { process_ceph_options().inherited = os::read_line(); }

const stores::CephOptions& ceph_options() { return process_ceph_options(); }

std::vector<std::string> ceph_arguments() {
  std::vector<std::string> arguments;
  for (const CephSetting& setting : ceph_settings) {
    if (!setting.value().empty()) arguments.push_back(setting.flag() + "=" + setting.value());
  }
  return arguments;
}

nlohmann::json describe_ceph_access() {
  nlohmann::json answer;
  for (const CephSetting& setting : ceph_settings) answer[setting.name] = setting.value();
  for (const char* name : ceph_variables) {
    if (const char* const value = std::getenv(name)) answer[name] = value;
  }
  return answer;
}

void adopt_ceph_access(const nlohmann::json& answer) {
  if (!ceph_arguments().empty()) return;
  for (const CephSetting& setting : ceph_settings) setting.value() = answer.value(setting.name, "");
  for (const char* name : ceph_variables) {
    if (answer.contains(name)) {
      os::pass_on_variable(name, answer.value(name, ""));
    } else {
      os::withhold_variable(name);
    }
  }
}

}  // namespace plumeria::cli
