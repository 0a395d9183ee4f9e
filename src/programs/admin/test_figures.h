// Figures of a mount for unit tests, with extreme values and a name that is not UTF-8.
#pragma once

#include "schema/lock/name.h"
#include "schema/stats/activity.h"
#include "schema/stats/mount_figures.h"

namespace plumeria::admin {

inline stats::MountFigures some_figures() {
  stats::MountFigures figures;
  figures.total.of(stats::Operation::rename).latency.add(3ms);
  figures.total.bytes_read = ~0ull;
  figures.recent_interval = 1s;
  figures.waiting.push_back({.operation = stats::Operation::open,
                             .path = "/not UTF-8: \xff",
                             .process = {7, 1000, "cat", {6}},
                             .waited = 1500us,
                             .lock = lock::LockName{lock::LockClass::alloc_group, 3}});
  figures.contended = {{7, "/hot", 2, 1s}};
  return figures;
}

}  // namespace plumeria::admin
