#include "runtime/os/process/life_note.h"

#include <absl/strings/str_cat.h>
#include <fcntl.h>
#include <sys/file.h>
#include <sys/stat.h>
#include <unistd.h>

#include <utility>

#include "runtime/os/process/this_process.h"

namespace plumeria::os {

LifeNote::LifeNote(std::string path, const std::string& text) : path_(std::move(path)) {
  FileDescriptor file(::open(path_.c_str(), O_RDWR | O_CREAT | O_NOFOLLOW | O_CLOEXEC, 0600));
  struct stat status{};
  if (!file || ::flock(file.get(), LOCK_EX | LOCK_NB) != 0 || ::fstat(file.get(), &status) != 0) {
    return;
  }
  file_ = std::move(file);
  const std::string boot = boot_id();
  if (boot.empty()) return;
  const std::string origin = absl::StrCat(boot, " ", status.st_dev, " ", status.st_ino, " ");
  std::string found(host_block, '\0');
  const ssize_t size = ::read(file_.get(), found.data(), found.size());
  found.resize(size < 0 ? 0 : static_cast<std::size_t>(size));
  if (found.starts_with(origin)) of_predecessor_ = found.substr(origin.size());
  const std::string note = origin + text;
  if (::ftruncate(file_.get(), 0) == 0) (void)write_at(file_.get(), path_, 0, as_bytes(note));
}

LifeNote::~LifeNote() {
  if (file_) ::unlink(path_.c_str());
}

}  // namespace plumeria::os
