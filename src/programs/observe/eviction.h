// An administrator's side of an eviction (docs/design/leases.md, "Eviction").
//
// Threads  Blocks.
#pragma once

#include <functional>
#include <string_view>

#include "programs/admin/inquiry.h"
#include "schema/stats/cluster_view.h"

namespace plumeria::observe {

struct EvictionOptions {
  bool now = false;                            // Do not wait for the lease to run out.
  Duration timeout = 30s;                      // for which the coordinator may be away
  std::function<void(std::string_view)> tell;  // is told why it takes long
};

// Returns the client when its lease is gone and its locks are free. Errc::no_entry if the store has
// no such client, and Errc::invalid if the name is ambiguous.
Result<stats::ClientView> evict(admin::Inquiry& inquiry, const admin::NamedClient& evictee,
                                const EvictionOptions& options);

}  // namespace plumeria::observe
