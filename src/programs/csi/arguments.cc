#include "programs/csi/arguments.h"

#include <absl/strings/ascii.h>
#include <absl/strings/numbers.h>
#include <absl/strings/str_cat.h>
#include <absl/strings/str_split.h>
#include <sys/mount.h>

#include <algorithm>
#include <climits>
#include <vector>

#include "node/fuse/mounting/mount_flags.h"
#include "schema/format/quota.h"

namespace plumeria::csi {

Result<VolumeId> VolumeId::parse(const std::string& text) {
  constexpr std::size_t bytes_max = 128;  // as in the specification
  const auto is_forbidden = [](char one) { return one == '/' || absl::ascii_iscntrl(one); };
  if (text.empty() || text.size() > bytes_max || text.starts_with('.') ||
      std::ranges::any_of(text, is_forbidden)) {
    return fail(Errc::invalid,
                "the name or id of a volume must have 1 to 128 bytes, and no slash, control "
                "character or leading dot");
  }
  return VolumeId(text);
}

Result<VolumePath> VolumePath::parse(const std::string& handle) {
  if (!handle.starts_with('/')) {
    TRY(const VolumeId id, VolumeId::parse(handle));
    return VolumePath(absl::StrCat("/volumes/", id.text(), "/data"));
  }
  constexpr std::size_t bytes_max = 512;
  const std::vector<std::string> names = absl::StrSplit(handle.substr(1), '/');
  const auto is_odd = [](const std::string& name) {
    return name.empty() || name.size() > NAME_MAX || name == "." || name == "..";
  };
  // Kubernetes splits the name of an attached volume at '^'.
  const auto is_forbidden = [](char one) { return one == '^' || absl::ascii_iscntrl(one); };
  if (handle.size() > bytes_max || std::ranges::any_of(names, is_odd) ||
      std::ranges::any_of(handle, is_forbidden)) {
    return fail(Errc::invalid,
                "the path of an existing directory must be in its shortest form, have 2 to 512 "
                "bytes, no name of over 255, and no ^ or control character");
  }
  // What lies in the first two can be deleted with somebody else's claim.
  if (names[0] == "volumes" || names[0] == "trash" || names[0] == ".snapshots") {
    return fail(Errc::invalid, "an existing directory must not lie in /" + names[0]);
  }
  return VolumePath(handle);
}

Result<std::int64_t> CapacityRange::choose() const {
  constexpr std::int64_t page = 4096, usual = 1 << 30;
  constexpr std::int64_t least = 3 * page;  // the volume's two directories, and one file
  constexpr std::int64_t most = format::no_limit - page;
  if (required < 0 || limit < 0) return fail(Errc::invalid, "a capacity cannot be negative");
  std::int64_t bytes = required;
  if (bytes == 0) bytes = admits(usual) ? usual : limit / page * page;
  bytes = (std::clamp(bytes, least, most) + page - 1) / page * page;
  if (admits(bytes)) return bytes;
  return fail_because(Errc::range, absl::StrCat("the capacity must be a multiple of ", page,
                                                " bytes, from ", least, " to ", most));
}

Result<PublishOptions> PublishOptions::parse(std::string_view flags, const std::string& group) {
  PublishOptions options;
  for (const auto& [name, value] : fuse::split_options(flags)) {
    if (value || name == "sync" || !fuse::apply_flag(name, options.flags)) {
      return fail(Errc::invalid, "a volume has no mount option " + name +
                                     "; it takes ro, nosuid, nodev, noexec and nosymfollow, and "
                                     "shares all others with the node's `plumeria mount`");
    }
  }
  // The node decides on access times.
  options.flags &= MS_RDONLY | MS_NOSUID | MS_NODEV | MS_NOEXEC | MS_NOSYMFOLLOW;
  if (!group.empty() && !absl::SimpleAtoi(group, &options.group.emplace())) {
    return fail(Errc::invalid, "the group " + group + " is not a number");
  }
  return options;
}

}  // namespace plumeria::csi
