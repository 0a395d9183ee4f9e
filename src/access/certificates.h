// Issues and finds certificates for `plumeria cert`. Store::revoke() revokes them.
//
// Threads  All calls block.
#pragma once

#include <string>
#include <vector>

#include "access/context.h"
#include "access/store.h"
#include "admin/status.h"
#include "os/net/certificates.h"

namespace plumeria::access {

// Writes the credentials into the new `directory`. `authority` is the directory that
// os::make_authority() has made, or a store that is its own authority.
Result<os::CertificateFacts> issue_certificate(const std::string& authority,
                                               const CertificateRequest& request,
                                               const std::string& directory,
                                               const Context& context);
// The one of a machine, or those that an authority has issued.
Result<std::vector<os::CertificateFacts>> certificates_in(const std::string& directory);
// Accepts the 16 hexadecimal digits of an ID, the directory of a machine's certificate, or the
// certificate's file.
Result<CertificateId> find_certificate(const std::string& text);

admin::CertificateReport report_certificate(const os::CertificateFacts& certificate);

}  // namespace plumeria::access
