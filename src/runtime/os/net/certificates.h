// A minimal certificate authority: for sites that have none (`plumeria cert`), and for each store
// on a pool. Certificates and keys are texts in PEM format.
//
// A certificate has its role in its subject, as an organizational unit such as
// "plumeria-read-only", so that any other authority can give one too. Without such a unit it has no
// rights.
//
// Threads     All calls block.
// Errors      The message names the file. No existing directory is overwritten (Errc::exist).
#pragma once

#include <algorithm>
#include <array>
#include <optional>
#include <string>
#include <vector>

#include "runtime/base/result.h"
#include "runtime/base/rights.h"
#include "runtime/base/time.h"

namespace plumeria::os {

// Anyone who has the key can grant access.
struct Authority {
  std::string certificate;  // Those of equally trusted authorities may follow its own.
  std::string key;
};
// The identity of one machine or process.
struct Credentials {
  std::string authority;  // the certificates that it trusts
  std::string certificate, key;
};

constexpr std::array<PeerRole, 3> certificate_roles = {PeerRole::read_only, PeerRole::read_write,
                                                       PeerRole::administrator};

// What a machine's certificate says.
struct CertificateFacts {
  CertificateId id{};
  std::string name;  // of the machine; printable
  PeerRole role = PeerRole::none;
  WallTime expires{};
  bool has_hosts = false;  // It has subject alternative names, which a server needs.
  // When the first of the authorities above it expires; nothing if they are not known.
  std::optional<WallTime> authority_expires;

  // When peers stop accepting the certificate.
  WallTime end() const { return std::min(expires, authority_expires.value_or(expires)); }
};

bool has_passed(WallTime time);
// Such as "2031-05-17", in UTC.
std::string date_of(WallTime time);
// Says which of a certificate and its authority has expired, or will within 30 days, and how to
// renew it; otherwise empty. `certificate` is such as "this machine's certificate".
std::string expiry_notice(const CertificateFacts& facts, const std::string& certificate);

// Why `certificate`, such as "the server's certificate", is refused if its role is PeerRole::none,
// and what to do about it.
std::string lacks_role(const std::string& certificate);

Authority new_authority(int days);
// The same arguments always give the same authority, byte for byte, and it is valid at all times.
// Its certificate tells nothing about `secret`, which must be too long to guess.
Authority derive_authority(const std::string& name, const std::string& secret);
// 32 bytes that nobody can guess.
std::string new_secret();

// `names` are the host names or addresses by which others connect to the machine. A pure client
// needs none, and only an administrator's certificate can be a server's. Errc::invalid for a
// malformed name, Errc::corrupt for an unreadable authority. Without `days` the certificate is
// valid at all times.
Result<Credentials> issue_credentials(const Authority& authority, const std::string& machine,
                                      const std::vector<std::string>& names,
                                      std::optional<int> days,
                                      PeerRole role = PeerRole::administrator);
// Signs the certificate in this file again, to be valid for `days` from now, and replaces the file
// in one step. Key, ID, name, hosts and role stay. Returns the new text. Errc::invalid unless one
// of the authority's certificates has signed the old one, and that has a role.
Result<std::string> renew_file(const Authority& authority, const std::string& path, int days);
// Extends the authority in `directory` until `days` from now, and returns it. All else stays, so
// what it has signed remains valid. Errc::invalid if another authority has signed it.
Result<Authority> renew_authority(const std::string& directory, int days);
// Replaces earlier copies of the authority's own certificate in this file of trusted ones. Returns
// whether there were any.
Result<bool> update_trusted(const Authority& authority, const std::string& path);
// The single certificates in a text that has any number of them.
std::vector<std::string> split_certificates(const std::string& text);
// Errc::invalid if the text or the file has no certificate. Its authorities are looked for in the
// text `trusted`, or in the ca.crt of `directory`.
Result<CertificateFacts> facts_in(const std::string& certificate, const std::string& trusted = {});
Result<CertificateFacts> read_facts(const std::string& path, const std::string& directory = {});

// Creates `directory` with ca.crt and ca.key.
Status make_authority(const std::string& directory, int days);
// Errc::invalid also as for check_key_is_private().
Result<Authority> read_authority(const std::string& directory);
// Creates `directory` with ca.crt, node.crt and node.key.
Status write_credentials(const Credentials& credentials, const std::string& directory);
// Keeps a copy of a certificate in the directory of the authority that has issued it, so that it
// can be revoked when its machine is gone. read_issued() returns them all, ordered by name.
Status record_issued(const std::string& certificate, const std::string& directory);
Result<std::vector<CertificateFacts>> read_issued(const std::string& directory);
std::string issued_path(CertificateId id, const std::string& directory);
// Notes beside that copy that a store has revoked the certificate.
Status record_revoked(CertificateId id, const std::string& directory);
bool is_recorded_as_revoked(CertificateId id, const std::string& directory);

// Errc::invalid if the mode of the key's file lets other users read it. Root may share a key with a
// group, as systemd's credentials and Kubernetes' fsGroup do: for a process that is not root's, or
// on a read-only mount.
Status check_key_is_private(const std::string& path);

}  // namespace plumeria::os
