// The name under which the file system uses Ranges.
#pragma once

#include "clerk/ranges/ranges.h"

namespace plumeria::clerk {

using FileRanges = Ranges;

}  // namespace plumeria::clerk
