// Tells people who is in the way of an upgrade, and what to do about it. A pure function.
#pragma once

#include <string>

#include "lock_service/lockd/versions/upgrade_report.h"

namespace plumeria::observe {

// The text is made to follow "because". Requires: upgrade.is_refused().
std::string why_not_upgraded(const lockd::UpgradeReport& upgrade, bool is_on_pool);

}  // namespace plumeria::observe
