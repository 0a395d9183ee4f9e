#include "programs/access/local/journal_file.h"

#include <absl/strings/str_cat.h>

#include <vector>

#include "runtime/base/checksum.h"
#include "runtime/os/loop/real_world.h"
#include "runtime/os/net/local_sockets.h"
#include "runtime/os/process/this_process.h"

namespace plumeria::access {
namespace {

using How = os::MappedFile::How;

Result<std::unique_ptr<JournalFile>> open_journal(const std::string& path, How how) {
  TRY(os::MappedFile file,
      os::MappedFile::open(path, how, fs::Journal::size_default, fs::Journal::size_min));
  return std::make_unique<JournalFile>(std::move(file));
}

std::string prefix_of(const std::string& directory) {
  return absl::StrCat(absl::Hex(checksum(as_bytes(directory))), "-");
}

std::string text_of(const JournalFile::Uuid& store) {
  return absl::StrCat(absl::Hex(store[0] ^ store[1]), "-");
}

std::string unique_text() { return absl::StrCat(absl::Hex(os::RealRandom().next())); }

// Returns one that has something in it. Those that are empty get removed on the way.
std::unique_ptr<JournalFile> find_abandoned(const std::string& part_of_name) {
  const std::string sockets = os::socket_directory();
  for (const std::string& name : os::names_in(sockets).value_or(std::vector<std::string>())) {
    if (!name.contains(part_of_name) || !name.ends_with(".journal")) continue;
    auto file = open_journal(absl::StrCat(sockets, "/", name), How::abandoned);
    if (file && (*file)->journal().has_contents()) return *std::move(file);
  }
  return nullptr;
}

}  // namespace

Result<std::unique_ptr<JournalFile>> JournalFile::take(const std::string& directory,
                                                       const Uuid& store, bool is_new,
                                                       bool may_be_shared) {
  os::make_socket_directory();
  if (!os::is_socket_directory_trusted()) {
    return fail_because(Errc::access, os::socket_directory() + " is not a directory of this user");
  }
  const std::string prefix = prefix_of(directory) + text_of(store);
  if (std::unique_ptr<JournalFile> left = is_new ? nullptr : find_abandoned(prefix)) return left;
  const std::string sharing = may_be_shared ? "shared-" : "";
  if (!is_new && may_be_shared) {
    if (std::unique_ptr<JournalFile> left = find_abandoned(text_of(store) + sharing)) return left;
  }
  const std::string name = absl::StrCat(prefix, sharing, unique_text(), ".journal");
  return open_journal(absl::StrCat(os::socket_directory(), "/", name), How::create);
}

Result<std::unique_ptr<JournalFile>> JournalFile::share(const std::string& path) {
  TRY(std::unique_ptr<JournalFile> file, open_journal(path, How::share));
  file->keep(true);
  return file;
}

bool JournalFile::has_leftovers(const std::string& directory) {
  return is_left_over(prefix_of(directory));
}

bool JournalFile::has_leftovers(const std::string& directory, const Uuid& store) {
  return is_left_over(prefix_of(directory) + text_of(store));
}

bool JournalFile::is_left_over(const std::string& name) {
  return !name.empty() && os::is_socket_directory_trusted() && find_abandoned(name) != nullptr;
}

JournalFile::JournalFile(os::MappedFile file)
    : file_(std::move(file)),
      journal_({.bytes = file_.bytes(),
                .boot = checksum(as_bytes(os::boot_id())),
                .allocate = [this](std::size_t size) { return file_.allocate(size); },
                .set_aside =
                    [this] {
                      const std::string copy = absl::StrCat(path(), ".", unique_text(), ".refused");
                      const Status copied = file_.copy_to(copy);
                      return copied ? copy : "no file (" + copied.error().message() + ")";
                    }}) {}

JournalFile::~JournalFile() {
  if (!is_kept_ && !journal_.has_contents()) file_.remove();
}

}  // namespace plumeria::access
