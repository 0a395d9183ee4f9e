// A disk whose calls a test can see, and can hold up before they reach the simulated disk.
#pragma once

#include <functional>
#include <memory>
#include <string>
#include <utility>
#include <vector>

#include "runtime/base/coro/async.h"
#include "runtime/base/number.h"
#include "schema/format/layout.h"
#include "schema/lock/view.h"
#include "virtual_disk/disk/forwarding_disk.h"

namespace plumeria::election_test {

using lock::LeaseNumber;

struct Call {
  enum Kind { read_log, read, write, read_view, write_view, admit, fence, unbind, probe };
  Kind kind{};
  std::string by;  // the process
  LeaseNumber lease{};
};

// What the disks of all processes share.
struct Gate {
  std::function<bool(const Call&)> holds;  // A call waits as long as this is true.
  std::vector<Call> begun;                 // except those about the view
};

class GatedDisk final : public disk::ForwardingDisk {
 public:
  GatedDisk(World world, std::unique_ptr<disk::VirtualDisk> below, Gate& gate, std::string owner)
      : ForwardingDisk(*below),
        world_(world),
        handle_(std::move(below)),
        gate_(gate),
        owner_(std::move(owner)) {}

  Task<Result<Bytes>> read(disk::Address from, std::uint64_t length) override {
    const bool is_log = raw(from.segment) - format::log_segment_base < format::slot_limit;
    return pass(is_log ? Call::read_log : Call::read, {}, handle_->read(from, length));
  }
  Task<Status> write(disk::Address to, SharedBytes data, LeaseNumber lease,
                     disk::Durability durability) override {
    return pass(Call::write, lease, handle_->write(to, std::move(data), lease, durability));
  }
  Task<Result<disk::Register>> read_register(std::string_view name) override {
    return pass(Call::read_view, {}, handle_->read_register(name));
  }
  Task<Result<std::uint64_t>> write_register(std::string_view name, std::uint64_t expected,
                                             Bytes value, LeaseNumber lease) override {
    return pass(name == lock::view_register ? Call::write_view : Call::write, lease,
                handle_->write_register(name, expected, std::move(value), lease));
  }
  Task<Status> admit(LeaseNumber lease) override {
    return pass(Call::admit, lease, handle_->admit(lease));
  }
  Task<Status> fence(LeaseNumber lease) override {
    return pass(Call::fence, lease, handle_->fence(lease));
  }
  Task<Status> unbind(LeaseNumber lease) override {
    return pass(Call::unbind, lease, handle_->unbind(lease));
  }
  Task<Status> probe() override { return pass(Call::probe, {}, handle_->probe()); }
  Task<Status> probe_fence() override { return probe(); }

 private:
  // The simulated disk begins an operation only when its task is awaited.
  template <class T>
  Task<T> pass(Call::Kind kind, LeaseNumber lease, Task<T> operation) {
    const Call call{kind, owner_, lease};
    if (kind != Call::read_view && kind != Call::write_view) gate_.begun.push_back(call);
    while (gate_.holds && gate_.holds(call)) co_await sleep_for(world_, 20ms);
    co_return co_await operation;
  }

  World world_;
  const std::unique_ptr<disk::VirtualDisk> handle_;
  Gate& gate_;
  const std::string owner_;
};

}  // namespace plumeria::election_test
