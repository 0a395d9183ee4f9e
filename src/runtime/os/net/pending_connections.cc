#include "runtime/os/net/pending_connections.h"

#include "runtime/base/check.h"

namespace plumeria::os {

void PendingConnections::add(net::PeerId peer, const std::string& source) {
  source_of_.emplace(peer, source);
  by_source_[source].insert(peer);
}

void PendingConnections::remove(net::PeerId peer) {
  const auto removed = source_of_.extract(peer);
  if (removed.empty()) return;
  const auto source = by_source_.find(removed.mapped());
  source->second.erase(peer);
  if (source->second.empty()) by_source_.erase(source);
}

net::PeerId PendingConnections::first_to_give_way() const {
  CHECK(!by_source_.empty());
  std::size_t most = 0;
  net::PeerId oldest{};
  for (const auto& [source, peers] : by_source_) {
    if (peers.size() < most || (peers.size() == most && *peers.begin() > oldest)) continue;
    most = peers.size();
    oldest = *peers.begin();
  }
  return oldest;
}

}  // namespace plumeria::os
