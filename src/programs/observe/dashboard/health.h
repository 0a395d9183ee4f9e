// Says in one line how a store is doing. A pure function.
#pragma once

#include <cstdint>
#include <optional>
#include <string>

#include "programs/admin/scrub_result.h"
#include "schema/stats/cluster_view.h"
#include "virtual_disk/disk/space.h"

namespace plumeria::observe {

struct Health {
  // A warning passes by itself, or leaves time to act. What is critical makes calls fail or hang
  // until somebody acts.
  enum class Level : std::uint8_t { ok, warning, critical };

  Level level = Level::ok;
  std::string text;  // the worst finding; it may have names from the store, unescaped
};

// `space` and `scrub`, the last one, are empty if they are not known.
Health assess(const stats::ClusterView& view, const std::optional<disk::Space>& space,
              const std::optional<admin::ScrubResult>& scrub = {});

}  // namespace plumeria::observe
