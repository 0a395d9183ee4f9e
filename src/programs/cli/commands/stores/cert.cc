// plumeria cert init|issue|renew|list|revoke
#include <absl/strings/str_cat.h>
#include <absl/strings/str_format.h>

#include <algorithm>

#include "programs/access/certificates.h"
#include "programs/cli/command.h"
#include "programs/cli/commands/commands.h"
#include "runtime/base/check.h"
#include "runtime/base/visible.h"
#include "runtime/os/file/host_file.h"
#include "runtime/os/file/host_path.h"

namespace plumeria::cli {
namespace {

constexpr int usual_days = 825, usual_authority_days = 3650;

struct CertArguments {
  std::string authority, directory, machine, store, certificate;
  std::string rights;  // empty unless --rights is given
  std::vector<std::string> names;
  int days = 0;
};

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

// NAMES ask for a server's certificate, and clients accept only an administrator's as that.
PeerRole role_asked_for(const CertArguments& arguments) {
  if (!arguments.rights.empty()) return role_called(arguments.rights);
  return arguments.names.empty() ? PeerRole::read_write : PeerRole::administrator;
}

Result<Exit> run_cert_init(CertArguments& arguments, Invocation&) {
  TRY_STATUS(access::check_new_directory(arguments.authority, "name a directory to create"));
  TRY_STATUS(os::make_authority(arguments.authority, arguments.days));
  return print(
      absl::StrCat("made ", visible(arguments.authority), "; whoever has ca.key lets people in\n"));
}

Result<Exit> run_cert_issue(CertArguments& arguments, Invocation& invocation) {
  TRY_STATUS(access::check_new_directory(arguments.directory,
                                         "name a directory to create before the addresses"));
  // Whoever forgets the word --rights would otherwise get an administrator's certificate.
  for (const PeerRole role : os::certificate_roles) {
    if (std::ranges::count(arguments.names, role_name(role)) == 0) continue;
    return fail(Errc::invalid, absl::StrCat(role_name(role), " is no host name; write --rights ",
                                            role_name(role)));
  }
  const access::CertificateRequest request{machine_name(arguments), arguments.names, arguments.days,
                                           role_asked_for(arguments)};
  TRY(const os::CertificateFacts facts,
      access::issue_certificate(arguments.authority, request, arguments.directory,
                                invocation.context));
  if (arguments.rights.empty() && !arguments.names.empty()) {
    complain(
        "host names make this a server's certificate, which is an administrator's; a machine "
        "that only mounts needs none");
  }
  const admin::CertificateReport made = access::report_certificate(facts);
  const std::string text =
      absl::StrFormat("made %s for %s: %s, certificate %s\n", visible(arguments.directory),
                      made.name, made.rights, made.id);
  return invocation.show_value(text, made);
}

Result<Exit> run_authority_renewal(const CertArguments& arguments, const Invocation& invocation) {
  const int days = arguments.days != 0 ? arguments.days : usual_authority_days;
  TRY(const access::Renewed renewed, access::renew_authority(arguments.authority, days));
  const std::string expires = os::date_of(renewed.facts.expires);
  const std::string text = absl::StrFormat(
      "the authority now expires %s; its certificates and revocations stay valid\n"
      "every machine needs %s as its ca.crt, and no restart\n",
      expires, visible(renewed.file));
  return invocation.show(text, [&](json::Coder to) {
    to.put("expires", expires);
    to.put("file", renewed.file);
  });
}

Result<Exit> run_cert_renew(CertArguments& arguments, Invocation& invocation) {
  if (access::names_authority(arguments.authority, arguments.certificate)) {
    return run_authority_renewal(arguments, invocation);
  }
  const int days = arguments.days != 0 ? arguments.days : usual_days;
  TRY(const access::Renewed renewed,
      access::renew_certificate(arguments.authority, arguments.certificate, days,
                                invocation.context));
  const admin::CertificateReport made = access::report_certificate(renewed.facts);
  const std::string text = absl::StrFormat(
      "certificate %s of %s now expires %s\n"
      "its machine needs %s as its node.crt, %sand no restart\n",
      made.id, made.name, made.expires, visible(renewed.file),
      renewed.has_new_authority ? "the renewed ca.crt beside it, " : "");
  return invocation.show(text, [&](json::Coder to) {
    to.put(made);
    to.put("file", renewed.file);
  });
}

Result<Exit> run_cert_list(CertArguments& arguments, Invocation& invocation) {
  std::unique_ptr<access::Store> store;
  if (!arguments.store.empty()) {
    TRY(store, invocation.store(arguments.store, access::Naming::mount));
  }
  TRY(const auto listed, access::list_certificates(arguments.directory, store.get()));
  std::string text;
  for (const admin::CertificateReport& one : listed) {
    absl::StrAppendFormat(&text, "%s  %-14s  expires %s  %s%s%s\n", one.id, one.rights, one.expires,
                          one.name, one.is_revoked == true ? "  (revoked)" : "",
                          one.authority_expires.empty()
                              ? ""
                              : "  (its authority expires " + one.authority_expires + ")");
    if (!one.warning.empty() && one.is_revoked != true) complain("warning: " + one.warning);
  }
  return invocation.show_value(text, listed);
}

Result<Exit> run_cert_revoke(CertArguments& arguments, Invocation& invocation) {
  const std::string& whom = arguments.certificate;
  TRY(const auto store, invocation.store(arguments.store, access::Naming::mount));
  if (arguments.authority.empty() && os::length_of("ca/ca.key")) arguments.authority = "ca";
  TRY(const auto revoked, access::revoke_certificate(*store, whom, arguments.authority));
  if (!revoked) {
    return invocation.show(
        visible(whom) + " is revoked, with the certificates that it has issued\n",
        [&](json::Coder to) { to.put("user", whom); });
  }
  std::string text = absl::StrFormat("certificate %s is revoked; leases ended: %d\n",
                                     revoked->certificate, revoked->ended_leases.size());
  if (arguments.authority.empty()) {
    text += "no --authority was given, so `cert list` needs --store to mark it\n";
  }
  return invocation.show_value(text, *revoked);
}

void add_days(Command command, int& days, int usually) {
  days = usually;
  command.option("--days", "N", days, "how long it is valid, 1 to 36500")
      .between(1, 36500)
      .shows_default();
}

void add_cert_init(Command parent) {
  Command command = parent.add("init", "Make an authority", "  plumeria cert init ca\n");
  auto& arguments = command.runs(run_cert_init);
  command.option("DIRECTORY", "", arguments.authority, "the directory to create").required();
  add_days(command, arguments.days, usual_authority_days);
}

void add_cert_issue(Command parent) {
  Command command = parent.add(
      "issue", "Make the certificate of one machine",
      "read-only may mount and read. read-write may also change files and create snapshots.\n"
      "administrator may also delete snapshots, evict, revoke, and be a server.\n"
      "  plumeria cert issue ca node7.tls\n"
      "  plumeria cert issue ca disk1.tls disk1 192.0.2.1 --rights administrator\n"
      "  plumeria cert issue ca backup.tls --rights read-only\n");
  auto& arguments = command.runs(run_cert_issue);
  command
      .option("AUTHORITY", "", arguments.authority,
              "the directory that init made, or rados://POOL/NAME")
      .required();
  command.argument("DIRECTORY", arguments.directory, "the directory to create for that machine");
  command.option("NAMES", "", arguments.names,
                 "for a server: the host names and addresses that clients use for it; they imply "
                 "--rights administrator");
  std::vector<std::string> rights;
  for (const PeerRole role : os::certificate_roles) rights.emplace_back(role_name(role));
  command.option("--rights", "", arguments.rights, "what the machine may do")
      .one_of(rights)
      .shows_default("read-write, or administrator with NAMES");
  command
      .option("--name", "NAME", arguments.machine,
              "of the machine, for the log; each needs its own (default: the first of NAMES, "
              "or DIRECTORY up to its first dot)")
      .not_empty();
  add_days(command, arguments.days, usual_days);
  add_json_flag(command);
  add_ceph_options(command);
}

void add_cert_renew(Command parent) {
  Command command = parent.add(
      "renew", "Extend the validity of a certificate, or of the authority",
      "Its key and ID stay, so only node.crt has to reach the machine. Daemons need no restart.\n"
      "Without CERTIFICATE it renews the authority, whose ca.crt every machine then needs.\n"
      "  plumeria cert renew ca node7.tls\n"
      "  plumeria cert renew ca\n");
  auto& arguments = command.runs(run_cert_renew);
  command.argument("AUTHORITY", arguments.authority,
                   "the directory that init made, or rados://POOL/NAME");
  command
      .option("CERTIFICATE", "", arguments.certificate,
              "the machine's directory, its node.crt, or a name or ID that `cert list` shows")
      .not_empty();
  command.option("--days", "N", arguments.days, "how long it is valid, 1 to 36500")
      .between(1, 36500)
      .shows_default("825, or 3650 for the authority");
  add_json_flag(command);
  add_ceph_options(command);
}

void add_cert_list(Command parent) {
  Command command = parent.add("list", "Show the certificates that an authority has issued",
                               "  plumeria cert list ca\n");
  auto& arguments = command.runs(run_cert_list);
  command.argument("DIRECTORY", arguments.directory, "that of an authority, or of one machine");
  command.option("--store", "STORE", arguments.store, "ask this store which of them are revoked")
      .not_empty();
  add_json_flag(command);
  add_tls_option(command);
  add_cleartext_options(command);
}

void add_cert_revoke(Command parent) {
  Command command = parent.add(
      "revoke", "Shut one machine out of a store, at once and for good",
      "Its connections and leases end, and its unsynced changes are lost. This needs an\n"
      "administrator's certificate, or the store's directory on the server's machine.\n"
      "  plumeria cert revoke /srv/store node7.tls\n");
  auto& arguments = command.runs(run_cert_revoke);
  add_any_store(command, "STORE", arguments.store);
  command.argument("CERTIFICATE", arguments.certificate,
                   "the machine's directory, its node.crt, or a name or ID that `cert list` shows; "
                   "on a pool, a Ceph user such as client.node7");
  command
      .option("--authority", "DIRECTORY", arguments.authority,
              "where to look a name up, and to note the revocation for `cert list` (default: ./ca)")
      .not_empty();
  add_json_flag(command);
  add_access_options(command);
}

}  // namespace

void add_cert(Command parent) {
  Command group = parent.add_group(
      "cert", "Make, renew, list and revoke certificates, for --tls",
      "Machines with certificates of one authority may use each other's stores; nobody else may.\n"
      "  plumeria cert init ca             # once; keep ca/ca.key to yourself\n"
      "  plumeria cert issue ca node7.tls  # for a machine that mounts\n"
      "A server needs its addresses, and more rights:\n"
      "  plumeria cert issue ca disk1.tls disk1 192.0.2.1 --rights administrator\n"
      "Copy each directory to its machine, as /etc/plumeria/tls for instance, and name it with "
      "--tls.\n");
  add_cert_init(group);
  add_cert_issue(group);
  add_cert_renew(group);
  add_cert_list(group);
  add_cert_revoke(group);
}

}  // namespace plumeria::cli
