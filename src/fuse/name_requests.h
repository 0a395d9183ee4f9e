// Requests of the kernel that find, make and remove names: each becomes a call of fs::Operations
// and a reply. What a reply names counts as a lookup, until the kernel forgets it.
//
// Threads     The executor's. Ownership: borrows all that it is made with.
#pragma once

#include <map>
#include <optional>
#include <string>

#include "base/task.h"
#include "fuse/data_requests.h"
#include "fuse/encode.h"
#include "fuse/replies.h"
#include "fuse/stand_ins.h"
#include "fuse/thread_state.h"

namespace plumeria::fuse {

class NameRequests {
 public:
  NameRequests(fs::Operations& operations, KernelCache& cache, Replies& replies,
               DataRequests& data);

  Task<void> lookup(Request request, std::string name);
  Task<void> readlink(Request request);
  Task<void> make(Request request, std::string name, std::uint32_t mode, std::uint32_t rdev);
  Task<void> symlink(Request request, std::string name, std::string target);
  Task<void> link(Request request, std::uint64_t inode, std::string name);
  Task<void> remove(Request request, std::string name);
  Task<void> rename(Request request, std::string name, std::uint64_t new_parent,
                    std::string new_name, std::uint32_t flags);
  Task<void> create(Request request, std::string name, fuse_create_in in);
  Task<void> readdir(Request request, fuse_read_in in, bool plus);
  void forget(std::uint64_t inode, std::uint64_t count);

 private:
  // What a name leads to, when the kernel may be told its size.
  Task<Result<fs::Operations::LookupReply>> find(fs::InodeNumber parent, const std::string& name);
  int reply_found(const Request& request, const std::string& name, const fs::Attributes& attributes,
                  Validity validity);
  Task<void> wait_for_old_parent(const Request& request, const fs::Attributes& directory);
  Task<LookupPurpose> purpose_of(const Request& request);
  bool is_second_try(const Request& request, fs::Dentry dentry) const;  // of a refused RENAME
  bool wants_stand_in(const Request& request, fs::Dentry dentry, const LookupPurpose& he,
                      const fs::Attributes& file) const;
  bool is_what_kernel_moves(std::uint32_t thread, bool changes_parent, const fs::Attributes& file,
                            fs::Dentry dentry) const;
  void reply_stand_in(const Request& request, fs::Dentry dentry, const fs::Attributes& attributes);
  void answer_lookups_from(fs::InodeNumber directory, const UntakenListings::Entries& entries);
  // Whether so many names that are about to be told are to be cached. Nothing is awaited between
  // this and the reply.
  bool grant_names(const std::vector<clerk::Pin>& pins, fs::InodeNumber directory,
                   std::size_t names);
  bool grant_name(const std::vector<clerk::Pin>& pins, fs::InodeNumber directory,
                  std::string_view name);
  bool may_keep(const fs::Attributes& attributes) const;  // that come with a name, if covered
  Task<std::optional<fs::InodeNumber>> directory_at(fs::InodeNumber parent, std::string name);
  // An entry for the kernel to keep, which counts as a lookup.
  int reply_entry(const Request& request, std::string_view name, const fs::Attributes& attributes,
                  Validity validity);
  // Of a name that was made, with or without an inode (docs/kernel.md, "Attributes"). Whether it
  // was taken.
  bool reply_linked(const Request& request, std::string_view name,
                    const Result<fs::Covered<fs::Attributes>>& made, Validity validity);
  void reply_created(const Request& request, std::string_view name,
                     const Result<fs::Covered<fs::Attributes>>& made);

  fs::Operations& operations_;
  KernelCache& cache_;
  Replies& replies_;
  DataRequests& data_;
  StandIns stand_ins_;
  struct Lookup {
    const Request& request;
    const std::string& name;
  };
  std::map<std::uint64_t, Lookup> unanswered_lookups_;  // by the request's number
};

}  // namespace plumeria::fuse
