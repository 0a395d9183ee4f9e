// The names of the snapshots in a series, which `plumeria snapshot create --keep` makes and prunes.
#pragma once

#include <string_view>

namespace plumeria::disk {

// What follows the prefix of the series. Each 0 stands for a digit.
constexpr std::string_view series_suffix_shape = "-0000-00-00-000000";

// The series of the temporary snapshots that `plumeria scrub` reads. The name is the mark by which
// a scrub knows what a killed one has left, so no other command makes or sends such a snapshot.
constexpr const char* scrub_series = "scrub-temporary@plumeria";
// The series that scrubs of versions 1.0 and 1.1 use and delete. Those versions also let users make
// such snapshots, so later scrubs leave them alone.
constexpr const char* former_scrub_series = "scrub";

inline bool is_series_of_scrubs(std::string_view series) {
  return series == scrub_series || series == former_scrub_series;
}

// The prefix of the series that a snapshot of this name belongs to; empty if it belongs to none.
std::string_view series_of(std::string_view name);

}  // namespace plumeria::disk
