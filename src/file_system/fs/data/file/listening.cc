#include "file_system/fs/data/file/listening.h"

#include "lock_service/clerk/changes/notices.h"

namespace plumeria::fs {
namespace {

constexpr Duration listening_pause = 1s;

}  // namespace

// The lock may have been granted only after the file was closed.
Listening::Listening(ListeningUses uses) : ListeningUses(uses) {
  clerk_.notices().set_listener([this](const lock::FileChange& change, Callback done) {
    const InodeNumber inode{change.inode};
    release_unless_needed(inode);
    if (needs_lock(inode)) {
      upcalls_.follow_file(change, std::move(done));
    } else {
      done();
    }
  });
}

Listening::~Listening() { clerk_.notices().set_listener({}); }

bool Listening::has_reader(InodeNumber inode) const {
  const Handles& handles = files_[inode].handles();
  return handles.count > handles.writers || handles.mappers > 0;
}

bool Listening::needs_lock(InodeNumber inode) const {
  return files_[inode].is_open() && clerk_.notices().are_available() &&
         (!paused_.contains(inode) || has_reader(inode));
}

void Listening::release_unless_needed(InodeNumber inode) {
  if (clerk_.held(listener_lock(inode)) != Mode::none && !needs_lock(inode)) {
    clerk_.give_back(listener_lock(inode));
  }
}

void Listening::append_has_raced(InodeNumber inode) {
  if (has_reader(inode) || clerk_.held(listener_lock(inode)) == Mode::none) return;
  if (!paused_.insert(inode).second) return;
  pause_ends_.emplace_back(world_.clock.now() + listening_pause, inode);
  next_pause_end_.set(pause_ends_.front().first);
  release_unless_needed(inode);
}

// To catch up, the kernel takes the inode's lock. Its release then takes the listener lock again.
void Listening::end_pauses() {
  while (!pause_ends_.empty() && pause_ends_.front().first <= world_.clock.now()) {
    const InodeNumber inode = pause_ends_.front().second;
    pause_ends_.pop_front();
    paused_.erase(inode);
    if (needs_lock(inode) && !lease_.is_stopping()) upcalls_.follow_file({raw(inode)}, [] {});
  }
  if (!pause_ends_.empty()) next_pause_end_.set(pause_ends_.front().first);
}

}  // namespace plumeria::fs
