#include "programs/admin/stats_json.h"

#include <absl/strings/numbers.h>

#include <algorithm>
#include <array>

#include "runtime/base/number.h"

namespace plumeria::admin {

const char* kind_name(stats::Party::Kind kind) {
  constexpr std::array names = {"lock", "flock", "fcntl", "delegation", "call"};
  return names[raw(kind)];
}

stats::ClusterView with_figures(stats::ClusterView view) {
  for (stats::ClientView& client : view.clients) {
    client.figures = json::decode<stats::MountFigures>(std::exchange(client.encoded_figures, {}));
  }
  return view;
}

}  // namespace plumeria::admin

namespace plumeria::json {
namespace {

// These two are for an enumeration whose values run from 0 to `last`.
template <class T>
void set_by_name(T& value, const std::string& name, T last, const char* (*name_of)(T)) {
  for (unsigned i = 0; i <= raw(last); ++i) {
    if (name == name_of(static_cast<T>(i))) value = static_cast<T>(i);
  }
}

template <class T>
void code_by_name(Coder coder, T& value, T last, const char* (*name_of)(T)) {
  std::string name = name_of(value);
  coder.value(name);
  if (coder.is_reading()) set_by_name(value, name, last, name_of);
}

}  // namespace

void code(Coder coder, lock::Mode& value) {
  code_by_name(coder, value, lock::Mode::exclusive, lock::mode_name);
}

void code(Coder coder, stats::Operation& value) {
  code_by_name(coder, value, stats::Operation::other, stats::operation_name);
}

void code(Coder coder, lock::LockName& value) {
  if (!coder.is_reading()) return coder.put(lock::to_string(value));
  std::string text;
  coder.value(text);
  const std::size_t colon = text.find(':');
  if (colon == text.npos || !absl::SimpleAtoi(text.substr(colon + 1), &value.number)) return;
  set_by_name(value.lock_class, text.substr(0, colon), lock::LockClass::account, lock::class_name);
}

void code(Coder coder, stats::Outage& value) {
  code_by_name(coder.member("cause"), value.cause, stats::Outage::Cause::coordinator_unreachable,
               stats::cause_name);
  coder.whole("seconds", value.duration, 1s);
  coder.field("text", value.text);
}

// The buckets end with the last one that has a call.
void code(Coder coder, stats::OperationStats& value) {
  std::vector<std::uint64_t> buckets(value.latency.buckets.begin(), value.latency.buckets.end());
  while (!buckets.empty() && buckets.back() == 0) buckets.pop_back();
  coder.field("buckets", buckets);
  buckets.resize(stats::Histogram::bucket_count);
  if (coder.is_reading()) std::ranges::copy(buckets, value.latency.buckets.begin());
  coder.field("sum_ms", value.latency.sum);
  coder.field("errors", value.errors);
}

// By name, without the operations that had no call.
void code(Coder coder, std::array<stats::OperationStats, stats::operation_count>& table) {
  coder.make_object();
  for (std::size_t i = 0; i < table.size(); ++i) {
    coder.sparse(stats::operation_name(static_cast<stats::Operation>(i)), table[i]);
  }
}

void code(Coder coder, stats::Activity& value) {
  coder.field("operations", value.operations);
  coder.field("bytes_read", value.bytes_read);
  coder.field("bytes_written", value.bytes_written);
  coder.field("io_errors", value.io_errors);
  coder.field("no_space_errors", value.no_space_errors);
}

void code(Coder coder, stats::Process& value) {
  coder.field("pid", value.pid);
  coder.field("uid", value.uid);
  coder.field("command", value.command);
  coder.field("ancestors", value.ancestors);
}

void code(Coder coder, stats::WaitingCall& value) {
  coder.field("operation", value.operation);
  coder.field("inode", value.inode);
  coder.field("path", value.path);
  coder.field("process", value.process);
  coder.field("waited_ms", value.waited);
  coder.field("lock", value.lock);
  coder.field("file_lock", value.wants_file_lock);
  coder.field("holder", value.holder);
}

void code(Coder coder, stats::LockWait& value) {
  coder.field("lock", value.lock);
  coder.field("path", value.path);
  coder.field("waited_ms", value.waited);
}

void code(Coder coder, stats::FileLockOwner& value) {
  coder.field("inode", value.inode);
  coder.field("flock", value.is_flock);
  coder.field("owner", value.owner);
  coder.field("process", value.process);
  coder.field("held_ms", value.held);
}

void code(Coder coder, stats::LastUse& value) {
  coder.field("inode", value.inode);
  coder.field("operation", value.operation);
  coder.field("process", value.process);
}

void code(Coder coder, stats::ContendedPath& value) {
  coder.field("inode", value.inode);
  coder.field("path", value.path);
  coder.field("conflicts", value.conflicts);
  coder.field("waited_ms", value.waited);
}

void code(Coder coder, stats::MountState& value) {
  coder.field("lease", value.lease);
  coder.field("epoch", value.epoch);
  coder.field("locks", value.locks);
  coder.field("revokes", value.revokes);
  coder.field("log_used", value.log_used);
  coder.field("cache_used", value.cache_used);
  coder.field("dirty_data", value.dirty_data);
  coder.field("open_files", value.open_files);
  coder.field("rejoins", value.rejoins);
  coder.field("losses_of_changes", value.losses_of_changes);
  coder.field("slow_calls", value.slow_calls);
}

void code(Coder coder, stats::MountFigures& value) {
  coder.field("daemon", value.daemon);
  coder.field("state", value.state);
  coder.field("total", value.total);
  coder.field("recent", value.recent);
  coder.field("recent_ms", value.recent_interval);
  coder.field("waiting_count", value.waiting_count);
  coder.field("waiting", value.waiting);
  coder.field("lock_waits", value.lock_waits);
  coder.field("file_lock_owners", value.file_lock_owners);
  coder.field("contended", value.contended);
  coder.field("last_use", value.last_use);
  coder.field("lost_paths", value.lost_paths);
}

void code(Coder coder, stats::ClientView& value) {
  coder.field("lease", value.lease);
  coder.field("label", value.label);
  coder.field("daemon", value.daemon_id);
  coder.field("mount", value.is_mount);
  coder.field("state", value.state);
  coder.field("left_ms", value.lease_left);
  const Coder figures = coder.member("figures");  // the text of their JSON, or null
  if (value.figures) figures.put(encode(*value.figures));
  if (coder.is_reading() || !value.encoded_figures.empty()) figures.value(value.encoded_figures);
  coder.field("figures_age_ms", value.figures_age);
  coder.sparse("version", value.version);
  coder.field("store_silence_ms", value.store_silence);
  coder.sparse("silence_ms", value.silence);
}

void code(Coder coder, stats::LockServerView& value) {
  coder.field("address", value.address);
  coder.field("version", value.version);
}

void code(Coder coder, stats::Death& value) {
  coder.field("lease", value.lease);
  coder.field("label", value.label);
  coder.field("why", value.why);
  coder.field("mount", value.is_mount);
  coder.field("ended_at_ms", value.ended_at);
  coder.field("recovered_at_ms", value.recovered_at);
}

void code(Coder coder, stats::Quota& value) {
  coder.sparse("id", value.id);
  coder.sparse("inode", value.inode);
  coder.sparse("path", value.path);
  coder.field("bytes_used", value.bytes.used);
  coder.field("bytes_limit", value.bytes.limit);
  coder.field("inodes_used", value.inodes.used);
  coder.field("inodes_limit", value.inodes.limit);
  coder.sparse("unfinished", value.is_unfinished);
  coder.sparse("removed", value.is_removed);
}

void code(Coder coder, stats::ClusterView& value) {
  coder.field("store", value.store);
  coder.field("coordinator", value.coordinator);
  coder.field("epoch", value.epoch);
  coder.field("rebuilding", value.is_rebuilding);
  coder.field("replay_error", value.replay_error);
  coder.field("clients", value.clients);
  coder.field("lock_servers", value.lock_servers);
  coder.field("deaths", value.deaths);
  coder.sparse("quotas", value.quotas);
  coder.field("own_lease", value.own_lease);
  coder.field("outage", value.outage);
  coder.field("pool", value.is_on_pool);
  coder.field("store_silence_ms", value.store_silence);
  coder.field("trouble", value.trouble);
}

void code(Coder coder, lock::Parties::Mount& value) {
  coder.field("lease", value.lease);
  coder.field("mode", value.mode);
  coder.field("duration_ms", value.since);
}

void code(Coder coder, lock::Parties::Owner& value) {
  coder.field("lease", value.lease);
  coder.field("inode", value.lock.inode);
  coder.field("flock", value.lock.is_flock);
  coder.field("owner", value.lock.owner);
  coder.field("start", value.lock.start);
  coder.field("end", value.lock.end);
  coder.field("mode", value.lock.mode);
  coder.field("pid", value.lock.pid);
}

void code(Coder coder, lock::Parties& value) {
  coder.field("server", value.server);
  coder.field("rebuilding", value.is_rebuilding);
  coder.field("holders", value.holders);
  coder.field("waiters", value.waiters);
  coder.field("file_holders", value.file_holders);
  coder.field("file_waiters", value.file_waiters);
  coder.sparse("delegate", value.delegate);
}

void code(Coder coder, lockd::UpgradeReport::Party& value) {
  coder.field("role", value.role);
  coder.field("name", value.name);
  coder.sparse("lease", value.lease);
}

void code(Coder coder, lockd::UpgradeReport& value) {
  coder.field("changed", value.has_changed);
  coder.field("too_old", value.too_old);
  coder.field("silent", value.silent);
}

void code(Coder coder, stats::Party& value) {
  code_by_name(coder.member("kind"), value.kind, stats::Party::Kind::call, admin::kind_name);
  coder.field("mode", value.mode);
  coder.field("range", value.range);
  coder.field("lease", value.lease);
  coder.field("mount", value.mount);
  coder.field("state", value.state);
  coder.field("daemon", value.daemon);
  coder.field("process", value.process);
  coder.field("operation", value.operation);
  coder.field("duration_ms", value.duration);
  coder.field("blocks", value.blocks);
  coder.field("waits_for", value.waits_for);
}

void code(Coder coder, stats::LockReport& value) {
  coder.field("name", value.name);
  coder.field("path", value.path);
  coder.field("holders", value.holders);
  coder.field("waiters", value.waiters);
}

void code(Coder coder, stats::WaitChain& value) {
  coder.field("locks", value.locks);
  coder.field("incomplete", value.is_incomplete);
  coder.field("outage", value.outage);
  coder.field("warnings", value.warnings);
  coder.field("trouble", value.trouble);
}

}  // namespace plumeria::json
