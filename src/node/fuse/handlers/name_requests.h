// The requests that find, list, make and remove names (docs/design/kernel.md, "Dentries"). Each
// inode that a reply names counts as a lookup until the kernel forgets it.
#pragma once

#include <map>
#include <string>
#include <utility>

#include "node/fuse/handlers/attribute_requests.h"
#include "node/fuse/handlers/handler.h"
#include "node/fuse/handlers/placeholders.h"
#include "node/fuse/takeover/saved_session.h"

namespace plumeria::fuse {

class NameRequests : public Handler {
 public:
  NameRequests(CacheParts& cache, AttributeRequests& attributes, Placeholders& placeholders)
      : Handler(cache), attributes_(attributes), placeholders_(placeholders) {}

  Task<void> lookup(Request request, std::string name);
  Task<void> readdir(Request request, fuse_read_in in);
  Task<void> readlink(Request request);
  Task<void> make(Request request, std::string name, std::uint32_t mode, std::uint32_t rdev);
  Task<void> symlink(Request request, std::string name, std::string target);
  Task<void> link(Request request, fs::InodeNumber inode, std::string name);
  Task<void> create(Request request, std::string name, fuse_create_in in);
  Task<void> remove(Request request, std::string name);
  Task<void> rename(Request request, std::string name, std::string new_name, std::uint32_t flags);

  // For a take-over.
  void save(SavedSession& saved) const;
  void restore(const SavedSession& saved);

 private:
  using Made = Result<fs::Covered<fs::Attributes>>;
  // Which parts of an entry the kernel may cache.
  struct Covered {
    bool name = false, attributes = false;
  };

  // Records an entry that the next reply gives to the kernel, and encodes it.
  fuse_entry_out add_entry(const Request& request, std::string_view name,
                           const fs::Attributes& attributes, Covered covered);
  // Records that the next reply gives no live file for this name, and returns the timeout.
  Duration add_absence(const Request& request, std::string_view name, bool is_covered);
  void reply_entry(const Request& request, std::string_view name, const fs::Attributes& attributes,
                   Covered covered);
  void reply_found(const Request& request, std::string_view name, const fs::Attributes& attributes,
                   Covered covered);
  bool may_cache_name(const Request& request, std::string_view name,
                      const fs::Covered<fs::Attributes>& made);
  bool needs_correction(const fs::Attributes& file);
  Task<void> repeat_what_is_held(Request request, std::string name);
  void reply_made(const Request& request, std::string_view name, const Made& made);
  bool is_beyond_root(std::string_view name, fs::InodeNumber inode) const;
  void refuse_creation(const Request& request, const std::string& name, const Error& error);
  bool is_second_create(const Request& request, const std::string& name);

  AttributeRequests& attributes_;
  Placeholders& placeholders_;
  // The names whose creation was refused with ESTALE, and when.
  std::map<std::pair<fs::InodeNumber, std::string>, TimePoint> refused_creates_;
};

}  // namespace plumeria::fuse
