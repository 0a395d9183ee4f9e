#include "virtual_disk/disk/object/usage_cache.h"

namespace plumeria::disk::object {

UsageCache::UsageCache(World world, ObjectStore& store)
    : world_(world),
      store_(store),
      woken_(world.executor),
      alarm_(world.executor, [this] { woken_.notify_all(); }) {}

Task<Result<Usage>> UsageCache::get() {
  const TimePoint now = world_.clock.now();
  if (refreshing_.running() == 0 && now >= refresh_at_) {
    if (now >= refresh_at_ + refresh_interval) waits_until_ = now + wait_max;
    refreshing_.spawn(refresh());
  }
  while (refreshing_.running() > 0 && world_.clock.now() < waits_until_) {
    alarm_.set(waits_until_);
    co_await woken_.next();
  }
  co_return usage_;
}

Task<void> UsageCache::refresh() {
  const Result<Usage> fresh = co_await store_.usage();
  if (fresh) {
    usage_ = *fresh;
  } else if (fresh.error().code == Errc::unavailable && usage_.total == 0) {
    usage_ = {plenty, plenty};  // All that was known is that it was full, and that is over.
  }
  refresh_at_ = world_.clock.now() + refresh_interval;
  alarm_.cancel();
  woken_.notify_all();
}

Task<void> UsageCache::close() {
  while (refreshing_.running() > 0) co_await woken_.next();
}

}  // namespace plumeria::disk::object
