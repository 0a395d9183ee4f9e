#include "programs/csi/trash.h"

#include <absl/strings/str_cat.h>
#include <fcntl.h>
#include <unistd.h>

#include "runtime/base/log/log.h"
#include "runtime/os/process/child_command.h"

namespace plumeria::csi {
namespace {

// Removes one deleted volume from the trash. Pods have made its contents, which may be hostile. So
// the work is left to rm(1), which copes with any depth, and with symbolic links that appear
// meanwhile. rm gets its paths through the descriptor of the open directory, because the name in
// the trash could be given to another directory meanwhile.
Status remove_volume(const Directory& trash, const std::string& name) {
  TRY(const Directory volume, Volumes::open_deleted(trash, name));
  TRY(const auto entries, os::names_in(volume.path_in_proc()));
  for (const std::string& entry : entries) {
    os::RealExecutor executor;
    os::ChildCommand rm(executor);
    const std::string path = absl::StrCat(volume.path_in_proc(), "/", entry);
    TRY_STATUS(rm.start({"rm", "-rf", "--one-file-system", path}, {}, [&] { executor.stop(); }));
    executor.run();
  }
  return volume.check(::unlinkat(trash.fd(), name.c_str(), AT_REMOVEDIR), "remove");
}

void warn_unless_missing(const Status& done) {
  if (!done && done.error().code != Errc::no_entry) log_warning(done.error().message());
}

Status remove_volumes(const Directory& trash) {
  TRY(const auto names, os::names_in(trash.path_in_proc()));
  for (const std::string& name : names) warn_unless_missing(remove_volume(trash, name));
  return {};
}

}  // namespace

void Trash::wake() {
  const std::lock_guard held(mutex_);
  is_woken_ = true;
  woken_.notify_one();
}

void Trash::run(const std::stop_token& stop) {
  while (!stop.stop_requested()) {
    warn_unless_missing(volumes_.open_trash().and_then(remove_volumes));
    std::unique_lock held(mutex_);
    woken_.wait_for(held, stop, 1min, [this] { return std::exchange(is_woken_, false); });
  }
}

}  // namespace plumeria::csi
