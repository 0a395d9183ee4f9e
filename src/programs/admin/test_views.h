// The view of a store on a pool for unit tests: a mount, a coordinator and a dead program.
#pragma once

#include <string>

#include "schema/lock/view.h"

namespace plumeria::admin {

inline lock::View view_with_coordinator(const std::string& label) {
  lock::View view;
  view.epoch = lock::Epoch{7};
  view.add({.slot = 2, .label = "node1:/mnt"});
  view.coordinator = {.address = "192.0.2.1:7412", .is_provisional = true};
  view.coordinator.lease = view.add({.is_server = true, .label = label}).lease;
  view.add({.state = lock::LeaseState::expired, .label = "node2:9 backup"});
  return view;
}

}  // namespace plumeria::admin
