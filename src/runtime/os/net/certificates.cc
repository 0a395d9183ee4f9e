#include "runtime/os/net/certificates.h"

#include <absl/strings/ascii.h>
#include <absl/strings/str_cat.h>
#include <absl/strings/str_join.h>
#include <arpa/inet.h>
#include <fcntl.h>
#include <openssl/evp.h>
#include <openssl/hmac.h>
#include <openssl/pem.h>
#include <openssl/rand.h>
#include <openssl/x509v3.h>
#include <sys/stat.h>
#include <sys/statvfs.h>
#include <unistd.h>

#include <algorithm>
#include <cerrno>
#include <ctime>
#include <functional>
#include <limits>
#include <tuple>

#include "runtime/base/check.h"
#include "runtime/base/number.h"
#include "runtime/os/file/host_file.h"
#include "runtime/os/net/pem.h"

namespace plumeria::os {
namespace {

constexpr std::size_t file_size_max = 1u << 20;
constexpr std::size_t common_name_max = 64;  // RFC 5280; hosts are known by the alternative names
constexpr long clock_error_max = 3600;       // seconds that another machine's clock may be behind
constexpr std::string_view role_prefix = "plumeria-";
constexpr const char* issued_directory = "/issued";

Key make_key() {
  Key key(::EVP_EC_gen("P-256"));
  CHECK(key != nullptr);
  return key;
}

void add_extension(X509& certificate, X509& issuer, int which, const std::string& value) {
  X509V3_CTX context;
  X509V3_set_ctx_nodb(&context);
  ::X509V3_set_ctx(&context, &issuer, &certificate, nullptr, nullptr, 0);
  X509_EXTENSION* const extension = ::X509V3_EXT_conf_nid(nullptr, &context, which, value.c_str());
  CHECK(extension != nullptr && ::X509_add_ext(&certificate, extension, -1) == 1);
  ::X509_EXTENSION_free(extension);
}

// Replaces what would be ambiguous in a line of the log, or is no valid text for OpenSSL.
std::string printable(std::string text) {
  std::ranges::replace_if(
      text, [](char c) { return !absl::ascii_isprint(static_cast<unsigned char>(c)); }, '?');
  return text;
}

void add_to_subject(X509& certificate, int field, const std::string& value) {
  const auto* const text = reinterpret_cast<const unsigned char*>(value.data());
  CHECK(::X509_NAME_add_entry_by_NID(::X509_get_subject_name(&certificate), field, MBSTRING_UTF8,
                                     text, static_cast<int>(value.size()), -1, 0) == 1);
}

std::vector<std::string> values_in_subject(const X509& certificate, int field) {
  std::vector<std::string> values;
  const X509_NAME* const subject = ::X509_get_subject_name(&certificate);
  for (int at = -1; (at = ::X509_NAME_get_index_by_NID(subject, field, at)) >= 0;) {
    unsigned char* text = nullptr;
    const int size = ::ASN1_STRING_to_UTF8(
        &text, ::X509_NAME_ENTRY_get_data(::X509_NAME_get_entry(subject, at)));
    if (size < 0) continue;
    values.emplace_back(reinterpret_cast<const char*>(text), static_cast<std::size_t>(size));
    OPENSSL_free(text);
  }
  return values;
}

std::string unit_of(PeerRole role) { return std::string(role_prefix) + role_name(role); }

// The least of the roles that the subject names. A role that is misspelt, or that a later version
// has added, gives no rights. Neither does a subject without one: a site's authority also signs for
// machines that have nothing to do with the store.
PeerRole role_in(const X509& certificate) {
  std::optional<PeerRole> least;
  for (const std::string& value : values_in_subject(certificate, NID_organizationalUnitName)) {
    const std::string unit = absl::AsciiStrToLower(value);
    if (!unit.starts_with(role_prefix)) continue;
    PeerRole named = PeerRole::none;
    for (const PeerRole role : certificate_roles) {
      if (unit == unit_of(role)) named = role;
    }
    least = std::min(least.value_or(named), named);
  }
  return least.value_or(PeerRole::none);
}

// A digest of the whole certificate would not do: its holder can change that, because an ECDSA
// signature has two valid forms.
CertificateId id_of(const X509& certificate) {
  unsigned char digest[EVP_MAX_MD_SIZE];
  CHECK(::X509_pubkey_digest(&certificate, ::EVP_sha256(), digest, nullptr) == 1);
  std::uint64_t id = 0;
  for (std::size_t i = 0; i < sizeof id; ++i) id = id << 8 | digest[i];
  return CertificateId{id};
}

// WallTime ends in 2262, and a certificate that never expires has the year 9999.
WallTime expiry_of(const X509& certificate) {
  constexpr std::int64_t second = 1'000'000'000;
  constexpr std::int64_t seconds_max = std::numeric_limits<std::int64_t>::max() / second;
  std::tm parts{};
  if (::ASN1_TIME_to_tm(::X509_get0_notAfter(&certificate), &parts) != 1) return {};
  return WallTime{std::clamp<std::int64_t>(::timegm(&parts), 0, seconds_max) * second};
}

// When the first link of the chain above `certificate` expires. Of several copies of an authority,
// peers use one that is valid, so the latest counts.
std::optional<WallTime> end_of_authorities(X509& certificate, const std::string& issuers) {
  if (issuers.empty()) return std::nullopt;
  std::vector<Certificate> unused;
  for (const std::string& one : split_certificates(issuers)) unused.push_back(certificate_in(one));
  std::ranges::sort(unused, std::greater(), [](const Certificate& one) { return expiry_of(*one); });
  std::optional<WallTime> end;
  Certificate link;
  for (X509* last = &certificate; ::X509_self_signed(last, 0) != 1; last = link.get()) {
    const auto issuer = std::ranges::find_if(unused, [last](const Certificate& one) {
      return ::X509_check_issued(one.get(), last) == X509_V_OK;
    });
    if (issuer == unused.end()) break;
    link = std::move(*issuer);
    unused.erase(issuer);
    end = std::min(expiry_of(*link), end.value_or(expiry_of(*link)));
  }
  return end;
}

bool is_within(WallTime time, int days) {
  return raw(time) / 1'000'000'000 <= std::time(nullptr) + (std::time_t{days} * 86400);
}

void set_serial_and_validity(X509& certificate, std::optional<int> days) {
  std::uint64_t serial = 0;
  CHECK(::RAND_bytes(reinterpret_cast<unsigned char*>(&serial), sizeof serial) == 1);
  ::ASN1_INTEGER_set_uint64(::X509_get_serialNumber(&certificate), serial >> 1 | 1);
  ASN1_TIME* const from = ::X509_getm_notBefore(&certificate);
  ASN1_TIME* const until = ::X509_getm_notAfter(&certificate);
  if (days) {
    const std::time_t now = std::time(nullptr);
    ::ASN1_TIME_adj(from, now, 0, -clock_error_max);
    ::ASN1_TIME_adj(until, now, *days, 0);
  } else {
    ::ASN1_TIME_set(from, 0);
    ::ASN1_TIME_set_string_X509(until, "99991231235959Z");  // "no expiry" in RFC 5280
  }
}

// Creates a certificate that still lacks its extensions and signature.
Certificate begin_certificate(const std::string& name, EVP_PKEY& key, std::optional<int> days) {
  Certificate certificate(::X509_new());
  CHECK(certificate != nullptr && ::X509_set_version(certificate.get(), X509_VERSION_3) == 1);
  set_serial_and_validity(*certificate, days);
  add_to_subject(*certificate, NID_commonName, printable(name.substr(0, common_name_max)));
  CHECK(::X509_set_pubkey(certificate.get(), &key) == 1);
  return certificate;
}

// False if the key cannot sign.
bool add_signature(X509& certificate, EVP_PKEY& key) {
  const bool has_own_digest = ::EVP_PKEY_get_id(&key) == EVP_PKEY_ED25519;
  return ::X509_sign(&certificate, &key, has_own_digest ? nullptr : ::EVP_sha256()) > 0;
}

bool sign(X509& certificate, X509& issuer, EVP_PKEY& key) {
  ::X509_set_issuer_name(&certificate, ::X509_get_subject_name(&issuer));
  add_extension(certificate, issuer, NID_subject_key_identifier, "hash");
  add_extension(certificate, issuer, NID_authority_key_identifier, "keyid");
  return add_signature(certificate, key);
}

std::string text_of(const Buffer& buffer) {
  const char* data = nullptr;
  const long size = ::BIO_get_mem_data(buffer.get(), &data);
  return {data, static_cast<std::size_t>(size)};
}
std::string to_text(X509& certificate) {
  const Buffer buffer(::BIO_new(::BIO_s_mem()));
  CHECK(::PEM_write_bio_X509(buffer.get(), &certificate) == 1);
  return text_of(buffer);
}
std::string to_text(EVP_PKEY& key) {
  const Buffer buffer(::BIO_new(::BIO_s_mem()));
  CHECK(::PEM_write_bio_PrivateKey(buffer.get(), &key, nullptr, nullptr, 0, nullptr, nullptr) == 1);
  return text_of(buffer);
}

Status write_new(const std::string& path, const std::string& text, unsigned mode) {
  TRY(const FileDescriptor file, open_file(path, O_WRONLY | O_CREAT | O_EXCL, mode));
  TRY_STATUS(write_at(file.get(), path, 0, as_bytes(text)));
  return sync_data(file.get(), path);
}

// A daemon that runs as another user must still be able to read the file, whatever the umask is.
Status replace_public(const std::string& path, const std::string& text) {
  const std::string next = path + ".new";
  ::unlink(next.c_str());
  TRY_STATUS(write_new(next, text, 0644));
  if (::fchmodat(AT_FDCWD, next.c_str(), 0644, AT_SYMLINK_NOFOLLOW) == 0 &&
      ::rename(next.c_str(), path.c_str()) == 0) {
    return {};
  }
  return fail(host_error(errno, "replace", path));
}

Result<Certificate> read_of_machine(const std::string& path) {
  TRY(const Bytes text, read_file(path, file_size_max));
  Certificate certificate = certificate_in(std::string(as_text(text)));
  if (certificate == nullptr) return fail(Errc::invalid, path + " is no certificate");
  if (::X509_check_ca(certificate.get()) == 1) {
    return fail(Errc::invalid, path + " is the certificate of an authority, not of a machine");
  }
  return certificate;
}

bool is_address(const std::string& name) {
  unsigned char scratch[sizeof(in6_addr)];
  return ::inet_pton(AF_INET, name.c_str(), scratch) == 1 ||
         ::inet_pton(AF_INET6, name.c_str(), scratch) == 1;
}

// Formats names for OpenSSL: "DNS:a,IP:1.2.3.4". Errc::invalid for text that is not a plain name.
Result<std::string> alternative_names(const std::vector<std::string>& names) {
  std::vector<std::string> all;
  for (const std::string& name : names) {
    const bool is_printable = std::ranges::all_of(name, absl::ascii_isgraph);
    if (name.empty() || !is_printable || name.find_first_of(",=;:") != name.npos) {
      if (!is_address(name))
        return fail(Errc::invalid, absl::StrCat("`", name, "` is no host name or address"));
    }
    all.push_back((is_address(name) ? "IP:" : "DNS:") + name);
  }
  return absl::StrJoin(all, ",");
}

Authority finish_authority(X509& certificate, EVP_PKEY& key) {
  add_extension(certificate, certificate, NID_basic_constraints, "critical,CA:TRUE,pathlen:0");
  add_extension(certificate, certificate, NID_key_usage, "critical,keyCertSign");
  CHECK(sign(certificate, certificate, key));
  return {to_text(certificate), to_text(key)};
}

}  // namespace

std::string lacks_role(const std::string& certificate) {
  return certificate +
         " names no role, and so has no rights; make a new one with `plumeria cert issue`, or have "
         "your authority put OU=plumeria-read-only, OU=plumeria-read-write or (as a server needs) "
         "OU=plumeria-administrator into its subject";
}

bool has_passed(WallTime time) { return is_within(time, 0); }

std::string date_of(WallTime time) {
  const std::time_t seconds = raw(time) / 1'000'000'000;
  std::tm parts{};
  std::array<char, sizeof "2031-05-17"> text{};
  return {text.data(), std::strftime(text.data(), text.size(), "%F", ::gmtime_r(&seconds, &parts))};
}

std::string expiry_notice(const CertificateFacts& facts, const std::string& certificate) {
  std::vector<std::string> parts;
  const auto look_at = [&parts](WallTime end, const std::string& what, const char* remedy) {
    if (!is_within(end, 30)) return;
    parts.push_back(absl::StrCat(what, has_passed(end) ? " has expired" : " expires within 30 days",
                                 ", on ", date_of(end), "; ", remedy));
  };
  if (facts.authority_expires) {
    look_at(*facts.authority_expires, "the authority of " + certificate,
            "run `plumeria cert renew AUTHORITY`, and copy its ca.crt to every machine");
  }
  look_at(facts.expires, certificate, "see `plumeria cert renew`");
  return absl::StrJoin(parts, "; ");
}

Authority new_authority(int days) {
  const Key key = make_key();
  return finish_authority(*begin_certificate("Plumeria authority", *key, days), *key);
}

// Any 32 bytes are a key of Ed25519, and its signatures need no random numbers.
Authority derive_authority(const std::string& name, const std::string& secret) {
  const std::string purpose = "Plumeria authority " + name;
  unsigned char seed[32];
  CHECK(::HMAC(::EVP_sha256(), secret.data(), static_cast<int>(secret.size()),
               reinterpret_cast<const unsigned char*>(purpose.data()), purpose.size(), seed,
               nullptr) != nullptr);
  const Key key(::EVP_PKEY_new_raw_private_key(EVP_PKEY_ED25519, nullptr, seed, sizeof seed));
  CHECK(key != nullptr);
  const Certificate certificate = begin_certificate(name, *key, std::nullopt);
  ::ASN1_INTEGER_set_uint64(::X509_get_serialNumber(certificate.get()), raw(id_of(*certificate)));
  return finish_authority(*certificate, *key);
}

std::string new_secret() {
  unsigned char secret[32];
  CHECK(::RAND_priv_bytes(secret, sizeof secret) == 1);
  return {std::begin(secret), std::end(secret)};
}

std::vector<std::string> split_certificates(const std::string& text) {
  std::vector<std::string> all;
  const Buffer buffer = buffer_of(text);
  while (const Certificate one{::PEM_read_bio_X509(buffer.get(), nullptr, nullptr, nullptr)}) {
    all.push_back(to_text(*one));
  }
  ::ERR_clear_error();
  return all;
}

Result<Credentials> issue_credentials(const Authority& authority, const std::string& machine,
                                      const std::vector<std::string>& names,
                                      std::optional<int> days, PeerRole role) {
  CHECK(role >= PeerRole::read_only);
  TRY(const std::string alternatives, alternative_names(names));
  if (machine.empty()) return fail(Errc::invalid, "the machine needs a name");
  const Certificate ca = certificate_in(authority.certificate);
  const Key ca_key = key_in(authority.key);
  if (ca == nullptr || ca_key == nullptr) return fail(Errc::corrupt, "certificate authority");

  const Key key = make_key();
  const Certificate certificate = begin_certificate(machine, *key, days);
  add_to_subject(*certificate, NID_organizationalUnitName, unit_of(role));
  add_extension(*certificate, *ca, NID_basic_constraints, "critical,CA:FALSE");
  add_extension(*certificate, *ca, NID_key_usage, "critical,digitalSignature");
  const bool may_serve = !names.empty() && allows(role, Right::administer);
  add_extension(*certificate, *ca, NID_ext_key_usage,
                may_serve ? "serverAuth,clientAuth" : "clientAuth");
  if (!names.empty()) add_extension(*certificate, *ca, NID_subject_alt_name, alternatives);
  if (!sign(*certificate, *ca, *ca_key)) {
    return fail_because(Errc::not_supported,
                        "the certificate authority needs an EC, Ed25519 or RSA key");
  }
  return Credentials{authority.certificate, to_text(*certificate), to_text(*key)};
}

Result<std::string> renew_file(const Authority& authority, const std::string& path, int days) {
  TRY(const Certificate certificate, read_of_machine(path));
  X509* const renewed = certificate.get();
  const auto has_signed = [renewed](const std::string& issuer) {
    return ::X509_verify(renewed, ::X509_get0_pubkey(certificate_in(issuer).get())) == 1;
  };
  if (std::ranges::none_of(split_certificates(authority.certificate), has_signed)) {
    return fail(Errc::invalid, path +
                                   " is of another authority, or of a revoked Ceph user; `plumeria "
                                   "cert issue` makes a new one");
  }
  if (role_in(*renewed) == PeerRole::none) return fail(Errc::invalid, lacks_role(path));
  CHECK(::X509_set_version(renewed, X509_VERSION_3) == 1);
  set_serial_and_validity(*renewed, days);
  for (const int which : {NID_subject_key_identifier, NID_authority_key_identifier}) {
    ::X509_EXTENSION_free(::X509_delete_ext(renewed, ::X509_get_ext_by_NID(renewed, which, -1)));
  }
  const Certificate ca = certificate_in(authority.certificate);
  const Key key = key_in(authority.key);
  if (!key || ::X509_check_private_key(ca.get(), key.get()) != 1 || !sign(*renewed, *ca, *key)) {
    return fail(Errc::corrupt, "the key of the certificate authority");
  }
  std::string text = to_text(*renewed);
  TRY_STATUS(replace_public(path, text));
  return text;
}

// The serial number stays too, because certificates of other tools name their issuer by it.
Result<Authority> renew_authority(const std::string& directory, int days) {
  TRY(const Authority old, read_authority(directory));
  const std::string path = directory + "/ca.crt";
  const Certificate certificate = certificate_in(old.certificate);
  if (::X509_self_signed(certificate.get(), 1) != 1) {
    return fail(Errc::invalid, path + " is signed by another authority, which has to renew it");
  }
  const WallTime end = expiry_of(*certificate);
  if (!is_within(end, days)) {
    return fail(Errc::invalid,
                absl::StrCat(
                    path, " is valid until ", date_of(end),
                    ", and would be shortened; give more --days, or name a machine's certificate"));
  }
  ::ASN1_TIME_adj(::X509_getm_notAfter(certificate.get()), std::time(nullptr), days, 0);
  const Key key = key_in(old.key);
  if (::X509_check_private_key(certificate.get(), key.get()) != 1 ||
      !add_signature(*certificate, *key)) {
    return fail(Errc::corrupt, "the key of the certificate authority");
  }
  Authority renewed{to_text(*certificate), old.key};
  TRY_STATUS(update_trusted(renewed, path));
  return renewed;
}

Result<bool> update_trusted(const Authority& authority, const std::string& path) {
  const Certificate own = certificate_in(authority.certificate);
  std::vector<std::string> all = split_certificates(certificates_at(path));
  bool has_changed = false;
  for (std::string& text : all) {
    const Certificate one = certificate_in(text);
    if (id_of(*one) != id_of(*own) || ::X509_subject_name_cmp(one.get(), own.get()) != 0) continue;
    if (expiry_of(*one) >= expiry_of(*own)) continue;
    text = to_text(*own);
    has_changed = true;
  }
  if (has_changed) TRY_STATUS(replace_public(path, absl::StrJoin(all, "")));
  return has_changed;
}

std::string certificates_at(const std::string& path) {
  return std::string(as_text(read_file(path, file_size_max).value_or(Bytes())));
}

CertificateFacts facts_of(X509& certificate, const std::string& issuers) {
  const std::vector<std::string> names = values_in_subject(certificate, NID_commonName);
  return {id_of(certificate),
          names.empty() ? "unnamed" : printable(names.back()),
          role_in(certificate),
          expiry_of(certificate),
          ::X509_get_ext_by_NID(&certificate, NID_subject_alt_name, -1) >= 0,
          end_of_authorities(certificate, issuers)};
}

Result<CertificateFacts> facts_in(const std::string& certificate, const std::string& trusted) {
  const Certificate decoded = certificate_in(certificate);
  if (decoded == nullptr) return fail(Errc::invalid, "no certificate");
  return facts_of(*decoded, trusted);
}

Result<CertificateFacts> read_facts(const std::string& path, const std::string& directory) {
  TRY(const Certificate certificate, read_of_machine(path));
  if (directory.empty()) return facts_of(*certificate);
  return facts_of(*certificate, certificates_at(path) + certificates_at(directory + "/ca.crt"));
}

Status make_authority(const std::string& directory, int days) {
  TRY_STATUS(make_directory(directory));
  const Authority authority = new_authority(days);
  TRY_STATUS(write_new(directory + "/ca.key", authority.key, 0600));
  return write_new(directory + "/ca.crt", authority.certificate, 0644);
}

Result<Authority> read_authority(const std::string& directory) {
  const std::string certificate_path = directory + "/ca.crt", key_path = directory + "/ca.key";
  TRY(const Bytes certificate, read_file(certificate_path, file_size_max));
  TRY_STATUS(check_key_is_private(key_path));
  TRY(const Bytes key_text, read_file(key_path, file_size_max));
  const std::string certificate_text(as_text(certificate));
  if (certificate_in(certificate_text) == nullptr) {
    return fail(Errc::invalid, certificate_path + " is no certificate");
  }
  // The key is encoded again, so that a password is asked for only once.
  const Key key = key_in(std::string(as_text(key_text)));
  if (key == nullptr) return fail(Errc::invalid, key_path + " is no key");
  return Authority{certificate_text, to_text(*key)};
}

Status write_credentials(const Credentials& credentials, const std::string& directory) {
  TRY_STATUS(make_directory(directory));
  TRY_STATUS(write_new(directory + "/node.key", credentials.key, 0600));
  TRY_STATUS(write_new(directory + "/node.crt", credentials.certificate, 0644));
  return write_new(directory + "/ca.crt", credentials.authority, 0644);
}

Status record_issued(const std::string& certificate, const std::string& directory) {
  TRY(const CertificateFacts facts, facts_in(certificate));
  const std::string issued = directory + issued_directory;
  const Status made = make_directory(issued);
  if (!made && made.error().code != Errc::exist) return made;
  return replace_public(issued_path(facts.id, directory), certificate);
}

std::string issued_path(CertificateId id, const std::string& directory) {
  return absl::StrCat(directory, issued_directory, "/", to_string(id), ".crt");
}

Status record_revoked(CertificateId id, const std::string& directory) {
  return replace_public(issued_path(id, directory) + ".revoked", "");
}

bool is_recorded_as_revoked(CertificateId id, const std::string& directory) {
  return length_of(issued_path(id, directory) + ".revoked").has_value();
}

Result<std::vector<CertificateFacts>> read_issued(const std::string& directory) {
  const std::string issued = directory + issued_directory;
  std::vector<CertificateFacts> all;
  const Result<std::vector<std::string>> names = names_in(issued);
  if (!names && names.error().code == Errc::no_entry) return all;
  if (!names) return fail(names.error());
  for (const std::string& name : *names) {
    if (!name.ends_with(".crt")) continue;
    TRY(CertificateFacts facts, read_facts(absl::StrCat(issued, "/", name), directory));
    all.push_back(std::move(facts));
  }
  std::ranges::sort(all, [](const CertificateFacts& a, const CertificateFacts& b) {
    return std::tie(a.name, a.expires) < std::tie(b.name, b.expires);
  });
  return all;
}

Status check_key_is_private(const std::string& path) {
  struct stat file{};
  if (::stat(path.c_str(), &file) != 0) return {};  // Whoever reads the key reports that.
  struct statvfs mount{};
  const bool is_read_only = ::statvfs(path.c_str(), &mount) == 0 && (mount.f_flag & ST_RDONLY) != 0;
  const bool may_have_group = file.st_uid == 0 && (::geteuid() != 0 || is_read_only);
  if ((file.st_mode & (may_have_group ? S_IROTH : S_IROTH | S_IRGRP)) == 0) return {};
  return fail(Errc::invalid,
              absl::StrCat("the key ", path, " is readable by other users; run `chmod 600 ", path,
                           "`", is_read_only ? ", or give its secret `defaultMode: 0400`" : ""));
}

}  // namespace plumeria::os
