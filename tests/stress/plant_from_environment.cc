// Linked to the product to make plumeria-planted: the same program, in which the faults that
// PLUMERIA_FAULT names (base/testing/fault.h) are planted before main().
#include <cstdio>
#include <cstdlib>

#include "runtime/base/testing/fault.h"

namespace {

const bool is_planted = [] {
  const char* name = std::getenv("PLUMERIA_FAULT");
  if (name == nullptr || plumeria::plant_named(name)) return true;
  std::fprintf(stderr, "plumeria-planted: there is no planted fault %s\n", name);
  std::_Exit(2);
}();

}  // namespace
