// The JSON forms of figures, views and chains of waits, for codec::encode() and codec::decode().
// They travel between daemons (docs/protocol.md, "Figures"), and parts of them are what
// `plumeria who --json` and `plumeria top --json` print.
#pragma once

#include <absl/strings/numbers.h>

#include <array>
#include <string>

#include "base/number.h"
#include "json/json.h"
#include "lock/parties.h"
#include "stats/cluster_view.h"
#include "stats/wait_chain.h"

namespace plumeria::cli::codec {

// One line. Bytes that are not UTF-8 are replaced.
inline std::string to_line(const Json& json) {
  return json.dump(-1, ' ', /*ensure_ascii=*/false, Json::error_handler_t::replace);
}

inline const char* kind_name(stats::Party::Kind kind) {
  constexpr std::array names = {"lock", "flock", "fcntl", "call"};
  return names[raw(kind)];
}

// An enumeration whose values run from 0 to `last`, by their names.
template <auto last, auto name_of>
struct NamedForm {
  using T = decltype(last);
  static Json encode(T value) { return name_of(value); }
  static void decode(const Json& json, T& value) {
    const std::string name = codec::decode<std::string>(json);
    for (unsigned i = 0; i <= raw(last); ++i) {
      if (name == name_of(static_cast<T>(i))) value = static_cast<T>(i);
    }
  }
};
template <>
struct Form<lock::Mode> : NamedForm<lock::Mode::exclusive, lock::mode_name> {};
template <>
struct Form<lock::LockClass> : NamedForm<lock::LockClass::attributes, lock::class_name> {};
template <>
struct Form<stats::Operation> : NamedForm<stats::Operation::other, stats::operation_name> {};
template <>
struct Form<stats::Party::Kind> : NamedForm<stats::Party::Kind::call, kind_name> {};
template <>
struct Form<stats::Outage::Cause>
    : NamedForm<stats::Outage::Cause::coordinator_unreachable, stats::cause_name> {};

template <>
struct Form<stats::Outage> {
  static Json encode(const stats::Outage& value) {
    return {{"cause", codec::encode(value.cause)},
            {"seconds", static_cast<std::uint32_t>(value.duration / 1s)},
            {"text", value.text}};
  }
  static void decode(const Json& json, stats::Outage& value) {
    value = {member<stats::Outage::Cause>(json, "cause"),
             member<std::uint32_t>(json, "seconds") * 1s, member<std::string>(json, "text")};
  }
};

template <>
struct Form<lock::LeaseNumber> {
  static Json encode(lock::LeaseNumber value) { return raw(value); }
  static void decode(const Json& json, lock::LeaseNumber& value) {
    value = lock::LeaseNumber{codec::decode<std::uint64_t>(json)};
  }
};

// "inode:17"
template <>
struct Form<lock::LockName> {
  static Json encode(lock::LockName value) { return lock::to_string(value); }
  static void decode(const Json& json, lock::LockName& value) {
    const std::string text = codec::decode<std::string>(json);
    const std::size_t colon = text.find(':');
    if (colon == std::string::npos || !absl::SimpleAtoi(text.substr(colon + 1), &value.number)) {
      return;
    }
    value.lock_class = codec::decode<lock::LockClass>(Json(text.substr(0, colon)));
  }
};

// By name, without those that had no call, and with the buckets up to the last one that has any.
using OperationTable = std::array<stats::OperationStats, stats::operation_count>;
template <>
struct Form<OperationTable> {
  static Json encode(const OperationTable& table) {
    Json object = Json::object();
    for (std::size_t i = 0; i < table.size(); ++i) {
      const stats::Histogram& latency = table[i].latency;
      std::vector<std::uint64_t> buckets(latency.buckets.begin(), latency.buckets.end());
      while (!buckets.empty() && buckets.back() == 0) buckets.pop_back();
      if (buckets.empty()) continue;
      object[stats::operation_name(static_cast<stats::Operation>(i))] = {
          {"buckets", buckets},
          {"sum_ms", codec::encode(latency.sum)},
          {"errors", table[i].errors}};
    }
    return object;
  }
  static void decode(const Json& json, OperationTable& table) {
    for (std::size_t i = 0; i < table.size(); ++i) {
      const auto one = json.find(stats::operation_name(static_cast<stats::Operation>(i)));
      if (one == json.end()) continue;
      auto buckets = member<std::vector<std::uint64_t>>(*one, "buckets");
      buckets.resize(stats::Histogram::bucket_count);
      std::ranges::copy(buckets, table[i].latency.buckets.begin());
      table[i].latency.sum = member<Duration>(*one, "sum_ms");
      table[i].errors = member<std::uint64_t>(*one, "errors");
    }
  }
};

void json_fields(auto& coder, stats::Activity& value) {
  coder.field("operations", value.operations);
  coder.field("bytes_read", value.bytes_read);
  coder.field("bytes_written", value.bytes_written);
  coder.field("io_errors", value.io_errors);
  coder.field("no_space_errors", value.no_space_errors);
}

void json_fields(auto& coder, stats::Process& value) {
  coder.field("pid", value.pid);
  coder.field("uid", value.uid);
  coder.field("command", value.command);
  coder.field("ancestors", value.ancestors);
}

void json_fields(auto& coder, stats::WaitingCall& value) {
  coder.field("operation", value.operation);
  coder.field("inode", value.inode);
  coder.field("path", value.path);
  coder.field("process", value.process);
  coder.field("waited_ms", value.waited);
  coder.field("lock", value.lock);
  coder.field("file_lock", value.wants_file_lock);
  coder.field("holder", value.holder);
}

void json_fields(auto& coder, stats::LockWait& value) {
  coder.field("lock", value.lock);
  coder.field("path", value.path);
  coder.field("waited_ms", value.waited);
}

void json_fields(auto& coder, stats::FileLockOwner& value) {
  coder.field("inode", value.inode);
  coder.field("flock", value.is_flock);
  coder.field("owner", value.owner);
  coder.field("process", value.process);
  coder.field("held_ms", value.held);
}

void json_fields(auto& coder, stats::LastUse& value) {
  coder.field("inode", value.inode);
  coder.field("operation", value.operation);
  coder.field("process", value.process);
}

void json_fields(auto& coder, stats::ContendedPath& value) {
  coder.field("inode", value.inode);
  coder.field("path", value.path);
  coder.field("conflicts", value.conflicts);
  coder.field("waited_ms", value.waited);
}

void json_fields(auto& coder, stats::MountState& value) {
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

void json_fields(auto& coder, stats::MountFigures& value) {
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

// The figures of a client are the text of their JSON, because the coordinator passes them on
// without parsing them.
template <>
struct Form<std::optional<stats::MountFigures>> {
  static Json encode(const std::optional<stats::MountFigures>& value) {
    return value ? Json(to_line(codec::encode(*value))) : Json();
  }
  static void decode(const Json& json, std::optional<stats::MountFigures>& value) {
    const Json parsed =
        Json::parse(codec::decode<std::string>(json), nullptr, /*allow_exceptions=*/false);
    if (parsed.is_object()) value = codec::decode<stats::MountFigures>(parsed);
  }
};

void json_fields(auto& coder, stats::ClientView& value) {
  coder.field("lease", value.lease);
  coder.field("label", value.label);
  coder.field("daemon", value.daemon_id);
  coder.field("mount", value.is_mount);
  coder.field("state", value.state);
  coder.field("left_ms", value.lease_left);
  coder.field("figures", value.figures);
  coder.field("figures_age_ms", value.figures_age);
  coder.field("store_silence_ms", value.store_silence);
}

void json_fields(auto& coder, stats::Death& value) {
  coder.field("lease", value.lease);
  coder.field("label", value.label);
  coder.field("why", value.why);
  coder.field("mount", value.is_mount);
  coder.field("ended_at_ms", value.ended_at);
  coder.field("recovered_at_ms", value.recovered_at);
}

void json_fields(auto& coder, stats::ClusterView& value) {
  coder.field("store", value.store);
  coder.field("coordinator", value.coordinator);
  coder.field("epoch", value.epoch);
  coder.field("rebuilding", value.is_rebuilding);
  coder.field("replay_error", value.replay_error);
  coder.field("clients", value.clients);
  coder.field("deaths", value.deaths);
  coder.field("own_lease", value.own_lease);
  coder.field("outage", value.outage);
  coder.field("pool", value.is_on_pool);
  coder.field("store_silence_ms", value.store_silence);
  coder.field("trouble", value.trouble);
}

void json_fields(auto& coder, lock::Parties::Mount& value) {
  coder.field("lease", value.lease);
  coder.field("mode", value.mode);
  coder.field("duration_ms", value.since);
}

void json_fields(auto& coder, lock::Parties::Owner& value) {
  coder.field("lease", value.lease);
  coder.field("inode", value.lock.inode);
  coder.field("flock", value.lock.is_flock);
  coder.field("owner", value.lock.owner);
  coder.field("start", value.lock.start);
  coder.field("end", value.lock.end);
  coder.field("mode", value.lock.mode);
  coder.field("pid", value.lock.pid);
}

void json_fields(auto& coder, lock::Parties& value) {
  coder.field("server", value.server);
  coder.field("rebuilding", value.is_rebuilding);
  coder.field("holders", value.holders);
  coder.field("waiters", value.waiters);
  coder.field("file_holders", value.file_holders);
  coder.field("file_waiters", value.file_waiters);
}

void json_fields(auto& coder, stats::Party& value) {
  coder.field("kind", value.kind);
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

void json_fields(auto& coder, stats::LockReport& value) {
  coder.field("name", value.name);
  coder.field("path", value.path);
  coder.field("holders", value.holders);
  coder.field("waiters", value.waiters);
}

void json_fields(auto& coder, stats::WaitChain& value) {
  coder.field("locks", value.locks);
  coder.field("incomplete", value.is_incomplete);
  coder.field("outage", value.outage);
  coder.field("warnings", value.warnings);
  coder.field("trouble", value.trouble);
}

}  // namespace plumeria::cli::codec
