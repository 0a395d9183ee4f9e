// Watches a check or a repair: it shows the progress, and may stop a repair.
#pragma once

#include <cstdint>
#include <string_view>

namespace plumeria::fsck {

class Observer {
 public:
  virtual ~Observer() = default;
  // Called often. `done` counts the items after which the phase is named.
  virtual void progress(std::string_view phase, std::uint64_t done) = 0;
  // Called often while a scrub reads the data of files. Both are bytes.
  virtual void data_progress(std::uint64_t /*done*/, std::uint64_t /*total*/) {}
  // Called before each write of a repair. Returning true stops the repair.
  virtual bool wants_end() = 0;
};

}  // namespace plumeria::fsck
