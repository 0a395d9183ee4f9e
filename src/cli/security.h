// This machine's TLS identity, loaded from the directory that --tls or PLUMERIA_TLS names.
//
// A process has one identity. It is kept here once the arguments are parsed, so that it need not be
// passed through every command to the few places that connect.
#pragma once

#include <CLI/CLI.hpp>

#include "cli/command.h"
#include "os/net/asio_transport.h"

namespace plumeria::cli {

// `plumeria cert`.
void add_cert(CLI::App& app, Exit& exit);

// Adds --tls to each of these commands of `app`, and to their subcommands.
void add_tls_options(CLI::App& app, const std::vector<std::string>& commands);
// Returns `options` with this machine's identity added, unless they have another one.
os::AsioTransport::Options secured(os::AsioTransport::Options options);
// A warning if this machine's certificate has expired or soon will; otherwise empty.
std::string expiry_warning();
// Errc::invalid if clients would reject this machine's certificate when it listens at `address`. If
// `is_reached_there`, clients connect by that host name, so the certificate must list it.
Status check_may_serve(const std::string& address, bool is_reached_there);

}  // namespace plumeria::cli
