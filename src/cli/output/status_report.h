// The status of a daemon as JSON, and the text that `plumeria status` makes from that JSON.
//
// plumeria-status(1) documents the members. Sizes are in bytes, and times in milliseconds.
#pragma once

#include <nlohmann/json.hpp>
#include <string>

#include "disk/remote_disk.h"
#include "disk/space.h"
#include "format/superblock.h"
#include "lockd/members/member.h"
#include "mount/mount.h"
#include "serve/server.h"
#include "store/directory/directory_store.h"

namespace plumeria::cli {

nlohmann::json report(const mount::MountStatus& status);
nlohmann::json report(const serve::ServerStatus& status);
nlohmann::json report(const lockd::MemberStatus& status);
nlohmann::json report(const disk::RemoteDisk::Counters& counters);
nlohmann::json report(const disk::Space& space);
nlohmann::json report(const stores::DirectoryStore& store, const format::Superblock& superblock);

// Whether a mount's report says that changes were lost. False if its daemon is too old to say.
bool has_lost_changes(const nlohmann::json& mount);

std::string to_text(const nlohmann::json& report);
// What --json prints, with a final newline. Bytes that are not UTF-8 are replaced.
std::string to_json_text(const nlohmann::json& report);

}  // namespace plumeria::cli
