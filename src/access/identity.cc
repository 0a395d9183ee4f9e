#include "access/identity.h"

#include <absl/time/time.h>

#include <cstdlib>
#include <memory>

#include "base/number.h"
#include "os/file/host_path.h"
#include "os/net/address.h"
#include "os/process/this_process.h"

namespace plumeria::cli {
namespace {

constexpr const char* variable = "PLUMERIA_TLS";
constexpr const char* no_certificate = "none";  // in place of an absolute path

std::string socket_path_of(const std::string& admin_address) {
  return admin_address.substr(admin_address.find(':') + 1);
}

struct OwnIdentity {
  std::shared_ptr<const os::TlsIdentity> tls;
  std::string directory;     // absolute
  bool is_explicit = false;  // --tls has named it
};

OwnIdentity& own_identity() {
  static OwnIdentity ours;
  return ours;
}

const std::shared_ptr<const os::TlsIdentity>& identity() { return own_identity().tls; }

// Loads the process's identity from `directory`. Returns an error message, or an empty string.
std::string use(const std::string& directory) {
  OwnIdentity& ours = own_identity();
  const std::string absolute = os::absolute_path(directory);
  if (absolute == ours.directory) return {};
  auto loaded = os::TlsIdentity::load(directory);
  if (!loaded) return loaded.error().what;
  ours.tls = *std::move(loaded);
  ours.directory = absolute;
  // Child processes inherit the identity.
  os::pass_on_variable(variable, absolute);
  if (const std::string warning = key_warning(); !warning.empty()) complain("warning: " + warning);
  return {};
}

std::string use_explicitly(const std::string& directory) {
  own_identity().is_explicit = true;
  return use(directory);
}

void add_tls_option(CLI::App& command) {
  // If the variable is set but unusable, the command fails rather than connect without TLS.
  command.preparse_callback([](std::size_t) {
    const char* const directory = std::getenv(variable);
    if (identity() != nullptr || directory == nullptr || *directory == '\0') return;
    const std::string wrong = use(directory);
    if (!wrong.empty()) throw CLI::ValidationError(variable, wrong);
  });
  command.add_option("--tls", "directory with this machine's certificate (see plumeria cert)")
      ->type_name("DIRECTORY")
      ->check(use_explicitly);
  for (CLI::App* below : command.get_subcommands([](CLI::App*) { return true; })) {
    add_tls_option(*below);
  }
}

}  // namespace

void add_tls_options(CLI::App& app, const std::vector<std::string>& commands) {
  for (const std::string& name : commands) add_tls_option(*app.get_subcommand(name));
}

os::AsioTransport::Options secured(os::AsioTransport::Options options) {
  if (options.tls == nullptr) options.tls = identity();
  return options;
}

std::optional<os::CertificateFacts> own_certificate() {
  if (identity() == nullptr) return std::nullopt;
  return identity()->facts();
}

bool is_read_only_at(const std::string& address) {
  return identity() != nullptr && !address.starts_with("unix:") &&
         identity()->facts().role == PeerRole::read_only;
}

nlohmann::json report_certificate(const os::CertificateFacts& certificate) {
  const absl::Time expires = absl::FromUnixNanos(raw(certificate.expires));
  return {{"id", to_string(certificate.id)},
          {"name", certificate.name},
          {"rights", role_name(certificate.role)},
          {"expires", absl::FormatTime("%Y-%m-%d", expires, absl::UTCTimeZone())}};
}

void report_own_certificate(nlohmann::json& status) {
  if (identity() == nullptr) return;
  status["certificate"] = report_certificate(identity()->facts());
  status["certificate"]["directory"] = own_identity().directory;
}

std::unique_ptr<os::SocketNote> publish_own_certificate(const std::string& admin_address) {
  return std::make_unique<os::SocketNote>(socket_path_of(admin_address),
                                          identity() ? own_identity().directory : no_certificate);
}

Status adopt_certificate_of_mount(const std::string& admin_address) {
  // A stranger's note could name a directory whose authority is the stranger's.
  if (own_identity().is_explicit || !os::is_socket_directory_trusted()) return {};
  const std::optional<std::string> directory = os::SocketNote::read(socket_path_of(admin_address));
  if (!directory) return {};
  if (*directory == no_certificate) {
    own_identity() = {};
    os::withhold_variable(variable);
    return {};
  }
  const std::string wrong = use(*directory);
  if (wrong.empty()) return {};
  return fail(Errc::invalid,
              "the mount's certificate cannot be used (" + wrong + "); name one with --tls");
}

std::string key_warning() {
  if (identity() == nullptr) return {};
  return os::exposed_key_warning(own_identity().directory + "/node.key");
}

std::string expiry_warning() {
  if (identity() == nullptr || !identity()->expires_within(30)) return {};
  const std::string when = identity()->expires_within(0) ? "has expired" : "expires within 30 days";
  return "this machine's certificate " + when + "; see plumeria-cert(1)";
}

Status check_may_serve(const std::string& address, bool is_reached_there) {
  TRY(const os::Place place, os::parse_address(address));
  if (identity() == nullptr || !place.unix_path.empty()) return {};
  if (identity()->may_serve(is_reached_there ? place.host : "")) return {};
  return fail(Errc::invalid,
              "the certificate is not one of a server at " + address +
                  "; make an administrator's with `plumeria cert issue AUTHORITY DIRECTORY HOST`");
}

}  // namespace plumeria::cli
