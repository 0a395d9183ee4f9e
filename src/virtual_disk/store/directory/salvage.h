// The callback by which a directory store that is opened for repair reports each step before it
// takes it. `outcome` says whether the step only repairs something or gives data up, and `what`
// describes that for people.
#pragma once

#include <functional>
#include <string_view>

namespace plumeria::stores {

enum class Salvaged { repaired, lost };
using Salvage = std::function<void(Salvaged outcome, std::string_view what)>;

}  // namespace plumeria::stores
