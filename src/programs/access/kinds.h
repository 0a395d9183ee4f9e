// The implementations of Store, one for each Location::Kind. Only find_store() chooses among them.
#pragma once

#include <memory>

#include "programs/access/context.h"
#include "programs/access/location.h"
#include "programs/access/store.h"

namespace plumeria::access {

std::unique_ptr<Store> store_in_directory(const Location& location, const Context& context);
std::unique_ptr<Store> store_in_mount(const Location& location, const Context& context);
std::unique_ptr<Store> store_at_server(const Location& location, const Context& context);
std::unique_ptr<Store> store_on_pool(const Location& location, const Context& context);

}  // namespace plumeria::access
