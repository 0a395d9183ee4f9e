#include "programs/access/identity.h"

#include <cstdlib>

#include "programs/access/certificates.h"
#include "runtime/os/file/host_path.h"
#include "runtime/os/net/address.h"
#include "runtime/os/process/this_process.h"
#include "runtime/os/process/users.h"

namespace plumeria::access {
namespace {

constexpr const char* no_certificate = "none";  // in place of an absolute path

}  // namespace

Status MachineIdentity::load(const std::string& directory, const Tell& tell) {
  const std::string absolute = os::absolute_path(directory);
  if (absolute == directory_) return {};
  TRY(tls_, os::TlsIdentity::load(directory));
  directory_ = absolute;
  os::pass_on_variable(tls_variable, absolute);
  if (const std::string warning = expiry_warning(); !warning.empty()) tell("warning: " + warning);
  return {};
}

Status MachineIdentity::load_named(const std::string& directory, const Tell& tell) {
  is_named_ = true;
  return load(directory, tell);
}

Status MachineIdentity::load_from_environment(const Tell& tell) {
  const char* const directory = std::getenv(tls_variable);
  if (tls_ != nullptr || directory == nullptr || *directory == '\0') return {};
  return load(directory, tell);
}

std::optional<admin::CertificateReport> MachineIdentity::report() const {
  if (tls_ == nullptr) return std::nullopt;
  admin::CertificateReport own = report_certificate(tls_->facts());
  own.directory = directory_;
  return own;
}

std::optional<os::CertificateFacts> MachineIdentity::shown_at(const std::string& address) const {
  if (tls_ == nullptr || is_socket_address(address)) return std::nullopt;
  return tls_->facts();
}

std::unique_ptr<os::SocketNote> MachineIdentity::publish(const std::string& admin_address) const {
  return std::make_unique<os::SocketNote>(socket_path_of(admin_address),
                                          tls_ ? directory_ : no_certificate);
}

Status MachineIdentity::adopt_from_mount(const std::string& admin_address, const Tell& tell) {
  // A stranger's note could name a directory whose authority is the stranger's.
  if (is_named_ || !os::is_socket_directory_trusted()) return {};
  const std::optional<std::string> directory = os::SocketNote::read(socket_path_of(admin_address));
  if (!directory) return {};
  if (*directory == no_certificate) {
    *this = {};
    os::withhold_variable(tls_variable);
    return {};
  }
  const Status loaded = load(*directory, tell);
  if (loaded) return {};
  return fail(Errc::invalid, "the mount's certificate cannot be used (" + loaded.error().what +
                                 "); name one with --tls");
}

std::string MachineIdentity::expiry_warning() const {
  return tls_ == nullptr ? "" : access::expiry_warning(tls_->facts());
}

Status MachineIdentity::check_may_serve(const std::string& address, bool is_reached_there) const {
  TRY(const os::Place place, os::parse_address(address));
  if (tls_ == nullptr || !place.unix_path.empty()) return {};
  if (tls_->may_serve(is_reached_there ? place.host : "")) return {};
  if (tls_->facts().role == PeerRole::none) {
    return fail(Errc::invalid, os::lacks_role(directory_ + "/node.crt"));
  }
  return fail(Errc::invalid,
              "the certificate is not one of a server at " + address +
                  "; make an administrator's with `plumeria cert issue AUTHORITY DIRECTORY HOST "
                  "--rights administrator`");
}

Status trust_server_of(const std::string& user) {
  const std::optional<std::uint32_t> uid = os::find_user(user);
  if (!uid) return fail(Errc::invalid, "this machine has no user \"" + user + "\"");
  os::pass_on_variable(os::server_user_variable, std::to_string(*uid));
  return {};
}

void allow_insecure(const std::string& servers) {
  if (os::insecure_servers() == os::all_servers) return;
  os::pass_on_variable(os::insecure_variable, servers);
}

void adopt_server_user(std::optional<std::uint32_t> of_mount) {
  if (!of_mount || os::named_server_user() || !os::is_socket_directory_trusted()) return;
  os::pass_on_variable(os::server_user_variable, std::to_string(*of_mount));
}

}  // namespace plumeria::access
