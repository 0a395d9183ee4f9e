#include "programs/observe/scrub_watch.h"

namespace plumeria::observe {

void ScrubWatch::start(disk::VirtualDisk& disk) {
  disk_ = &disk;
  reading_.spawn(read());
}

Task<void> ScrubWatch::read() {
  if (disk_ == nullptr) co_return;
  // On a pool all daemons ask the one OSD that has the registers.
  const Duration interval = disk_->traits().is_write_through ? 5s : 1s;
  const auto found = co_await admin::read_scrub_result(*disk_);
  if (found) last_ = *found;
  alarm_.set(world_.clock.now() + interval);
}

Task<Result<admin::Nothing>> ScrubWatch::record(admin::ScrubResult result,
                                                lock::LeaseNumber lease) {
  if (disk_ == nullptr) co_return fail(Errc::shut_down);
  CO_TRY_STATUS(co_await admin::write_scrub_result(*disk_, result, lease));
  last_ = result;
  co_return admin::Nothing();
}

}  // namespace plumeria::observe
