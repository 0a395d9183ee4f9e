// A mount's answer to admin::AskEntry, with which `who` walks along a path. A lookup through the
// kernel would take the very lock that `who` asks about, and wait for it without a limit.
//
// Threads    The executor's.
#pragma once

#include "file_system/fs/operations.h"
#include "node/mount/mount.h"
#include "programs/admin/message.h"
#include "programs/admin/questions.h"
#include "runtime/base/coro/task.h"
#include "runtime/base/world.h"

namespace plumeria::observe {

// Answers within a second. If the lookup takes longer, the answer names the inode whose lock it
// waits for (`blocked`), and the lookup goes on in `tasks`, which must be destroyed before the
// mount. `root` is the directory in which to look if the question's `directory` is 0.
Task<admin::AnswerTo<admin::AskEntry>> answer_entry(World world, mount::Mount& mount,
                                                    fs::InodeNumber root, TaskScope& tasks,
                                                    admin::AskEntry question);

}  // namespace plumeria::observe
