#include "runtime/base/testing/fault.h"

namespace plumeria {

bool planted(Fault) { return false; }

}  // namespace plumeria
