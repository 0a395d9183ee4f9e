#include "runtime/os/file/host_path.h"

#include <sys/stat.h>

#include <cerrno>
#include <cstdlib>
#include <filesystem>

#include "runtime/os/file/host_file.h"
#include "runtime/os/file/mountinfo.h"

namespace plumeria::os {
namespace {

constexpr std::string_view no_working_directory = "/proc/deleted-working-directory/";

}  // namespace

std::string absolute_path(const std::string& path) {
  std::error_code error;
  std::string whole = std::filesystem::absolute(path, error);
  return error ? std::string(no_working_directory) + path : whole;
}

std::string normal_path(const std::string& path) {
  std::string named = absolute_path(path);
  if (named.starts_with(no_working_directory)) return named;  // ".." must not lead out of it.
  named = std::filesystem::path(named).lexically_normal();
  if (named.size() > 1 && named.back() == '/') named.pop_back();
  return named;
}

Result<std::string> real_directory(const std::string& path) {
  char* whole = ::realpath(path.c_str(), nullptr);
  if (whole == nullptr && (errno == EACCES || errno == ENOTCONN || errno == EIO)) {
    return fail(host_error(errno, "look it up", path));
  }
  if (whole == nullptr) return fail(Errc::no_entry, path);
  std::string result = whole;
  std::free(whole);
  struct stat what{};
  if (::stat(result.c_str(), &what) != 0) return fail(Errc::no_entry, path);
  if (!S_ISDIR(what.st_mode)) return fail(Errc::not_directory, path);
  return result;
}

bool has_entries(const std::string& directory) {
  std::error_code error;
  return !std::filesystem::is_empty(directory, error) && !error;
}

std::optional<std::string> link_target(const std::string& path) {
  std::error_code error;
  std::string target = std::filesystem::read_symlink(path, error);
  if (error) return std::nullopt;
  return target;
}

PathToReopen::PathToReopen(const std::string& path) {
  std::error_code ignored;
  name_ = absolute_path(path);
  // After a restart of the daemon a mount may already cover the path. Then it is not resolved.
  real_at_first_ = name_;
  if (check()) real_at_first_ = std::filesystem::weakly_canonical(name_, ignored);
}

Status PathToReopen::check() const {
  bool is_covered = false;
  for (const MountInfo& mount : read_mountinfo()) {
    if (!mount.is_plumeria()) continue;
    const std::string point = std::filesystem::path(mount.directory) / "";
    is_covered |= (name_ + '/').starts_with(point) || (real_at_first_ + '/').starts_with(point);
  }
  if (!is_covered) return {};
  return fail_because(Errc::not_permitted, name_ + " lies on a Plumeria mount");
}

}  // namespace plumeria::os
