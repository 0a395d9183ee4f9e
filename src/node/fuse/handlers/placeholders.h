// Placeholder inodes. One stands for a file that the kernel may still hold under a former name, so
// that rename(2) sees two inodes and sends its request (docs/design/kernel.md, "Two renames").
//
// A placeholder has the file's attributes and a node id that is given once. Nothing of it is
// cached. What needs the kernel's real inode gets ESTALE, after which the kernel starts the call
// over.
#pragma once

#include <absl/container/flat_hash_map.h>

#include <optional>

#include "node/fuse/handlers/handler.h"
#include "node/fuse/takeover/saved_session.h"

namespace plumeria::fuse {

class Placeholders : public Handler {
 public:
  using Handler::Handler;

  // Answers the LOOKUP with a new placeholder.
  void reply(const Request& request, std::string_view name, const fs::Attributes& file);
  // The placeholder that the request is about, if any. It must then go to answer().
  std::optional<fs::InodeNumber> named_by(const Request& request, Arguments arguments) const;
  Task<void> answer(Request request, fs::InodeNumber node);
  // Returns false if this is no placeholder.
  bool forget(fs::InodeNumber node) { return by_node_.erase(node) > 0; }

  // For a take-over.
  void save(SavedSession& saved) const;
  void restore(const SavedSession& saved);

 private:
  struct Placeholder {
    Name name;
    fs::Attributes file;
    fs::InodeNumber former_parent{};
  };

  absl::flat_hash_map<fs::InodeNumber, Placeholder> by_node_;
};

}  // namespace plumeria::fuse
