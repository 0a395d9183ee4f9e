// This machine's TLS identity, loaded from the directory that --tls or PLUMERIA_TLS names, or taken
// from a mount that the command was given.
//
// A process has one identity. It is kept here once the arguments are parsed, so that it need not be
// passed through every command to the few places that connect.
#pragma once

#include <CLI/CLI.hpp>
#include <memory>
#include <nlohmann/json.hpp>
#include <optional>

#include "cli/command.h"
#include "os/net/asio_transport.h"
#include "os/net/local_sockets.h"

namespace plumeria::cli {

// `plumeria cert`.
void add_cert(CLI::App& app, Exit& exit);

// Adds --tls to each of these commands of `app`, and to their subcommands.
void add_tls_options(CLI::App& app, const std::vector<std::string>& commands);
// Returns `options` with this machine's identity added, unless they have another one.
os::AsioTransport::Options secured(os::AsioTransport::Options options);
// This machine's certificate, if it has one.
std::optional<os::CertificateFacts> own_certificate();
// Whether this machine shows the server at `address` a certificate that is read-only.
bool is_read_only_at(const std::string& address);

nlohmann::json report_certificate(const os::CertificateFacts& certificate);
// Adds the member "certificate" to the status of a mount, if it has one.
void report_own_certificate(nlohmann::json& status);
// For the daemon of a mount: tells commands where its certificate is, for as long as the result
// lives. They cannot ask for that, because `evict` is for a daemon that no longer answers.
std::unique_ptr<os::SocketNote> publish_own_certificate(const std::string& admin_address);
// From now on this process uses the certificate of the mount with this admin socket, or none if the
// mount has none. That takes precedence over PLUMERIA_TLS, but not over --tls.
Status adopt_certificate_of_mount(const std::string& admin_address);

// A warning if this machine's certificate has expired or soon will; otherwise empty.
std::string expiry_warning();
// A warning if other users can read this machine's key; otherwise empty. The terminal has had it
// already, when the key was loaded.
std::string key_warning();
// Errc::invalid if clients would reject this machine's certificate when it listens at `address`. If
// `is_reached_there`, clients connect by that host name, so the certificate must list it.
Status check_may_serve(const std::string& address, bool is_reached_there);

}  // namespace plumeria::cli
