// What a daemon tells about itself: as JSON for programs, from it as text for people.
//
// The members of the JSON are documented in plumeria-status(1); bytes and milliseconds where the
// name ends in nothing else.
#pragma once

#include <nlohmann/json.hpp>
#include <string>

#include "disk/remote_disk.h"
#include "format/superblock.h"
#include "lockd/member.h"
#include "mount/mount.h"
#include "serve/server.h"
#include "store/directory/directory_store.h"

namespace plumeria::cli {

nlohmann::json report(const mount::MountStatus& status);
nlohmann::json report(const serve::ServerStatus& status);
nlohmann::json report(const lockd::MemberStatus& status);
nlohmann::json report(const disk::RemoteDisk::Counters& counters);
nlohmann::json report(const stores::DirectoryStore& store, const format::Superblock& superblock);

// Of the report of a mount; false if its daemon is too old to tell.
bool has_lost_changes(const nlohmann::json& mount);

std::string to_text(const nlohmann::json& report);
// What --json prints, with the end of its last line. Bytes of names that are no UTF-8 are replaced.
std::string to_json_text(const nlohmann::json& report);

}  // namespace plumeria::cli
