#include "access/certificates.h"

#include <absl/time/time.h>

#include "base/number.h"
#include "os/file/host_file.h"

namespace plumeria::access {

Result<os::CertificateFacts> issue_certificate(const std::string& authority,
                                               const CertificateRequest& request,
                                               const std::string& directory,
                                               const Context& context) {
  TRY(const std::unique_ptr<Store> store, find_store(authority, Naming::unchecked, context));
  if (store->location().kind != Location::Kind::directory) {
    TRY(const os::Credentials credentials, store->issue(request));
    TRY_STATUS(os::write_credentials(credentials, directory));
    return os::facts_in(credentials.certificate);
  }
  TRY(const os::Authority issuer, os::read_authority(authority));
  TRY(const os::Credentials credentials,
      os::issue_credentials(issuer, request.machine, request.hosts, request.days, request.role));
  TRY_STATUS(os::write_credentials(credentials, directory));
  const std::string exposed = os::exposed_key_warning(authority + "/ca.key");
  if (!exposed.empty()) context.tell("warning: " + exposed);
  const Status recorded = os::record_issued(credentials.certificate, authority);
  if (!recorded) context.tell("warning: `cert list` will lack it: " + recorded.error().message());
  return os::facts_in(credentials.certificate);
}

Result<std::vector<os::CertificateFacts>> certificates_in(const std::string& directory) {
  if (os::length_of(directory + "/node.crt")) {
    TRY(const os::CertificateFacts one, os::read_facts(directory + "/node.crt"));
    return std::vector<os::CertificateFacts>{one};
  }
  if (os::length_of(directory + "/ca.crt")) return os::read_issued(directory);
  return fail(Errc::invalid, directory + " is no directory that `cert init` or `cert issue` made");
}

Result<CertificateId> find_certificate(const std::string& text) {
  if (const std::optional<CertificateId> id = admin::parse_certificate_id(text)) return *id;
  const std::string in_directory = text + "/node.crt";
  const bool is_directory = os::names_in(text).has_value();
  const Result<os::CertificateFacts> facts = os::read_facts(is_directory ? in_directory : text);
  if (facts) return facts->id;
  if (facts.error().code != Errc::no_entry) return fail(facts.error());
  return fail(Errc::invalid, text +
                                 " is neither a machine's certificate, nor its directory, nor "
                                 "an ID that `plumeria cert list` or `plumeria status` shows");
}

admin::CertificateReport report_certificate(const os::CertificateFacts& certificate) {
  const absl::Time expires = absl::FromUnixNanos(raw(certificate.expires));
  return {to_string(certificate.id), certificate.name, role_name(certificate.role),
          absl::FormatTime("%Y-%m-%d", expires, absl::UTCTimeZone())};
}

}  // namespace plumeria::access
