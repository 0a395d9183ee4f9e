#include "cli/output/pool_report.h"

#include <absl/strings/numbers.h>
#include <absl/strings/str_cat.h>

#include "base/number.h"

namespace plumeria::cli {

std::string coordinator_label(const std::string& host, int pid) {
  const std::string rest = absl::StrCat(":", pid, " lockd");
  return host.substr(0, lock::label_size_max - rest.size()) + rest;
}

nlohmann::json coordinator_report(const lock::View& view) {
  const lock::LeaseRecord* const lease = view.find(view.coordinator.lease);
  if (lease == nullptr) return nullptr;
  nlohmann::json report{{"address", view.coordinator.address},
                        {"provisional", view.coordinator.is_provisional},
                        {"epoch", raw(view.epoch)},
                        {"label", lease->label},
                        {"host", nullptr},
                        {"pid", nullptr}};
  const std::string process = lease->label.substr(0, lease->label.find(' '));
  const std::size_t colon = process.rfind(':');
  if (int pid = 0; colon != process.npos && absl::SimpleAtoi(process.substr(colon + 1), &pid)) {
    report["host"] = process.substr(0, colon);
    report["pid"] = pid;
  }
  return report;
}

nlohmann::json leases_report(const lock::View& view) {
  nlohmann::json all = nlohmann::json::array();
  for (const lock::LeaseRecord& lease : view.leases) {
    if (lease.is_server) continue;
    nlohmann::json one{{"lease", raw(lease.lease)},
                       {"state", lock::state_name(lease.state)},
                       {"label", lease.label}};
    if (lease.slot != lock::no_slot) one["slot"] = lease.slot;
    all.push_back(std::move(one));
  }
  return all;
}

nlohmann::json pool_store_report(const std::string& url, const format::Superblock& superblock,
                                 const disk::Usage* usage) {
  nlohmann::json report{{"path", url},
                        {"label", superblock.label},
                        {"log_size", superblock.log_size},
                        {"inode_size", superblock.geometry.inode_size},
                        {"lease_ms", superblock.lease_milliseconds}};
  if (usage != nullptr) {
    report["total"] = usage->total;
    report["available"] = usage->available;
  }
  return report;
}

}  // namespace plumeria::cli
