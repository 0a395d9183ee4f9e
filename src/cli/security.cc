#include "cli/security.h"

#include <cstdlib>
#include <memory>

#include "os/file/host_path.h"
#include "os/net/address.h"
#include "os/process/this_process.h"

namespace plumeria::cli {
namespace {

constexpr const char* variable = "PLUMERIA_TLS";

std::shared_ptr<const os::TlsIdentity>& identity() {
  static std::shared_ptr<const os::TlsIdentity> ours;
  return ours;
}

// Loads the process's identity from `directory`. Returns an error message, or an empty string.
std::string use(const std::string& directory) {
  auto loaded = os::TlsIdentity::load(directory);
  if (!loaded) return loaded.error().what;
  identity() = *std::move(loaded);
  // Child processes inherit the identity.
  os::pass_on_variable(variable, os::absolute_path(directory));
  return {};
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
      ->check(use);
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

std::string expiry_warning() {
  if (identity() == nullptr || !identity()->expires_within(30)) return {};
  const std::string when = identity()->expires_within(0) ? "has expired" : "expires within 30 days";
  return "this machine's certificate " + when + "; see plumeria-cert(1)";
}

Status check_may_serve(const std::string& address, bool is_reached_there) {
  TRY(const os::Place place, os::parse_address(address));
  if (identity() == nullptr || !place.unix_path.empty()) return {};
  if (identity()->may_serve(is_reached_there ? place.host : "")) return {};
  return fail(Errc::invalid, "the certificate is not one of a server at " + address +
                                 "; make one with `plumeria cert issue AUTHORITY DIRECTORY HOST`");
}

}  // namespace plumeria::cli
