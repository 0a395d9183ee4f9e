// `plumeria cert revoke`: the server's side of it, and the command's.
#pragma once

#include <nlohmann/json.hpp>
#include <string>

#include "admin/server.h"
#include "base/result.h"
#include "base/rights.h"
#include "lockd/server.h"

namespace plumeria::cli {

// Accepts the 16 hexadecimal digits of an ID, the directory of a machine's certificate, or the
// certificate's file.
Result<CertificateId> find_certificate(const std::string& text);

// Registers the question {"ask": "cert revoke", "certificate": ID}. `locks` outlives `admin`.
void answer_revocations(AdminServer& admin, lockd::LockServer& locks);

// Revokes the certificate at the store that `target` leads to, whether that is served now or not.
// Returns {"certificate": ID, "ended_leases": [NUMBER, …]} when the revocation is durable.
// `named` is as for find_certificate(). On a pool it is a Ceph user, and the result {"user": NAME}.
Result<nlohmann::json> revoke_at(const std::string& target, const std::string& named,
                                 Duration timeout);

}  // namespace plumeria::cli
