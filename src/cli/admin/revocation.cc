#include "cli/admin/revocation.h"

#include <absl/strings/ascii.h>
#include <absl/strings/str_cat.h>

#include <algorithm>
#include <charconv>
#include <optional>

#include "access/identity.h"
#include "access/pool/ceph_access.h"
#include "access/pool/pool_trust.h"
#include "base/number.h"
#include "cli/admin/snapshot_place.h"
#include "cli/output/snapshot_report.h"
#include "cli/unrecovered_store.h"
#include "os/file/host_file.h"
#include "os/net/certificates.h"

namespace plumeria::cli {
namespace {

constexpr const char* revoke_question = "cert revoke";

std::optional<CertificateId> parse_certificate_id(const std::string& text) {
  if (text.size() != 16 || !std::ranges::all_of(text, absl::ascii_isxdigit)) return std::nullopt;
  std::uint64_t id = 0;
  std::from_chars(text.data(), text.data() + text.size(), id, 16);
  if (id == 0) return std::nullopt;
  return CertificateId{id};
}

Task<Result<nlohmann::json>> revoke_in(lockd::LockServer* locks, CertificateId certificate) {
  CO_TRY(const std::vector<lock::LeaseNumber> ended,
         co_await locks->revoke_certificate(certificate));
  nlohmann::json report;
  report["certificate"] = to_string(certificate);
  report["ended_leases"] = nlohmann::json::array();
  for (const lock::LeaseNumber lease : ended) report["ended_leases"].push_back(raw(lease));
  co_return report;
}

Task<nlohmann::json> answer_revocation(lockd::LockServer* locks, nlohmann::json question) {
  const nlohmann::json& named = question["certificate"];
  std::optional<CertificateId> certificate;
  if (named.is_string()) certificate = parse_certificate_id(named.get<std::string>());
  if (!certificate) co_return report_error(Error{Errc::invalid, "that is no ID of a certificate"});
  const Result<nlohmann::json> revoked = co_await revoke_in(locks, *certificate);
  if (!revoked) co_return report_error(revoked.error());
  co_return *revoked;
}

Result<nlohmann::json> revoke_at_server(const std::string& address, CertificateId certificate,
                                        Duration timeout) {
  const std::optional<os::CertificateFacts> own = own_certificate();
  if (own && own->id == certificate && !address.starts_with("unix:")) {
    return fail(Errc::invalid,
                "this command itself uses that certificate; name another with --tls, or name the "
                "store's directory on the server's machine");
  }
  const nlohmann::json question{{"ask", revoke_question}, {"certificate", to_string(certificate)}};
  TRY(nlohmann::json answer, ask(address, question, timeout));
  TRY_STATUS(error_in(answer));
  return answer;
}

Result<nlohmann::json> revoke_in_unused(const std::string& path, CertificateId certificate) {
  if (os::length_of(path + "/ca.crt")) {
    return fail(Errc::invalid, path +
                                   " holds certificates; name the store that is to refuse this "
                                   "one: its directory, a mount of it, or HOST:PORT");
  }
  return change_unrecovered(path, [certificate](lockd::LockServer& locks, disk::VirtualDisk&) {
    return revoke_in(&locks, certificate);
  });
}

Result<nlohmann::json> revoke_on_pool(const std::string& url, const std::string& user) {
  Runtime runtime;
  PoolStore store(runtime, url, ceph_options().timeout);
  PoolTrust trust(runtime.world(), store);
  TRY_STATUS(runtime.executor.run_until_done(store.open_disk()));
  TRY_STATUS(runtime.executor.run_until_done(trust.load(PeerRole::administrator)));
  TRY_STATUS(runtime.executor.run_until_done(trust.revoke(user)));
  return nlohmann::json{{"user", user}};
}

}  // namespace
Result<CertificateId> find_certificate(const std::string& text) {
  if (const std::optional<CertificateId> id = parse_certificate_id(text)) return *id;
  const std::string in_directory = text + "/node.crt";
  const bool is_directory = os::names_in(text).has_value();
  const Result<os::CertificateFacts> facts = os::read_facts(is_directory ? in_directory : text);
  if (facts) return facts->id;
  if (facts.error().code != Errc::no_entry) return fail(facts.error());
  return fail(Errc::invalid, text +
                                 " is neither a machine's certificate, nor its directory, nor "
                                 "an ID that `plumeria cert list` or `plumeria status` shows");
}

void answer_revocations(AdminServer& admin, lockd::LockServer& locks) {
  admin.answer_with(revoke_question, Right::administer, [&locks](nlohmann::json question) {
    return answer_revocation(&locks, std::move(question));
  });
}

Result<nlohmann::json> revoke_at(const std::string& target, const std::string& named,
                                 Duration timeout) {
  TRY(const SnapshotPlace place, find_snapshot_place(target));
  if (place.kind == SnapshotPlace::Kind::pool) return revoke_on_pool(place.text, named);
  TRY(const CertificateId certificate, find_certificate(named));
  if (place.kind == SnapshotPlace::Kind::mount_of_store) {
    return fail_because(Errc::in_use, place.text + " is mounted directly; unmount it first");
  }
  return place.kind == SnapshotPlace::Kind::server
             ? revoke_at_server(place.address, certificate, timeout)
             : revoke_in_unused(place.text, certificate);
}

}  // namespace plumeria::cli
