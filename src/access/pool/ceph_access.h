// How this process reaches its Ceph cluster: --ceph-conf, --ceph-user, --ceph-keyring, and Ceph's
// own environment variables.
//
// A process talks to one cluster. Like its TLS identity (access/identity.h), the options are kept here
// once the arguments are parsed. All paths are absolute, because a daemon works in /.
//
// Threads  Whatever changes the options or the environment is called before any thread is started.
#pragma once

#include <CLI/CLI.hpp>
#include <nlohmann/json.hpp>
#include <string>
#include <string_view>
#include <vector>

#include "store/rados/rados_store.h"

namespace plumeria::cli {

// Adds the three options to `command`, and --timeout unless it has one of its own.
void add_ceph_options(CLI::App& command);
// Applies a mount option such as "ceph_user=NAME". Returns false if it is none of the three.
bool apply_ceph_mount_option(std::string_view option);
// Reads from standard input what stores::hand_down_access() sends.
void inherit_ceph_access();

const stores::CephOptions& ceph_options();
// The arguments that give another `plumeria` the same options.
std::vector<std::string> ceph_arguments();

// A mount's answer to the admin question "ceph". It may contain a key, so it is no part of a
// status.
nlohmann::json describe_ceph_access();
// Reaches the cluster from now on as the mount that gave this answer does, unless this process has
// been given one of the three options.
void adopt_ceph_access(const nlohmann::json& answer);

}  // namespace plumeria::cli
