#include "programs/access/restore.h"

#include <absl/strings/match.h>
#include <absl/strings/str_cat.h>
#include <absl/strings/str_replace.h>

#include "runtime/os/process/this_process.h"
#include "virtual_disk/disk/restore_mark.h"

namespace plumeria::access {
namespace {

Error with_state_of(Runtime& runtime, OpenStore& store, const Error& error) {
  std::string text = error.message();
  if (error.code != Errc::in_use && !store.is_tentative()) {
    const auto whole = runtime.run(disk::check_not_half_restored(store.disk()));
    if (!whole && whole.error().message() != text) {
      absl::StrAppend(&text, "; ", whole.error().message());
    }
  }
  // The layers below do not know the name, and the user should be able to paste the command.
  const std::string rollback = absl::StrCat("rollback ", store.name());
  absl::StrReplaceAll({{"rollback STORE", rollback}}, &text);
  if (!absl::StartsWith(text, store.name() + ":")) text = absl::StrCat(store.name(), ": ", text);
  return fail_because(error.code, std::move(text)).error();
}

}  // namespace

Status run_restore(Runtime& runtime, OpenStore& store, const std::string& command,
                   const RestoreJob& job) {
  Status outcome = job(store.disk(), {store.is_shared(), os::process_label(command)});
  if (!outcome) outcome = fail(with_state_of(runtime, store, outcome.error()));
  const Status closed = runtime.run(store.close(!outcome));
  return outcome ? closed : outcome;
}

}  // namespace plumeria::access
