// Views of a cluster for the unit tests of the dashboard.
#pragma once

#include "schema/stats/activity.h"
#include "schema/stats/cluster_view.h"
#include "schema/stats/mount_figures.h"

namespace plumeria::observe {

// Mount "a:/mnt" makes 100 calls a second, of 1 ms each. Mount "b:/mnt" is idle.
inline stats::ClusterView two_live_mounts() {
  stats::ClusterView view;
  for (const char* label : {"a:/mnt", "b:/mnt"}) {
    view.clients.push_back({.label = label, .state = "live", .figures = stats::MountFigures()});
  }
  stats::MountFigures& busy = *view.clients[0].figures;
  busy.recent_interval = 2s;
  for (int i = 0; i < 200; ++i) busy.recent.of(stats::Operation::write).latency.add(1ms);
  return view;
}

}  // namespace plumeria::observe
