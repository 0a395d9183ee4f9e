// The arguments of the calls that Kubernetes makes to the CSI driver, plumeria-csi(8), as values
// that have been checked. Nothing here does I/O.
//
// Errors  Errc::invalid, unless a comment names another.
#pragma once

#include <cstdint>
#include <optional>
#include <string>
#include <string_view>

#include "runtime/base/result.h"

namespace plumeria::csi {

// A volume's id is the name that it was created with. It is safe to use as a name in a directory:
// it has 1 to 128 bytes, and no slash, control character or leading dot.
class VolumeId {
 public:
  static Result<VolumeId> parse(const std::string& text);
  const std::string& text() const { return text_; }

 private:
  explicit VolumeId(std::string text) : text_(std::move(text)) {}
  std::string text_;
};

// The directory that pods see, as a path below the driver's root. Kubernetes names it by a handle,
// which is a VolumeId, or else begins with a slash and is the path of an *existing* directory.
// Creating, expanding and deleting take only a VolumeId, so they cannot reach such a directory.
class VolumePath {
 public:
  static Result<VolumePath> parse(const std::string& handle);
  const std::string& text() const { return text_; }  // "/volumes/ID/data", or the handle
  bool is_existing() const { return !text_.starts_with("/volumes/"); }

 private:
  explicit VolumePath(std::string text) : text_(std::move(text)) {}
  std::string text_;
};

// The capacities that a caller accepts, in bytes. 0 leaves that end open.
struct CapacityRange {
  std::int64_t required = 0, limit = 0;

  bool admits(std::int64_t bytes) const {
    return bytes >= required && (limit == 0 || bytes <= limit);
  }
  // Returns the smallest capacity in the range that is a multiple of 4 KiB and at least 12 KiB. If
  // `required` is 0, it aims at 1 GiB instead, or as much as `limit` allows. Errc::range: the range
  // has no such capacity.
  Result<std::int64_t> choose() const;
};

struct PublishOptions {
  // `flags` are options of mount(8), separated by commas. `group` is a number, or empty.
  static Result<PublishOptions> parse(std::string_view flags, const std::string& group);

  unsigned long flags = 0;  // only MS_RDONLY, MS_NOSUID, MS_NODEV, MS_NOEXEC and MS_NOSYMFOLLOW
  // The group to which a writable publication gives the volume's directory.
  std::optional<std::uint32_t> group;
};

}  // namespace plumeria::csi
