// The arguments of the driver's calls, as values that have been checked. Nothing here does I/O.
//
// Errors  Errc::invalid, unless a comment names another.
#pragma once

#include <cstdint>
#include <optional>
#include <string>
#include <string_view>

#include "runtime/base/result.h"

namespace plumeria::csi {

// Is the name that the volume was created with, and always an ordinary name in a directory.
class VolumeId {
 public:
  static Result<VolumeId> parse(const std::string& text);
  const std::string& text() const { return text_; }

 private:
  explicit VolumeId(std::string text) : text_(std::move(text)) {}
  std::string text_;
};

// The capacities that a caller accepts, in bytes. 0 leaves that end open.
struct CapacityRange {
  std::int64_t required = 0, limit = 0;

  bool admits(std::int64_t bytes) const {
    return bytes >= required && (limit == 0 || bytes <= limit);
  }
  // A capacity in the range, in whole pages. Errc::range: there is none.
  Result<std::int64_t> choose() const;
};

struct PublishOptions {
  // `flags` are options of mount(8), separated by commas. `group` is a number, or empty.
  static Result<PublishOptions> parse(std::string_view flags, const std::string& group);

  unsigned long flags = 0;  // of mount(2); only those that forbid something
  std::optional<std::uint32_t> group;
};

}  // namespace plumeria::csi
