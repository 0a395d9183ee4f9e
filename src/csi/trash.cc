#include "csi/trash.h"

#include <absl/strings/str_cat.h>

#include "base/log/log.h"
#include "os/process/child_command.h"

namespace plumeria::csi {
namespace {

// Pods have made these trees. rm(1) copes with any depth, and with links that appear meanwhile.
Status remove_entries(const Directory& trash) {
  TRY(const auto names, os::names_in(trash.path_in_proc()));
  for (const std::string& name : names) {
    os::RealExecutor executor;
    os::ChildCommand rm(executor);
    const std::string path = absl::StrCat(trash.path_in_proc(), "/", name);
    TRY_STATUS(rm.start({"rm", "-rf", "--one-file-system", path}, {}, [&] { executor.stop(); }));
    executor.run();
    if (rm.exit_code() != 0) log_warning(absl::StrCat("cannot remove ", trash.path(), "/", name));
  }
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
    const Status emptied = volumes_.open_trash().and_then(remove_entries);
    if (!emptied && emptied.error().code != Errc::no_entry) log_warning(emptied.error().message());
    std::unique_lock held(mutex_);
    woken_.wait_for(held, stop, 1min, [this] { return std::exchange(is_woken_, false); });
  }
}

}  // namespace plumeria::csi
