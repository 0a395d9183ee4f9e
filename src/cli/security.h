// Who this machine is to others: the directory of --tls, or of the environment's PLUMERIA_TLS.
//
// One process has one identity, so it is kept here once a command's arguments are read, and not
// handed through every command to the few places that connect.
#pragma once

#include <CLI/CLI.hpp>

#include "cli/command.h"
#include "os/net/asio_transport.h"

namespace plumeria::cli {

// `plumeria cert`.
void add_cert(CLI::App& app, Exit& exit);

// Adds --tls to each of these commands of `app`, and to those below them.
void add_tls_options(CLI::App& app, const std::vector<std::string>& commands);
// The same options, with our identity if there is one.
os::AsioTransport::Options secured(os::AsioTransport::Options options);
// Empty unless our certificate has expired, or soon will.
std::string expiry_warning();
// Errc::invalid if nobody would believe our identity when we listen at `address`. Its host must be
// in the certificate if others connect by that name.
Status check_may_serve(const std::string& address, bool is_reached_there);

}  // namespace plumeria::cli
