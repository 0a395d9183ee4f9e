// The text that `plumeria status` prints. These functions do no I/O.
#pragma once

#include <string>

#include "programs/admin/status.h"

namespace plumeria::cli {

std::string status_text(const admin::StatusReport& report);

}  // namespace plumeria::cli
