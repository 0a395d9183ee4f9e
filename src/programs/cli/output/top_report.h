// What `plumeria top` prints, as text and as JSON (plumeria-top(1)). These functions do no I/O.
//
// The sums are those of the mount through which the view was fetched, or else of all mounts.
#pragma once

#include <cstdint>
#include <string>

#include "runtime/json/json.h"
#include "schema/stats/cluster_view.h"

namespace plumeria::cli {

// If the tables need more than `lines_max` lines, each shows equally many entries. To fit into
// `columns`, names lose their middle, and sentences are wrapped.
std::string top_text(const stats::ClusterView& view, std::size_t lines_max = SIZE_MAX,
                     std::size_t columns = SIZE_MAX);
std::string top_json(const stats::ClusterView& view, json::Layout layout);

}  // namespace plumeria::cli
