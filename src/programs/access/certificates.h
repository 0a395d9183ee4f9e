// Issues, renews, lists and revokes certificates for `plumeria cert`.
//
// `whom` is a machine's directory, its node.crt, or else the ID or the name of its certificate. A
// name that several certificates have which are not revoked is refused.
//
// Threads  All calls block.
#pragma once

#include <string>
#include <vector>

#include "programs/access/context.h"
#include "programs/access/store.h"
#include "programs/admin/status.h"
#include "runtime/os/net/certificates.h"

namespace plumeria::access {

// As for os::issue_credentials().
struct CertificateRequest {
  std::string machine;
  std::vector<std::string> hosts;
  int days = 0;
  PeerRole role{};
};

// Writes the credentials into the new `directory`. `authority` is the directory that
// os::make_authority() has made, or a store that is its own authority. An authority that has
// expired is refused, and the context is told if it expires before the certificate.
Result<os::CertificateFacts> issue_certificate(const std::string& authority,
                                               const CertificateRequest& request,
                                               const std::string& directory,
                                               const Context& context);

struct Renewed {
  os::CertificateFacts facts;
  std::string file;  // the machine's if `whom` is a path, and otherwise the authority's copy
  bool has_new_authority = false;  // The ca.crt in the machine's directory was renewed too.
};
Result<Renewed> renew_certificate(const std::string& authority, const std::string& whom, int days,
                                  const Context& context);

// Whether `whom` stands for the authority itself: it is empty, its directory or its ca.crt.
bool names_authority(const std::string& authority, const std::string& whom);
Result<Renewed> renew_authority(const std::string& authority, int days);

// Lists the certificate in a machine's directory, or those that the authority in `directory` has
// issued. `store` is asked which are revoked. If it is null, the authority's own notes decide.
Result<std::vector<admin::CertificateReport>> list_certificates(const std::string& directory,
                                                                Store* store);

// As Store::revoke(). A name is looked for among the server's clients, and in the directory
// `authority`, which also gets a note of the revocation. `authority` may be empty.
Result<Store::Revoked> revoke_certificate(Store& store, const std::string& whom,
                                          const std::string& authority);

admin::CertificateReport report_certificate(const os::CertificateFacts& certificate);
// os::expiry_notice() for this machine's certificate.
std::string expiry_warning(const os::CertificateFacts& own);

}  // namespace plumeria::access
