#include "lock_service/lockd/rights/revocations.h"

#include <absl/strings/str_cat.h>

#include <algorithm>

#include "runtime/base/check.h"

namespace plumeria::lockd {

void Revocations::inherit() {
  all_ = term_.view().revoked;
  transport_.set_revoked(all_);
}

bool Revocations::contains(CertificateId certificate) const {
  return std::ranges::contains(all_, certificate);
}

Status Revocations::check_space_for(CertificateId certificate) const {
  if (all_.size() < lock::revoked_max || contains(certificate)) return {};
  return fail_because(
      Errc::no_space,
      absl::StrCat(all_.size(),
                   " certificates are revoked already, which is the limit; make a new authority"));
}

void Revocations::add(CertificateId certificate) {
  CHECK(certificate != CertificateId::none && check_space_for(certificate).has_value());
  if (!contains(certificate)) all_.push_back(certificate);
  transport_.set_revoked(all_);
}

Task<Status> Revocations::make_durable() {
  return term_.change([this](lock::View& next) { next.revoked = all_; });
}

}  // namespace plumeria::lockd
