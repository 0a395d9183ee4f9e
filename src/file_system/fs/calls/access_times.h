// The access times that a mount shows, and which reads change them (docs/design/access-times.md).
// A file's access time is the later of its inode's and of its entry in the table, if that counts.
//
// Invariant  A read takes no lock for its access time, and changes no inode.
// Ownership  Borrows everything in AccessTimesUses.
// Threads    The executor's.
#pragma once

#include <optional>
#include <type_traits>
#include <vector>

#include "file_system/fs/data/file/inodes.h"
#include "file_system/fs/upcalls.h"
#include "lock_service/clerk/changes/access_pages.h"

namespace plumeria::fs {

struct AccessTimesUses {
  clerk::Clerk& clerk_;
  Upcalls& upcalls_;
  Lease& lease_;
  const FileTable& files_;
  Inodes& inodes_;
};

class AccessTimes : private AccessTimesUses {
 public:
  explicit AccessTimes(AccessTimesUses uses);
  ~AccessTimes() { pages_.set_listener({}); }
  AccessTimes(const AccessTimes&) = delete;
  AccessTimes& operator=(const AccessTimes&) = delete;

  bool note_read(InodeNumber inode);  // See Operations::note_read().
  // The inode's lock has come, so its attributes will probably be asked for.
  void prefetch(InodeNumber inode) { (void)pages_.request(raw(inode)); }

  // Makes a call that changes nothing, and gives the attributes in its reply their access times. If
  // a page of the table is missing, it waits for that without pins, and makes the call again.
  template <class Call>
  std::invoke_result_t<Call> shown_by(Call call) {
    for (;;) {
      auto reply = co_await call();
      const std::optional<InodeNumber> unknown = reply ? add_to(*reply) : std::nullopt;
      if (!unknown) co_return std::move(reply);
      reply->pins.clear();
      co_await pages_.wait_for(raw(*unknown));
    }
  }
  // For the reply to a change, which cannot be repeated. If the page is missing, the attributes
  // are marked as not to be cached.
  void show(Attributes& file) { file.is_lasting &= !add_to(file); }

 private:
  // Each returns an inode whose page has yet to come, if there is any.
  std::optional<InodeNumber> add_to(Attributes& file);
  std::optional<InodeNumber> add_to(Covered<Attributes>& reply) { return add_to(reply.value); }
  std::optional<InodeNumber> add_to(Operations::LookupReply& reply);
  std::optional<InodeNumber> add_to(Covered<std::vector<DirectoryEntry>>& reply);
  WallTime time_of(const Attributes& file, const lock::AccessTime& entry);

  clerk::AccessPages& pages_ = clerk_.access_pages();
};

}  // namespace plumeria::fs
