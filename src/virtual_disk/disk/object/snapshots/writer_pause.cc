#include "virtual_disk/disk/object/snapshots/writer_pause.h"

#include <algorithm>
#include <set>
#include <string>

#include "runtime/base/coro/async.h"
#include "virtual_disk/disk/object/control/lease_records.h"
#include "virtual_disk/disk/object/object_id.h"

namespace plumeria::disk::object {

Task<Result<bool>> pause_writers(World world, const ControlObject& control, Duration timeout) {
  constexpr Duration pause_between_notifications = 10ms;
  const LeaseRecords leases(control);
  const TimePoint deadline = world.clock.now() + timeout;
  std::set<std::string> paused;
  for (bool is_first = true;; is_first = false) {
    CO_TRY(const std::vector<std::string> writers, co_await leases.writers());
    if (std::ranges::includes(paused, writers)) co_return true;
    if (world.clock.now() >= deadline) co_return false;
    if (!is_first) co_await sleep_for(world, pause_between_notifications);
    CO_TRY(const std::vector<Bytes> answers, co_await notify_writers(control));
    for (const Bytes& answer : answers) paused.emplace(as_text(answer));
  }
}

Task<Result<std::vector<Bytes>>> notify_writers(const ControlObject& control) {
  return control.store().notify(std::string(control_name), Bytes(), notify_timeout);
}

}  // namespace plumeria::disk::object
