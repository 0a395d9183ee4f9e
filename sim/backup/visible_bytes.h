// The judge of what a stream may have: all bytes that a user can get out of a tree.
#pragma once

#include <sys/stat.h>

#include <set>
#include <string>

#include "sim/cluster/kernel/model.h"

namespace plumeria::sim {

struct VisibleBytes {
  std::string contents;  // of regular files, each once
  std::string others;    // names, attributes and the targets of symlinks
  std::set<InodeNumber> seen;
};

inline Task<Status> collect_visible(Kernel* kernel, std::string path, VisibleBytes* all) {
  CO_TRY(const fs::Attributes file, co_await kernel->stat(path));
  all->others += path + "\n";
  if (!all->seen.insert(file.inode).second) co_return Status();
  CO_TRY(const std::vector<std::string> names, co_await kernel->listxattr(path));
  for (const std::string& name : names) {
    CO_TRY(const std::optional<Bytes> value, co_await kernel->getxattr(path, name));
    all->others += name + "\n" + std::string(as_text(value.value())) + "\n";
  }
  if (S_ISLNK(file.mode)) {
    CO_TRY(const std::string target, co_await kernel->readlink(path));
    all->others += target + "\n";
  } else if (S_ISREG(file.mode)) {
    CO_TRY(const Descriptor open, co_await kernel->open(path, OpenFlags{}, 0));
    const auto size = static_cast<std::uint32_t>(file.size + 1);
    CO_TRY(const Bytes content, co_await kernel->pread(open, 0, size));
    all->contents += as_text(content);
    CO_TRY_STATUS(co_await kernel->close(open));
  } else if (S_ISDIR(file.mode)) {
    CO_TRY(const std::vector<ListedName> entries, co_await kernel->list(path));
    for (const ListedName& entry : entries) {
      const std::string below = path.empty() ? entry.name : path + "/" + entry.name;
      CO_TRY_STATUS(co_await collect_visible(kernel, below, all));
    }
  }
  co_return Status();
}

}  // namespace plumeria::sim
