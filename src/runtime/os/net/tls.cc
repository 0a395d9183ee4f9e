#include "runtime/os/net/tls.h"

#include <absl/strings/str_cat.h>
#include <arpa/inet.h>
#include <openssl/err.h>
#include <openssl/ssl.h>
#include <openssl/x509v3.h>
#include <sys/stat.h>
#include <unistd.h>

#include <algorithm>
#include <atomic>
#include <cerrno>
#include <cstring>
#include <ctime>
#include <mutex>
#include <optional>
#include <utility>

#include "runtime/base/check.h"
#include "runtime/base/log/log.h"
#include "runtime/os/file/host_path.h"
#include "runtime/os/net/pem.h"

namespace plumeria::os {
namespace {

// Returns OpenSSL's latest error, and clears its error queue.
std::string ssl_error() {
  const unsigned long code = ::ERR_peek_last_error();
  ::ERR_clear_error();
  const char* const reason = ::ERR_reason_error_string(code);
  return reason != nullptr ? reason : "unknown";
}

using TlsContext = std::unique_ptr<SSL_CTX, Free<::SSL_CTX_free>>;

// Returns a context that still lacks its certificates and its key.
TlsContext new_context() {
  TlsContext owned(::SSL_CTX_new(::TLS_method()));
  SSL_CTX* const context = owned.get();
  CHECK(context != nullptr && ::SSL_CTX_set_min_proto_version(context, TLS1_3_VERSION) == 1);
  // OpenSSL's three suites, but the fastest first.
  constexpr const char* suites =
      "TLS_AES_128_GCM_SHA256:TLS_AES_256_GCM_SHA384:TLS_CHACHA20_POLY1305_SHA256";
  CHECK(::SSL_CTX_set_ciphersuites(context, suites) == 1);
  ::SSL_CTX_set_verify(context, SSL_VERIFY_PEER | SSL_VERIFY_FAIL_IF_NO_PEER_CERT, nullptr);
  ::SSL_CTX_set_num_tickets(context, 0);  // Every connection shows its certificate.
  ::SSL_CTX_set_session_cache_mode(context, SSL_SESS_CACHE_OFF);
  return owned;
}

Result<TlsContext> context_of(const Credentials& credentials) {
  TlsContext owned = new_context();
  SSL_CTX* const context = owned.get();
  const Certificate certificate = certificate_in(credentials.certificate);
  const Key key = key_in(credentials.key);
  if (!certificate || !key) return fail(Errc::invalid, "TLS: the credentials cannot be read");
  if (::SSL_CTX_use_cert_and_key(context, certificate.get(), key.get(), nullptr, 1) != 1) {
    return fail(Errc::invalid, "TLS: " + ssl_error());
  }
  return owned;
}

Result<TlsContext> read_context(const std::string& directory, bool may_ask_for_password) {
  TlsContext owned = new_context();
  SSL_CTX* const context = owned.get();
  if (!may_ask_for_password) {
    ::SSL_CTX_set_default_passwd_cb(context, [](char*, int, int, void*) { return -1; });
  }
  const std::string ca = directory + "/ca.crt", certificate = directory + "/node.crt",
                    key = directory + "/node.key";
  const auto wrong = [](const std::string& file) {
    std::string why = ssl_error();
    if (::access(file.c_str(), R_OK) != 0) why = std::strerror(errno);
    return fail(Errc::invalid, absl::StrCat("TLS: ", file, ": ", why));
  };
  if (::SSL_CTX_load_verify_locations(context, ca.c_str(), nullptr) != 1) return wrong(ca);
  if (::SSL_CTX_use_certificate_chain_file(context, certificate.c_str()) != 1) {
    return wrong(certificate);
  }
  TRY_STATUS(check_key_is_private(key));
  if (::SSL_CTX_use_PrivateKey_file(context, key.c_str(), SSL_FILETYPE_PEM) != 1) return wrong(key);
  if (::SSL_CTX_check_private_key(context) != 1) return wrong(key);
  return owned;
}

// The facts of the certificate that read_context() has found in `directory`.
CertificateFacts facts_of_files(const TlsContext& context, const std::string& directory) {
  return facts_of(
      *::SSL_CTX_get0_certificate(context.get()),
      certificates_at(directory + "/node.crt") + certificates_at(directory + "/ca.crt"));
}

bool is_of_a_server(const TlsContext& context) {
  X509* const certificate = ::SSL_CTX_get0_certificate(context.get());
  return ::X509_check_purpose(certificate, X509_PURPOSE_SSL_SERVER, 0) == 1 &&
         allows(facts_of(*certificate).role, Right::administer);
}

// Whether peers that accept `old` will take `found` for the same machine.
bool is_renewal(const TlsContext& found, const TlsContext& old) {
  X509* const certificate = ::SSL_CTX_get0_certificate(found.get());
  const CertificateFacts now = facts_of(*certificate);
  const CertificateFacts before = facts_of(*::SSL_CTX_get0_certificate(old.get()));
  STACK_OF(X509)* chain = nullptr;
  SSL_CTX_get0_chain_certs(found.get(), static_cast<void*>(&chain));
  const std::unique_ptr<X509_STORE_CTX, Free<::X509_STORE_CTX_free>> check(::X509_STORE_CTX_new());
  X509_STORE* const trusted = ::SSL_CTX_get_cert_store(old.get());
  CHECK(check != nullptr && ::X509_STORE_CTX_init(check.get(), trusted, certificate, chain) == 1);
  return now.name == before.name && now.role == before.role && ::X509_verify_cert(check.get()) == 1;
}

// Changes whenever one of the directory's files does.
std::string stamp_of(const std::string& directory) {
  std::string stamp;
  for (const char* name : {"/ca.crt", "/node.crt", "/node.key"}) {
    struct stat file{};
    (void)::stat((directory + name).c_str(), &file);
    absl::StrAppend(&stamp, file.st_ino, " ", file.st_size, " ", file.st_ctim.tv_sec, " ",
                    file.st_ctim.tv_nsec, " ");
  }
  return stamp;
}

// The encrypted bytes of a session, as a BIO. OpenSSL's memory BIO would copy them once more each
// way, and clear its buffer after each use.
struct Records {
  static int read(BIO* bio, char* to, std::size_t size, std::size_t* done) {
    ByteView& from = static_cast<Records*>(::BIO_get_data(bio))->input;
    *done = as_text(from).copy(to, size);
    from = from.subspan(*done);
    BIO_clear_retry_flags(bio);
    if (*done == 0) BIO_set_retry_read(bio);
    return *done > 0 ? 1 : 0;
  }
  static int write(BIO* bio, const char* from, std::size_t size, std::size_t* done) {
    Bytes& to = static_cast<Records*>(::BIO_get_data(bio))->output;
    const ByteView bytes = as_bytes({from, size});
    to.insert(to.end(), bytes.begin(), bytes.end());
    *done = size;
    return 1;
  }
  static long control(BIO*, int command, long, void*) { return command == BIO_CTRL_FLUSH ? 1 : 0; }

  // The BIO borrows this object.
  BIO* new_bio() {
    static const BIO_METHOD* const method = [] {
      BIO_METHOD* const made =
          ::BIO_meth_new(::BIO_get_new_index() | BIO_TYPE_SOURCE_SINK, "records");
      CHECK(made != nullptr);
      ::BIO_meth_set_read_ex(made, read);
      ::BIO_meth_set_write_ex(made, write);
      ::BIO_meth_set_ctrl(made, control);
      return made;
    }();
    BIO* const bio = ::BIO_new(method);
    CHECK(bio != nullptr);
    ::BIO_set_data(bio, this);
    ::BIO_set_init(bio, 1);
    return bio;
  }

  ByteView input;
  Bytes output;
  std::size_t sent = 0;  // bytes of `output`
};

}  // namespace

struct TlsIdentity::State {
  SSL* new_session(bool as_server) {
    const std::lock_guard lock(mutex);
    serves |= as_server;
    const std::time_t now = std::time(nullptr);
    // At most once a second, because any stranger can make sessions fail.
    if (directory && now != read_again_at &&
        (has_failed.exchange(false) || has_passed(facts.end()))) {
      read_again_at = now;
      tell(renew(/*takes_any=*/true));
    }
    if (std::exchange(looked_at, now) != now) follow_files();
    return ::SSL_new(context.get());
  }

  void follow_files() {
    if (directory && directory->check() && stamp_of(directory->name()) != stamp) {
      tell(renew(/*takes_any=*/has_passed(facts.end())));
    }
  }

  void tell(const Status& renewed) {
    const std::string why_not = renewed ? "" : renewed.error().what;
    if (std::exchange(told, why_not) != why_not && !renewed) {
      log_warning("the certificate of before is kept: " + why_not);
    }
  }

  Status renew(bool takes_any) {
    TRY_STATUS(directory->check());
    stamp = stamp_of(directory->name());
    TRY(TlsContext found, read_context(directory->name(), /*may_ask_for_password=*/false));
    if (serves && !is_of_a_server(found)) {
      return fail(Errc::invalid, "that in " + directory->name() + " is not one of a server");
    }
    CertificateFacts found_facts = facts_of_files(found, directory->name());
    if (has_passed(found_facts.end()) && !has_passed(facts.end())) {
      return fail(Errc::invalid, expiry_notice(found_facts, "that in " + directory->name()));
    }
    if (!takes_any && !is_renewal(found, context)) {
      return fail(Errc::invalid, "that in " + directory->name() +
                                     " differs in name, rights or authority, or is not valid now");
    }
    context = std::move(found);  // Sessions keep the one that they began with.
    facts = std::move(found_facts);
    return {};
  }

  std::optional<PathToReopen> directory;  // set before the first session, or never
  Certificate readers;                    // set before the first session, or never
  std::function<void()> on_failure;
  std::atomic<bool> has_failed = false;
  std::mutex mutex;  // for what follows
  TlsContext context;
  CertificateFacts facts;  // of `context`
  std::time_t read_again_at = 0, looked_at = 0;
  std::string stamp;  // of the files when they were last read
  bool serves = false;
  std::string told;  // why the last reload failed
};

TlsIdentity::TlsIdentity(std::shared_ptr<State> state) : state_(std::move(state)) {}
TlsIdentity::~TlsIdentity() = default;

Result<std::shared_ptr<const TlsIdentity>> TlsIdentity::load(const std::string& directory) {
  auto state = std::make_shared<State>();
  state->directory.emplace(directory);
  state->stamp = stamp_of(directory);
  TRY(state->context, read_context(directory, /*may_ask_for_password=*/true));
  state->facts = facts_of_files(state->context, directory);
  return std::shared_ptr<const TlsIdentity>(new TlsIdentity(std::move(state)));
}

Result<std::shared_ptr<TlsIdentity>> TlsIdentity::of(const Credentials& credentials,
                                                     const std::string& readers) {
  auto state = std::make_shared<State>();
  state->readers = certificate_in(readers);
  std::shared_ptr<TlsIdentity> identity(new TlsIdentity(std::move(state)));
  TRY_STATUS(identity->present(credentials));
  return identity;
}

Status TlsIdentity::present(const Credentials& credentials) {
  TRY(TlsContext context, context_of(credentials));
  {
    const std::lock_guard lock(state_->mutex);
    state_->facts = facts_of(*::SSL_CTX_get0_certificate(context.get()), credentials.authority);
    state_->context = std::move(context);
  }
  trust(credentials.authority);
  return {};
}

void TlsIdentity::trust(const std::string& authorities) {
  X509_STORE* const store = ::X509_STORE_new();
  CHECK(store != nullptr);
  // An authority that cannot be added is merely not trusted.
  if (state_->readers) ::X509_STORE_add_cert(store, state_->readers.get());
  for (const std::string& one : split_certificates(authorities)) {
    ::X509_STORE_add_cert(store, certificate_in(one).get());
  }
  const std::lock_guard lock(state_->mutex);
  CHECK(SSL_CTX_set0_verify_cert_store(state_->context.get(), store) == 1);
}

void TlsIdentity::on_failure(std::function<void()> handler) {
  state_->on_failure = std::move(handler);
}

bool TlsIdentity::may_serve(const std::string& host) const {
  const std::lock_guard lock(state_->mutex);
  X509* const certificate = ::SSL_CTX_get0_certificate(state_->context.get());
  if (!is_of_a_server(state_->context)) return false;
  return host.empty() || ::X509_check_ip_asc(certificate, host.c_str(), 0) == 1 ||
         ::X509_check_host(certificate, host.data(), host.size(), 0, nullptr) == 1;
}

CertificateFacts TlsIdentity::facts() const {
  const std::lock_guard lock(state_->mutex);
  state_->follow_files();
  return state_->facts;
}

struct TlsSession::State {
  // OpenSSL calls this for each certificate of the peer's chain, the peer's own last. The error
  // chooses the alert that it sends.
  static int check_peer(int is_valid, X509_STORE_CTX* check) {
    const auto* const ssl = static_cast<const SSL*>(
        ::X509_STORE_CTX_get_ex_data(check, ::SSL_get_ex_data_X509_STORE_CTX_idx()));
    State& self = *static_cast<State*>(SSL_get_app_data(ssl));
    if (is_valid != 1 && ::X509_STORE_CTX_get_error(check) == X509_V_ERR_CERT_HAS_EXPIRED) {
      self.peer = facts_of(*::X509_STORE_CTX_get0_cert(check));
      if (::X509_STORE_CTX_get_error_depth(check) != 0) {
        self.peer.authority_expires = facts_of(*::X509_STORE_CTX_get_current_cert(check)).expires;
      }
    }
    if (is_valid != 1 || ::X509_STORE_CTX_get_error_depth(check) != 0) return is_valid;
    self.peer = facts_of(*::X509_STORE_CTX_get_current_cert(check));
    const auto* const chain = ::X509_STORE_CTX_get0_chain(check);
    X509* const root = sk_X509_value(chain, sk_X509_num(chain) - 1);
    if (self.identity->readers && ::X509_cmp(root, self.identity->readers.get()) == 0) {
      // A name of its own choice would give it the leases of that machine, and a further quota.
      self.peer.name = facts_of(*root).name;
      self.peer.role = PeerRole::read_only;
    }
    const bool is_revoked = self.revoked->contains(self.peer.id);
    const Right needed = ::SSL_is_server(ssl) == 1 ? Right::inquire : Right::administer;
    if (!is_revoked && allows(self.peer.role, needed)) return 1;
    self.peer_lacks_role = !is_revoked && self.peer.role == PeerRole::none;
    ::X509_STORE_CTX_set_error(check,
                               is_revoked ? X509_V_ERR_CERT_REVOKED : X509_V_ERR_INVALID_PURPOSE);
    return 0;
  }

  // As ssl_error(). An alert about an expiry does not say what has expired.
  std::string explain_error() const {
    const int reason = ERR_GET_REASON(::ERR_peek_last_error());
    std::string why = ssl_error();
    if (reason != SSL_R_SSLV3_ALERT_CERTIFICATE_EXPIRED) return why;
    const std::lock_guard lock(identity->mutex);
    if (has_passed(identity->facts.end())) {
      return expiry_notice(identity->facts, "this machine's certificate");
    }
    return "the other machine finds that this one's certificate or its authority has expired; give "
           "it the authority's renewed ca.crt, or compare the clocks";
  }

  CertificateFacts peer;
  bool peer_lacks_role = false;
  std::shared_ptr<TlsIdentity::State> identity;
  std::shared_ptr<const RevokedCertificates> revoked;
  Records records;
  std::unique_ptr<SSL, Free<::SSL_free>> session;
};

TlsSession::TlsSession(const TlsIdentity& identity, const std::string& server,
                       std::shared_ptr<const RevokedCertificates> revoked)
    : state_(std::make_unique<State>()) {
  state_->identity = identity.state_;
  SSL* const session = state_->identity->new_session(/*as_server=*/server.empty());
  state_->session.reset(session);
  CHECK(session != nullptr);
  BIO* const bio = state_->records.new_bio();
  ::SSL_set_bio(session, bio, bio);  // The session owns it.
  state_->revoked = std::move(revoked);
  CHECK(SSL_set_app_data(session, state_.get()) == 1);
  ::SSL_set_verify(session, ::SSL_get_verify_mode(session), State::check_peer);
  if (server.empty()) {
    ::SSL_set_accept_state(session);
    return;
  }
  ::SSL_set_connect_state(session);
  X509_VERIFY_PARAM* const expected = ::SSL_get0_param(session);
  if (::X509_VERIFY_PARAM_set1_ip_asc(expected, server.c_str()) != 1) {
    CHECK(::SSL_set1_host(session, server.c_str()) == 1);
    ::SSL_set_tlsext_host_name(session, server.c_str());
  }
  const Status began = proceed();  // The first message is the client's.
  CHECK(began.has_value());
}

TlsSession::~TlsSession() = default;

bool TlsSession::is_open() const { return ::SSL_is_init_finished(state_->session.get()) == 1; }

CertificateFacts TlsSession::peer() const {
  CHECK(is_open());
  return state_->peer;
}

Error TlsSession::failure(const std::string& why) {
  state_->identity->has_failed = true;
  if (state_->identity->on_failure) state_->identity->on_failure();
  return Error{Errc::access, "TLS: " + why};
}

Status TlsSession::proceed() {
  if (is_open()) return {};
  ::ERR_clear_error();
  SSL* const session = state_->session.get();
  const int done = ::SSL_do_handshake(session);
  const int error = done == 1 ? SSL_ERROR_NONE : ::SSL_get_error(session, done);
  if (error == SSL_ERROR_NONE || error == SSL_ERROR_WANT_READ) return {};
  const long verified = ::SSL_get_verify_result(session);
  const std::string why =
      verified != X509_V_OK ? ::X509_verify_cert_error_string(verified) : state_->explain_error();
  ::ERR_clear_error();
  if (verified == X509_V_ERR_CERT_HAS_EXPIRED) {
    const char* const whose = ::SSL_is_server(session) == 1 ? "the client's" : "the server's";
    return fail(failure(expiry_notice(
        state_->peer, absl::StrCat(whose, " certificate (", state_->peer.name, ")"))));
  }
  if (state_->peer_lacks_role) {
    return fail(failure(lacks_role("the certificate of " + state_->peer.name)));
  }
  const bool is_foreign = verified == X509_V_ERR_SELF_SIGNED_CERT_IN_CHAIN ||
                          verified == X509_V_ERR_UNABLE_TO_GET_ISSUER_CERT_LOCALLY;
  return fail(failure(why + (is_foreign ? "; the two sides have different authorities" : "")));
}

Status TlsSession::receive(ByteView encrypted) {
  state_->records.input = encrypted;
  return proceed();
}

Result<std::size_t> TlsSession::read(MutableByteView into) {
  if (!is_open()) return std::size_t{0};
  ::ERR_clear_error();
  SSL* const session = state_->session.get();
  std::size_t size = 0;
  const int done = ::SSL_read_ex(session, into.data(), into.size(), &size);
  const int error = done == 1 ? SSL_ERROR_NONE : ::SSL_get_error(session, done);
  if (error == SSL_ERROR_NONE) return size;
  state_->records.input = {};  // Any that is left lies behind the end of the session.
  if (error == SSL_ERROR_WANT_READ || error == SSL_ERROR_ZERO_RETURN) return std::size_t{0};
  // A client's half of the handshake ends before the server looks at its certificate. So the alert
  // comes here, encrypted, and nobody on the way can forge it.
  const int reason = ::ERR_GET_REASON(::ERR_peek_last_error());
  std::string why = state_->explain_error();
  if (reason == SSL_R_SSLV3_ALERT_UNSUPPORTED_CERTIFICATE &&
      facts_of(*::SSL_get_certificate(session)).role == PeerRole::none) {
    why = lacks_role("this machine's certificate");
  }
  const Error failed = failure(why);
  if (reason != SSL_R_SSLV3_ALERT_CERTIFICATE_REVOKED) return fail(failed);
  return fail(Errc::not_permitted, "TLS: this machine's certificate has been revoked");
}

Status TlsSession::write(ByteView plain) {
  CHECK(is_open());
  if (plain.empty()) return {};
  ::ERR_clear_error();
  std::size_t size = 0;
  const int done = ::SSL_write_ex(state_->session.get(), plain.data(), plain.size(), &size);
  if (done == 1 && size == plain.size()) return {};
  return fail(failure(ssl_error()));
}

ByteView TlsSession::output() const {
  return ByteView(state_->records.output).subspan(state_->records.sent);
}

void TlsSession::sent(std::size_t size) {
  Records& records = state_->records;
  records.sent += size;
  if (records.sent < records.output.size()) return;
  records.output.clear();
  records.sent = 0;
}

}  // namespace plumeria::os
