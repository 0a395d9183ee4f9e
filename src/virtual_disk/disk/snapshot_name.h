// The names of the snapshots in a series, which `plumeria snapshot create --keep` makes and prunes.
#pragma once

#include <string_view>

namespace plumeria::disk {

// What follows the prefix of the series. Each 0 stands for a digit.
constexpr std::string_view series_suffix_shape = "-0000-00-00-000000";

// The series of the temporary snapshots that `plumeria scrub` reads. A scrub recognizes by this
// name alone the snapshots that a killed scrub has left behind. So no other command may make or
// send a snapshot of this series.
constexpr const char* scrub_series = "scrub-temporary@plumeria";

// The prefix of the series that a snapshot of this name belongs to; empty if it belongs to none.
std::string_view series_of(std::string_view name);

}  // namespace plumeria::disk
