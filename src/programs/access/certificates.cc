#include "programs/access/certificates.h"

#include <absl/strings/str_cat.h>
#include <absl/strings/str_join.h>

#include <algorithm>
#include <functional>
#include <set>

#include "runtime/base/number.h"
#include "runtime/os/file/host_file.h"
#include "runtime/os/file/host_path.h"

namespace plumeria::access {
namespace {

using Certificates = std::vector<os::CertificateFacts>;

Result<os::Authority> open_authority(const std::string& authority, const Context& context) {
  TRY(const std::unique_ptr<Store> store, find_store(authority, Naming::unchecked, context));
  if (store->location().kind != Location::Kind::directory) return store->authority();
  return os::read_authority(authority);
}

// As open_authority(), and refuses one whose certificates no peer would accept.
Result<os::Authority> open_to_sign(const std::string& authority, const Context& context) {
  TRY(os::Authority issuer, open_authority(authority, context));
  TRY(const os::CertificateFacts facts, os::facts_in(issuer.certificate, issuer.certificate));
  if (!os::has_passed(facts.end())) return issuer;
  return fail(Errc::invalid, absl::StrCat("the authority ", authority, " has expired, on ",
                                          os::date_of(facts.end()),
                                          "; first run `plumeria cert renew ", authority, "`"));
}

// The facts of a certificate that has just been signed.
Result<os::CertificateFacts> facts_of_signed(const std::string& certificate,
                                             const os::Authority& issuer, const Context& context) {
  TRY(os::CertificateFacts facts, os::facts_in(certificate, issuer.certificate));
  if (facts.end() < facts.expires) {
    context.tell(absl::StrCat("warning: the authority expires on ", os::date_of(facts.end()),
                              ", and this certificate with it; `plumeria cert renew AUTHORITY` "
                              "extends the authority"));
  }
  return facts;
}

// An authority on a pool keeps no copies.
void keep_copy(const std::string& certificate, const std::string& authority,
               const Context& context) {
  const Status kept = may_be_path(authority) ? os::record_issued(certificate, authority) : Status();
  if (!kept) context.tell("warning: `cert list` will lack it: " + kept.error().message());
}

Result<Certificates> certificates_in(const std::string& directory) {
  const Result<os::CertificateFacts> one = os::read_facts(directory + "/node.crt", directory);
  if (one) return Certificates{*one};
  const Errc code = one.error().code;
  if (code != Errc::no_entry && code != Errc::not_directory) return fail(one.error());
  if (os::length_of(directory + "/ca.crt")) return os::read_issued(directory);
  return fail(Errc::invalid, directory + " is no directory that `cert init` or `cert issue` made");
}

// Nothing if `whom` is an ID or a name.
std::optional<std::string> certificate_file(const std::string& whom) {
  const std::string file = os::names_in(whom) ? whom + "/node.crt" : whom;
  if (admin::parse_certificate_id(whom) || !os::length_of(file)) return std::nullopt;
  return file;
}

// A revoked certificate is chosen only if the name has no other.
Result<os::CertificateFacts> certificate_called(
    const std::string& whom, Certificates known,
    const std::function<bool(CertificateId)>& is_revoked, const std::string& advice) {
  std::erase_if(known,
                [&](const auto& one) { return one.name != whom && to_string(one.id) != whom; });
  if (known.empty()) {
    return fail(Errc::invalid, absl::StrCat(whom,
                                            " is no certificate or its directory, and no known "
                                            "name or ID (see `plumeria cert list`)",
                                            advice));
  }
  os::CertificateFacts chosen = known.front();
  std::set<std::string> valid;
  for (const os::CertificateFacts& one : known) {
    if (!is_revoked(one.id) && valid.insert(to_string(one.id)).second) chosen = one;
  }
  if (valid.size() <= 1) return chosen;
  return fail(Errc::invalid,
              absl::StrCat(whom, " has several certificates; give one of their IDs: ",
                           absl::StrJoin(valid, ", ")));
}

Result<std::vector<CertificateId>> revoked_in(const admin::StatusReport& status) {
  if (status.server) return status.server->locks.revoked;
  if (status.store && status.store->revoked) return *status.store->revoked;
  return fail(Errc::invalid, status.what + " does not tell which certificates are revoked");
}

Result<os::CertificateFacts> certificate_to_revoke(Store& store, const std::string& whom,
                                                   Certificates known) {
  if (const auto id = admin::parse_certificate_id(whom)) return os::CertificateFacts{*id};
  if (const auto file = certificate_file(whom)) {
    TRY(const os::CertificateFacts in_file, os::read_facts(*file));
    // A name may lead to the directory of the certificate that has replaced a stolen one.
    if (in_file.name != whom) return in_file;
    known.push_back(in_file);
  }
  TRY(const admin::StatusReport status, store.status());
  TRY(const std::vector<CertificateId> revoked, revoked_in(status));
  if (const auto& own = status.certificate) {
    if (const auto id = admin::parse_certificate_id(own->id)) known.push_back({*id, own->name});
  }
  if (status.server) {
    for (const lockd::LeaseStatus& one : status.server->locks.leases) {
      if (one.certificate != CertificateId::none) known.push_back({one.certificate, one.machine});
    }
  }
  const auto is_revoked = [&](CertificateId id) { return std::ranges::count(revoked, id) > 0; };
  return certificate_called(whom, std::move(known), is_revoked,
                            "; the name of a machine that is not connected needs --authority");
}

}  // namespace

Result<os::CertificateFacts> issue_certificate(const std::string& authority,
                                               const CertificateRequest& request,
                                               const std::string& directory,
                                               const Context& context) {
  TRY(const os::Authority issuer, open_to_sign(authority, context));
  TRY(const os::Credentials credentials,
      os::issue_credentials(issuer, request.machine, request.hosts, request.days, request.role));
  TRY_STATUS(os::write_credentials(credentials, directory));
  keep_copy(credentials.certificate, authority, context);
  return facts_of_signed(credentials.certificate, issuer, context);
}

bool names_authority(const std::string& authority, const std::string& whom) {
  if (whom.empty()) return true;
  const std::string own = os::normal_path(os::absolute_path(authority));
  const std::string named = os::normal_path(os::absolute_path(whom));
  return named == own + "/ca.crt" || (named == own && !os::length_of(own + "/node.crt"));
}

Result<Renewed> renew_authority(const std::string& authority, int days) {
  if (!may_be_path(authority)) {
    return fail(Errc::invalid, "the authority of a pool never expires; name a certificate");
  }
  TRY(const os::Authority renewed, os::renew_authority(authority, days));
  TRY(const os::CertificateFacts facts, os::facts_in(renewed.certificate));
  return Renewed{facts, authority + "/ca.crt"};
}

Result<Renewed> renew_certificate(const std::string& authority, const std::string& whom, int days,
                                  const Context& context) {
  TRY(const os::Authority issuer, open_to_sign(authority, context));
  TRY(const Certificates issued,
      may_be_path(authority) ? os::read_issued(authority) : Result<Certificates>());
  const auto is_revoked = [&](CertificateId id) {
    return os::is_recorded_as_revoked(id, authority);
  };
  const std::optional<std::string> own_file = certificate_file(whom);
  TRY(const os::CertificateFacts old,
      own_file ? os::read_facts(*own_file) : certificate_called(whom, issued, is_revoked, ""));
  if (is_revoked(old.id)) {
    return fail(Errc::invalid, whom + " is revoked; `plumeria cert issue` makes a new certificate");
  }
  const std::string file = own_file.value_or(os::issued_path(old.id, authority));
  TRY(const std::string certificate, os::renew_file(issuer, file, days));
  if (own_file) keep_copy(certificate, authority, context);
  TRY(const os::CertificateFacts facts, facts_of_signed(certificate, issuer, context));
  Renewed renewed{facts, file};
  if (own_file && *own_file != whom) {
    TRY(renewed.has_new_authority, os::update_trusted(issuer, whom + "/ca.crt"));
  }
  return renewed;
}

Result<std::vector<admin::CertificateReport>> list_certificates(const std::string& directory,
                                                                Store* store) {
  TRY(const Certificates all, certificates_in(directory));
  std::vector<CertificateId> revoked;
  if (store != nullptr) {
    if (store->location().kind == Location::Kind::pool) {
      return fail(Errc::invalid, store->name() + " revokes Ceph users, not single certificates");
    }
    TRY(const admin::StatusReport status, store->status());
    TRY(revoked, revoked_in(status));
  }
  std::vector<admin::CertificateReport> listed;
  for (const os::CertificateFacts& one : all) {
    listed.emplace_back(report_certificate(one)).is_revoked =
        store != nullptr ? std::ranges::count(revoked, one.id) > 0
                         : os::is_recorded_as_revoked(one.id, directory);
  }
  return listed;
}

Result<Store::Revoked> revoke_certificate(Store& store, const std::string& whom,
                                          const std::string& authority) {
  if (store.location().kind == Location::Kind::pool) return store.revoke(whom);
  const bool is_unused = store.location().kind == Location::Kind::directory;
  if (is_unused && os::length_of(store.name() + "/ca.crt")) {
    return fail(Errc::invalid, store.name() +
                                   " holds certificates; name the store that is to refuse this "
                                   "one: its directory, a mount of it, or HOST:PORT");
  }
  TRY(const Certificates issued,
      authority.empty() ? Result<Certificates>() : certificates_in(authority));
  TRY(const os::CertificateFacts found, certificate_to_revoke(store, whom, issued));
  const std::string id = to_string(found.id);
  // Only a running server knows which certificate is its own.
  if (is_unused && found.has_hosts && allows(found.role, Right::administer)) {
    return fail(Errc::invalid, absl::StrCat(whom,
                                            " may be the server's own certificate; if the server "
                                            "has another, revoke it by its ID, ",
                                            id));
  }
  TRY(const Store::Revoked revoked, store.revoke(id));
  if (std::ranges::count(issued, found.id, &os::CertificateFacts::id) > 0) {
    const Status noted = os::record_revoked(found.id, authority);
    if (!noted) store.context().tell("warning: " + noted.error().message());
  }
  return revoked;
}

admin::CertificateReport report_certificate(const os::CertificateFacts& certificate) {
  const bool ends_early = certificate.end() < certificate.expires;
  return {.id = to_string(certificate.id),
          .name = certificate.name,
          .rights = role_name(certificate.role),
          .expires = os::date_of(certificate.expires),
          .authority_expires = ends_early ? os::date_of(certificate.end()) : "",
          .warning = os::expiry_notice(certificate, "the certificate of " + certificate.name)};
}

std::string expiry_warning(const os::CertificateFacts& own) {
  return os::expiry_notice(own, "this machine's certificate");
}

}  // namespace plumeria::access
