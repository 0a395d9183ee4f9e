#include "runtime/os/file/mountinfo.h"

#include <absl/strings/escaping.h>
#include <absl/strings/numbers.h>
#include <absl/strings/str_split.h>

#include <algorithm>
#include <fstream>

namespace plumeria::os {
namespace {

// The table has blanks and backslashes as octal escapes.
std::string unescaped_field(const std::string& field) {
  std::string text;
  return absl::CUnescape(field, &text, nullptr) ? text : std::string();
}

}  // namespace

std::vector<MountInfo> read_mountinfo() {
  std::ifstream table("/proc/self/mountinfo");
  std::vector<MountInfo> all;
  for (std::string line; std::getline(table, line);) {
    // The fields: id, parent, device, root, mount point, flags, …, "-", type, source, options.
    const std::vector<std::string> fields = absl::StrSplit(line, ' ');
    const auto dash = std::ranges::find(fields, "-");
    if (dash - fields.begin() < 6 || fields.end() - dash < 4) continue;
    MountInfo mount{.root = unescaped_field(fields[3]),
                    .directory = unescaped_field(fields[4]),
                    .mount_options = fields[5],
                    .type = dash[1],
                    .source = unescaped_field(dash[2]),
                    .superblock_options = dash[3]};
    const std::pair<std::string, std::string> device = absl::StrSplit(fields[2], ':');
    if (absl::SimpleAtoi(device.first, &mount.device_major) &&
        absl::SimpleAtoi(device.second, &mount.device_minor)) {
      all.push_back(std::move(mount));
    }
  }
  return all;
}

}  // namespace plumeria::os
