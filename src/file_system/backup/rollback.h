// Makes a store that nobody uses equal to one of its snapshots, in place.
//
// Only what differs is written, by ordinary writes. So all snapshots stay, also those that are
// newer, and a later rollback can go forward to them. If the name is that of an interrupted receive
// whose stream had arrived, that receive is finished.
//
// Ownership   Borrows the disk until the call returns.
// Threads     The executor's.
// Errors      Those of backup/restore.h, which also says what a crash leaves. Any error after the
//             first change leaves the store half restored, and another rollback repairs that.
#pragma once

#include <cstdint>
#include <string>

#include "file_system/backup/restore.h"

namespace plumeria::backup {

// Returns the bytes that it has written. Errc::no_entry: there is no snapshot of that name.
// Errc::no_space, before anything is changed, if the disk has too little room.
Task<Result<std::uint64_t>> roll_back(World world, disk::VirtualDisk& disk, std::string name,
                                      RestoreOptions options);

}  // namespace plumeria::backup
