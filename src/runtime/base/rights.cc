#include "runtime/base/rights.h"

#include <absl/strings/str_cat.h>

#include "runtime/base/checksum.h"
#include "runtime/base/log/log.h"
#include "runtime/base/number.h"

namespace plumeria {

const char* role_name(PeerRole role) {
  switch (role) {
    case PeerRole::none:
      return "without rights";
    case PeerRole::unprivileged:
      return "unprivileged";
    case PeerRole::read_only:
      return "read-only";
    case PeerRole::read_write:
      return "read-write";
    case PeerRole::administrator:
      return "administrator";
  }
  return "?";
}

std::string to_string(CertificateId id) {
  return absl::StrCat(absl::Hex(raw(id), absl::kZeroPad16));
}

Identity Identity::of(PeerRole role, std::string_view name, CertificateId certificate,
                      std::string_view address) {
  Identity identity;
  identity.role = role;
  identity.name = name;
  identity.principal = Principal{checksum(as_bytes(name), raw(role)) | 1};
  const bool is_by_host = identity.may(Right::write) && address.contains(':');
  const std::string_view host = address.substr(0, is_by_host ? address.rfind(':') : 0);
  identity.machine = MachineKey{checksum(as_bytes(host), raw(identity.principal)) | 1};
  identity.certificate = certificate;
  identity.description = absl::StrCat(std::string(name), " (", role_name(role));
  if (certificate != CertificateId::none) {
    absl::StrAppend(&identity.description, ", certificate ", to_string(certificate));
  }
  absl::StrAppend(&identity.description, address.empty() ? ")" : ") at ", std::string(address));
  return identity;
}

const Identity& Identity::trusted() {
  static const Identity identity{
      .role = PeerRole::administrator, .description = "this process", .version = program_version()};
  return identity;
}

const Identity& Identity::unknown() {
  static const Identity identity{.description = "an unknown peer"};
  return identity;
}

Error Identity::refusal(std::string_view what) const {
  const std::string why =
      role == PeerRole::unprivileged
          ? "without --tls the store is for root and the server's user, and this user may only "
            "take locks of programs"
          : absl::StrCat("this certificate is ", role_name(role));
  return Error{Errc::not_permitted, absl::StrCat(std::string(what), " (", why, ")")};
}

void audit(const Identity& who, std::string_view act, const Status& outcome) {
  log_info(absl::StrCat("audit: ", std::string(act), " by ", who.description, ": ",
                        outcome ? "done" : "failed: " + outcome.error().message()));
}

}  // namespace plumeria
