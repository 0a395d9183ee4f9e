#include "file_system/fs/data/file/running_programs.h"

#include "lock_service/clerk/changes/notices.h"
#include "lock_service/clerk/changes/use_questions.h"

namespace plumeria::fs {

// A program that has exited still has its handle until the kernel's RELEASE has been handled.
RunningPrograms::RunningPrograms(RunningProgramsUses uses) : RunningProgramsUses(uses) {
  clerk_.use_questions().set_holder([this](const lock::UseQuestion& question, Callback claim) {
    upcalls_.after_closes(inode_of(question.name), [this, alive = std::weak_ptr(alive_), question,
                                                    claim = std::move(claim)]() mutable {
      if (!alive.expired()) answer(question.name, question.generation, std::move(claim));
    });
  });
}

RunningPrograms::~RunningPrograms() { clerk_.use_questions().set_holder({}); }

// After a lost lease, the handles may be those of an earlier file with this number.
void RunningPrograms::answer(LockName use_lock, std::uint64_t generation, Callback claim) {
  const std::uint64_t opened = files_[inode_of(use_lock)].handles().generation;
  if (needs(use_lock) && (generation == 0 || generation == opened)) {
    claim();
  } else {
    clerk_.give_back(use_lock);
  }
}

// While a lock server rebuilds its table, only writers of executable files wait for all reports.
// A redo makes calls that have passed this check already.
Status RunningPrograms::check(const BlockRef& inode, Use use) const {
  const lock::FileUsers users = clerk_.use_questions().users(raw(number_of(inode.bytes())));
  const lock::Others others = use == Use::run ? users.writers : users.runners;
  const bool is_clear = others == lock::Others::none || lease_.is_redoing() ||
                        !clerk_.notices().are_available() ||
                        (others == lock::Others::unknown && !is_executable(inode));
  return is_clear ? Status() : fail(Errc::text_busy);
}

Task<Status> RunningPrograms::ask(InodeNumber inode, Use use) {
  std::uint64_t generation = 0;
  if (const BlockRef block = inodes_.cached(inode)) {
    generation = InodeView(block.bytes()).generation();
  }
  const LockName name = use == Use::run ? writer_lock(inode) : runner_lock(inode);
  CO_TRY(const bool is_claimed, co_await clerk_.use_questions().is_claimed(name, generation));
  co_return is_claimed ? fail(Errc::text_busy) : Status();
}

bool RunningPrograms::has_other_writers(InodeNumber inode) const {
  return clerk_.use_questions().users(raw(inode)).writers == lock::Others::some;
}

bool RunningPrograms::needs(LockName use_lock) const {
  const Handles& handles = files_[inode_of(use_lock)].handles();
  return (lock::is_runner_lock(use_lock) ? handles.runners : handles.writers) > 0 &&
         clerk_.notices().are_available();
}

void RunningPrograms::release_unless_needed(InodeNumber inode) {
  for (const LockName name : {runner_lock(inode), writer_lock(inode)}) {
    if (clerk_.held(name) != Mode::none && !needs(name)) clerk_.give_back(name);
  }
}

}  // namespace plumeria::fs
