// plumeria cert init|issue|list|revoke
#include <absl/strings/str_cat.h>

#include <algorithm>
#include <cstdio>
#include <memory>

#include "access/identity.h"
#include "access/pool/ceph_access.h"
#include "access/pool/open_pool.h"
#include "access/pool/pool_trust.h"
#include "base/check.h"
#include "cli/admin/revocation.h"
#include "cli/command.h"
#include "cli/output/status_report.h"
#include "os/file/host_file.h"
#include "os/file/host_path.h"
#include "os/net/certificates.h"

namespace plumeria::cli {
namespace {

constexpr Duration revoke_timeout = 60s;

struct CertArguments {
  std::string authority, directory, machine, store, certificate;
  std::string rights = role_name(PeerRole::administrator);
  std::vector<std::string> names;
  int days = 0;
  bool json = false;
};

Exit finish(const Status& done, const std::string& message) {
  if (!done) return complain(done.error());
  std::puts(message.c_str());
  return Exit::ok;
}

// The name of "tls/node7.new/" is node7, so that a renewed certificate gets it again.
std::string machine_name(const CertArguments& arguments) {
  if (!arguments.machine.empty()) return arguments.machine;
  if (!arguments.names.empty()) return arguments.names[0];
  const std::string path = os::normal_path(arguments.directory);
  const std::string last = path.substr(path.rfind('/') + 1);
  const std::string name = last.substr(0, last.find('.'));
  return name.empty() ? "client" : name;
}

PeerRole role_called(const std::string& name) {
  const auto is_it = [&name](PeerRole role) { return name == role_name(role); };
  const auto found = std::ranges::find_if(os::certificate_roles, is_it);
  CHECK(found != os::certificate_roles.end());
  return *found;
}

Result<os::Credentials> credentials_for(const CertArguments& arguments) {
  const std::string machine = machine_name(arguments);
  const PeerRole role = role_called(arguments.rights);
  if (!stores::is_rados_url(arguments.authority)) {
    TRY(const os::Authority authority, os::read_authority(arguments.authority));
    return os::issue_credentials(authority, machine, arguments.names, arguments.days, role);
  }
  TRY(const Target target, resolve(arguments.authority));
  Runtime runtime;
  PoolStore store(runtime, target.text, ceph_options().timeout);
  PoolTrust trust(runtime.world(), store);
  TRY_STATUS(runtime.executor.run_until_done(store.open_disk()));
  TRY_STATUS(runtime.executor.run_until_done(trust.load(PeerRole::administrator)));
  return trust.issue(machine, arguments.names, arguments.days, role);
}

Result<os::CertificateFacts> issue_certificate(const CertArguments& arguments) {
  TRY(const os::Credentials credentials, credentials_for(arguments));
  TRY_STATUS(os::write_credentials(credentials, arguments.directory));
  if (!stores::is_rados_url(arguments.authority)) {
    const std::string exposed = os::exposed_key_warning(arguments.authority + "/ca.key");
    if (!exposed.empty()) complain("warning: " + exposed);
    const Status recorded = os::record_issued(credentials.certificate, arguments.authority);
    if (!recorded) complain("warning: `cert list` will lack it: " + recorded.error().message());
  }
  return os::facts_in(credentials.certificate);
}

Exit run_issue(const CertArguments& arguments) {
  const Result<os::CertificateFacts> made = issue_certificate(arguments);
  if (!made) return complain(made.error());
  if (arguments.json) {
    std::fputs(to_json_text(report_certificate(*made)).c_str(), stdout);
  } else {
    std::printf("made %s for %s: %s, certificate %s\n", arguments.directory.c_str(),
                made->name.c_str(), role_name(made->role), to_string(made->id).c_str());
  }
  return Exit::ok;
}

Result<std::vector<os::CertificateFacts>> certificates_in(const std::string& directory) {
  if (os::length_of(directory + "/node.crt")) {
    TRY(const os::CertificateFacts one, os::read_facts(directory + "/node.crt"));
    return std::vector<os::CertificateFacts>{one};
  }
  if (os::length_of(directory + "/ca.crt")) return os::read_issued(directory);
  return fail(Errc::invalid, directory + " is no directory that `cert init` or `cert issue` made");
}

Exit run_cert_list(const CertArguments& arguments) {
  const auto all = certificates_in(arguments.directory);
  if (!all) return complain(all.error());
  nlohmann::json listed = nlohmann::json::array();
  for (const os::CertificateFacts& one : *all) {
    listed.push_back(report_certificate(one));
    if (arguments.json) continue;
    std::printf("%s  %-14s  expires %s  %s\n", to_string(one.id).c_str(), role_name(one.role),
                listed.back().value("expires", "").c_str(), one.name.c_str());
  }
  if (arguments.json) std::fputs(to_json_text(listed).c_str(), stdout);
  return Exit::ok;
}

Exit run_revoke(const CertArguments& arguments) {
  const auto revoked = revoke_at(arguments.store, arguments.certificate, revoke_timeout);
  if (!revoked) return complain(revoked.error());
  if (arguments.json) {
    std::fputs(to_json_text(*revoked).c_str(), stdout);
  } else if (revoked->contains("user")) {
    std::printf("%s is revoked, with the certificates that it has issued\n",
                arguments.certificate.c_str());
  } else {
    std::printf("certificate %s is revoked; leases ended: %zu\n",
                revoked->value("certificate", "").c_str(),
                revoked->value("ended_leases", nlohmann::json::array()).size());
  }
  return Exit::ok;
}

void add_days(CLI::App& command, int& days, int usually) {
  days = usually;
  command.add_option("--days", days, "how long it is valid")
      ->check(CLI::Range(1, 36500))
      ->type_name("N")
      ->capture_default_str();
}

void add_cert_init(CLI::App& group, Exit& exit) {
  auto arguments = std::make_shared<CertArguments>();
  CLI::App* command = group.add_subcommand("init", "Make an authority");
  command->footer("  plumeria cert init ca\n" + exit_codes());
  command->add_option("DIRECTORY", arguments->authority, "the directory to create")
      ->required()
      ->type_name("");
  add_days(*command, arguments->days, 3650);
  command->callback([arguments, &exit] {
    exit =
        finish(os::make_authority(arguments->authority, arguments->days),
               absl::StrCat("made ", arguments->authority, "; whoever has ca.key lets people in"));
  });
}

void add_cert_issue(CLI::App& group, Exit& exit) {
  auto arguments = std::make_shared<CertArguments>();
  CLI::App* command = group.add_subcommand("issue", "Make the certificate of one machine");
  command->footer(
      "read-only may mount and read. read-write may also change files and create snapshots.\n"
      "administrator may also delete snapshots, evict, revoke, and be a server.\n"
      "  plumeria cert issue ca disk1.tls disk1 192.0.2.1\n"
      "  plumeria cert issue ca backup.tls --rights read-only\n" +
      exit_codes());
  command
      ->add_option("AUTHORITY", arguments->authority,
                   "the directory that init made, or rados://POOL/NAME")
      ->required()
      ->type_name("");
  command->add_option("DIRECTORY", arguments->directory, "the directory to create for that machine")
      ->required()
      ->check(not_empty())
      ->type_name("");
  command->add_option("NAMES", arguments->names, "host names and addresses that clients use for it")
      ->type_name("");
  std::vector<std::string> rights;
  for (const PeerRole role : os::certificate_roles) rights.emplace_back(role_name(role));
  command->add_option("--rights", arguments->rights, "what the machine may do")
      ->check(CLI::IsMember(rights))
      ->type_name("")
      ->capture_default_str();
  command
      ->add_option("--name", arguments->machine,
                   "of the machine, for the log; each needs its own (default: the first of NAMES, "
                   "or DIRECTORY up to its first dot)")
      ->check(not_empty())
      ->type_name("NAME");
  add_days(*command, arguments->days, 825);
  command->add_flag("--json", arguments->json, "as JSON, for programs");
  add_ceph_options(*command);
  command->callback([arguments, &exit] { exit = run_issue(*arguments); });
}

void add_cert_list(CLI::App& group, Exit& exit) {
  auto arguments = std::make_shared<CertArguments>();
  CLI::App* command =
      group.add_subcommand("list", "Show the certificates that an authority has issued");
  command->footer("  plumeria cert list ca\n" + exit_codes());
  command->add_option("DIRECTORY", arguments->directory, "that of an authority, or of one machine")
      ->required()
      ->check(not_empty())
      ->type_name("");
  command->add_flag("--json", arguments->json, "as JSON, for programs");
  command->callback([arguments, &exit] { exit = run_cert_list(*arguments); });
}

void add_cert_revoke(CLI::App& group, Exit& exit) {
  auto arguments = std::make_shared<CertArguments>();
  CLI::App* command =
      group.add_subcommand("revoke", "Shut one machine out of a store, at once and for good");
  command->footer(
      "Its connections and leases end, and its unsynced changes are lost. This needs an\n"
      "administrator's certificate, or the store's directory on the server's machine.\n"
      "  plumeria cert revoke /srv/store node7.tls\n" +
      exit_codes());
  command
      ->add_option("STORE", arguments->store,
                   "a store, the mount point of one, or HOST[:PORT] of `plumeria serve`")
      ->required()
      ->check(not_empty())
      ->type_name("");
  command
      ->add_option("CERTIFICATE", arguments->certificate,
                   "the machine's directory, its node.crt, or the ID that `cert list` shows; on a "
                   "pool, a Ceph user such as client.node7")
      ->required()
      ->check(not_empty())
      ->type_name("");
  command->add_flag("--json", arguments->json, "as JSON, for programs");
  add_ceph_options(*command);
  command->callback([arguments, &exit] { exit = run_revoke(*arguments); });
}

}  // namespace

void add_cert(CLI::App& app, Exit& exit) {
  CLI::App* group = app.add_subcommand("cert", "Make, list and revoke certificates, for --tls");
  group->require_subcommand(1);
  group->footer(
      "Machines with certificates of one authority may use each other's stores; nobody else may.\n"
      "  plumeria cert init ca                             # once; keep ca/ca.key to yourself\n"
      "  plumeria cert issue ca disk1.tls disk1 192.0.2.1  # for a server, with its addresses\n"
      "  plumeria cert issue ca node7.tls --rights read-write  # for a machine that mounts\n"
      "Copy each directory to its machine, as /etc/plumeria/tls for instance, and name it with "
      "--tls.\n" +
      exit_codes());
  add_cert_init(*group, exit);
  add_cert_issue(*group, exit);
  add_cert_list(*group, exit);
  add_cert_revoke(*group, exit);
}

}  // namespace plumeria::cli
