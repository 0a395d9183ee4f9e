#include "node/mount/subdirectory.h"

#include <absl/strings/str_cat.h>
#include <absl/strings/str_split.h>
#include <sys/stat.h>

#include <vector>

namespace plumeria::mount {
namespace {

std::vector<std::string> components_of(const std::string& path) {
  return absl::StrSplit(path, '/', absl::SkipEmpty());
}

}  // namespace

Result<std::string> normal_subdirectory(const std::string& path) {
  std::string normal;
  for (const std::string& name : components_of(path)) {
    if (name == "..") return fail(Errc::invalid, "subdir=" + path + " must not contain \"..\"");
    if (name != ".") absl::StrAppend(&normal, "/", name);
  }
  return normal;
}

Task<Result<fs::Covered<fs::Attributes>>> find_subdirectory(fs::Operations& operations,
                                                            std::string path) {
  const std::vector<std::string> names = components_of(path);
  CO_TRY(fs::Covered<fs::Attributes> reached, co_await operations.getattr(fs::root_inode));
  std::string walked = "subdirectory ";
  for (const std::string& name : names) {
    absl::StrAppend(&walked, "/", name);
    reached.pins.clear();  // The next lookup takes its locks in their order.
    auto found = co_await operations.lookup(reached.value.inode, name);
    if (!found) co_return fail(found.error().code, walked);
    if (!found->attributes) co_return fail(Errc::no_entry, walked);
    if (!S_ISDIR(found->attributes->mode)) co_return fail(Errc::not_directory, walked);
    reached.value = *found->attributes;
    reached.pins = std::move(found->pins);
  }
  co_return reached;
}

}  // namespace plumeria::mount
