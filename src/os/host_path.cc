#include "os/host_path.h"

#include <sys/stat.h>

#include <cstdlib>
#include <filesystem>

namespace plumeria::os {

std::string absolute_path(const std::string& path) { return std::filesystem::absolute(path); }

std::string normal_path(const std::string& path) {
  std::string named = std::filesystem::absolute(path).lexically_normal();
  if (named.size() > 1 && named.back() == '/') named.pop_back();
  return named;
}

Result<std::string> real_directory(const std::string& path) {
  char* whole = ::realpath(path.c_str(), nullptr);
  if (whole == nullptr) return fail(Errc::no_entry, path);
  std::string result = whole;
  std::free(whole);
  struct stat what {};
  if (::stat(result.c_str(), &what) != 0) return fail(Errc::no_entry, path);
  if (!S_ISDIR(what.st_mode)) return fail(Errc::not_directory, path);
  return result;
}

bool has_entries(const std::string& directory) {
  std::error_code error;
  return !std::filesystem::is_empty(directory, error) && !error;
}

}  // namespace plumeria::os
