// What the daemon of a mount leaves beside its admin socket for the other commands of the machine.
// They can read it while the daemon hangs or after it was killed, so no mount has to wait for the
// daemon of another store.
//
// Threads  Any. No call waits for a daemon.
#pragma once

#include <array>
#include <cstdint>
#include <memory>
#include <optional>
#include <string>

#include "node/fuse/mounting/mount_table.h"
#include "runtime/os/net/local_sockets.h"

namespace plumeria::access {

struct MountNote {
  std::uint64_t store = 0;  // store_mark(); 0: no other mount is to share this one
  std::string journal;      // the name of its file; empty: none
};

// Stands for a store's uuid in the notes of one user, which another user thus cannot just repeat.
std::uint64_t store_mark(const std::array<std::uint64_t, 2>& uuid, std::uint32_t owner);
// The note stays for as long as the result lives. Null if there is no place for it.
std::unique_ptr<os::SocketNote> publish_note(std::uint32_t connection, const MountNote& note);
// Nothing for a daemon of release 1.3, or one whose sockets are in a directory of its own choice.
std::optional<MountNote> note_of(const fuse::MountEntry& mount);
// Whether this user's daemon still serves a mount with this store_mark() that has been detached
// from this mount namespace, as by `umount -l`.
bool has_detached_mount(std::uint64_t store);

}  // namespace plumeria::access
