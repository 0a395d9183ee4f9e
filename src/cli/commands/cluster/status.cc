// plumeria status TARGET
#include <absl/strings/str_cat.h>

#include <cstdio>
#include <memory>

#include "access/pool/ceph_access.h"
#include "access/pool/pool_status.h"
#include "access/runtime.h"
#include "admin/server.h"
#include "admin/stats_json.h"
#include "cli/command.h"
#include "cli/output/pool_report.h"
#include "cli/output/status_report.h"
#include "cli/store.h"
#include "fuse/connection/mount_table.h"
#include "observe/mount/outage_watch.h"
#include "os/file/host_path.h"

namespace plumeria::cli {
namespace {

struct StatusArguments {
  std::string target;
  bool json = false;
};

constexpr Duration status_timeout = 5s;
constexpr Duration lookup_timeout = 1s;
constexpr Duration warnings_timeout = 500ms;

// Reads the status of an unused store from the store itself.
Result<nlohmann::json> look_at_store(const std::string& path) {
  Runtime runtime;
  TRY(const OpenStore store, open_store(runtime, path, /*read_only=*/true));
  TRY(const disk::Usage usage, runtime.executor.run_until_done(store.disk->usage()));
  return nlohmann::json{{"what", absl::StrCat("store ", path, ", not in use")},
                        {"space", report(disk::space_of(usage))},
                        {"store", report(*store.disk, store.superblock)}};
}

Result<nlohmann::json> status_of_pool(const std::string& url) {
  TRY(PoolStatus found, look_at_pool(url));
  nlohmann::json status{{"what", absl::StrCat("store ", url)},
                        {"store", std::move(found.store)},
                        {"coordinator", nullptr},
                        {"leases", leases_report(found.view)}};
  if (found.space) status["space"] = report(*found.space);
  if (found.has_coordinator) status["coordinator"] = coordinator_report(found.view);
  if (found.server) status["server"] = *std::move(found.server);
  if (found.outage) status["outage"] = codec::encode(*found.outage);
  if (!found.warnings.empty()) status["warnings"] = found.warnings;
  return status;
}

// A healthy mount of a pool does not know which others miss Ceph, so it asks the coordinator.
void add_warnings(const std::string& address, nlohmann::json& status) {
  if (!status.contains("coordinator") || status.contains("outage")) return;
  const auto view = ask(address, question_about_outages(), warnings_timeout);
  if (!view) return;
  const auto warnings = stats::outage_warnings(codec::decode<stats::ClusterView>(*view));
  if (!warnings.empty()) status["warnings"] = warnings;
}

// The daemon's socket is only for the user who has mounted it. Other users ask through the mount.
Result<nlohmann::json> status_of_mount(const fuse::MountEntry& mount) {
  const std::string address = admin_address_of_connection(mount.connection);
  if (may_ask(address)) {
    auto answer = ask(address, "status", status_timeout);
    if (answer) add_warnings(address, *answer);
    if (answer || answer.error().code != Errc::unavailable) return answer;
  } else if (const auto text = fuse::status_through_mount(mount.directory, status_timeout)) {
    nlohmann::json answer = nlohmann::json::parse(*text, nullptr, /*allow_exceptions=*/false);
    if (answer.is_object()) return answer;
  }
  return fail(no_answer_of_mount(mount.directory));
}

Result<nlohmann::json> status_of_store(const std::string& path) {
  const std::string address = admin_address(path);
  if (!may_ask(address)) return look_at_store(path);
  auto answer = ask(address, "status", status_timeout);
  if (answer || answer.error().code != Errc::unavailable) return answer;
  if (!may_ask(address)) return look_at_store(path);  // It was just ending.
  return fail(Errc::unavailable, path + ": the daemon that holds this store does not answer");
}

Result<nlohmann::json> status_of_server(const Target& server) {
  auto answer = ask(server.text, "status", status_timeout);
  if (!answer) return fail(with_hint(answer.error(), server));
  return answer;
}

// In a working directory on a mount such a text is not looked up as a file, because that would wait
// while the mount's store is away.
bool is_plainly_an_address(const std::string& text) {
  const bool has_port = text.find(':') != text.npos && text.find('/') == text.npos;
  return (has_port || text.starts_with("unix:")) && os::check_address(text) &&
         !fuse::mount_point_above(os::normal_path(text)).empty();
}

Result<nlohmann::json> find_out(const std::string& text) {
  if (stores::is_rados_url(text)) {
    TRY(const Target pool, resolve_store(text));
    return status_of_pool(pool.text);
  }
  if (is_plainly_an_address(text)) return status_of_server({Target::Kind::server, text});
  const auto mount = fuse::mount_leading_to(text, lookup_timeout);
  if (mount && *mount) return status_of_mount(**mount);
  if (!mount && text.find('/') != text.npos) return fail(mount.error());  // A word may be a host.
  TRY(const Target target, resolve(text));
  return target.kind == Target::Kind::server ? status_of_server(target)
                                             : status_of_store(target.text);
}

Exit run_status(const StatusArguments& arguments) {
  const auto found = find_out(arguments.target);
  if (!found) return complain(found.error());
  const std::string text = arguments.json ? to_json_text(*found) : to_text(*found);
  std::fputs(text.c_str(), stdout);
  return Exit::ok;
}

}  // namespace

void add_status(CLI::App& app, Exit& exit) {
  auto arguments = std::make_shared<StatusArguments>();
  CLI::App* command = app.add_subcommand(
      "status", "Show leases, locks, log and cache of a mount, a server or a store");
  command->footer(
      absl::StrCat("A mount and a store that is in use are answered by the daemon of this "
                   "machine; a store\n"
                   "that is not in use is described from what it says itself. plumeria-status(1) "
                   "explains every\n"
                   "member.\n"
                   "  plumeria status /mnt\n"
                   "  plumeria status 192.0.2.1:7411 --json\n",
                   exit_codes()));
  command
      ->add_option("TARGET", arguments->target,
                   "any path in a mount, a store, HOST:PORT, or rados://POOL/NAME")
      ->required()
      ->check(not_empty())
      ->type_name("");
  command->add_flag("--json", arguments->json, "as JSON, for programs");
  add_ceph_options(*command);
  command->callback([arguments, &exit] { exit = run_status(*arguments); });
}

}  // namespace plumeria::cli
