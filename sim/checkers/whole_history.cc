#include "sim/checkers/whole_history.h"

#include <absl/strings/str_cat.h>
#include <absl/strings/str_join.h>

#include <algorithm>
#include <set>
#include <utility>

#include "runtime/base/bytes.h"
#include "sim/checkers/history.h"
#include "sim/checkers/shared_state.h"

namespace plumeria::sim {
namespace {

constexpr std::uint64_t whole_steps_max = 1'000'000;

// Mounts of which the history tells that they lost something: only of them anything before a change
// need be remembered.
using Losers = std::set<std::uint32_t>;

template <class Operation>
Losers losers_of(const std::vector<Operation>& operations) {
  Losers losers;
  for (const Operation& operation : operations) {
    if (operation.kind == Operation::Kind::crash || operation.kind == Operation::Kind::death) {
      losers.insert(operation.mount);
    }
  }
  return losers;
}

// A value, and what a crash may bring back.
struct Value {
  std::uint64_t now = 0;
  std::vector<std::uint64_t> others;  // in ascending order, each once
  std::vector<std::uint64_t> older;   // likewise; what the loss of a delta may bring back
  bool is_unsure = false;             // after a crash: it is `now` or one of the others
  bool has_grown = false;             // since it became unsure, and a crash may take that back

  bool may_be(std::uint64_t value) const {
    return value == now || (is_unsure && std::ranges::binary_search(others, value));
  }
  void is(std::uint64_t value) {
    if (!is_unsure) return;
    // Whoever made it grow sees that, which tells nothing of what is durable below it.
    std::erase_if(others, [&](std::uint64_t other) { return !has_grown || other >= value; });
    now = value;
    is_unsure = has_grown = false;
  }
  void put(std::uint64_t value, bool may_be_lost) {
    if (may_be_lost) {
      add(now);
    } else {
      others.clear();
    }
    now = value;
    is_unsure = has_grown = false;
  }
  void grow(std::uint64_t value, bool may_be_lost) {
    const std::uint64_t most = is_unsure && !others.empty() ? std::max(now, others.back()) : now;
    if (!is_unsure || value >= most) {
      if (value > now || is_unsure) put(value, may_be_lost);
      return;
    }
    // It may have been longer already.
    add(now);
    add(value);
    now = most;
    has_grown = may_be_lost;
  }
  void becomes_firm() {
    if (!is_unsure) others.clear();
    has_grown = false;
  }
  void may_be_lost() {
    is_unsure = !others.empty();
    has_grown = false;
  }
  // What is not firm may be in a delta now.
  void travels() {
    if (others.empty()) return;
    for (const std::uint64_t other : others) add_to(older, other);
    add_to(older, now);
  }
  void delta_is_lost() {
    for (const std::uint64_t value : older) add(value);
  }
  friend bool operator==(const Value&, const Value&) = default;

 private:
  void add(std::uint64_t value) { add_to(others, value); }
  static void add_to(std::vector<std::uint64_t>& values, std::uint64_t value) {
    const auto place = std::ranges::lower_bound(values, value);
    if (place == values.end() || *place != value) values.insert(place, value);
  }
};

struct FileModel {
  struct State {
    std::vector<Value> cells;  // empty at the start: zeros
    Value size;
    std::uint32_t owner = 0;          // whose changes are not firm
    std::set<std::uint32_t> keepers;  // who has the delta, if there is one
    // Who had it when its owner was lost, until the file is used again. What is left of the owner's
    // changes may then be in a later delta, at a mount that has not used the file.
    std::set<std::uint32_t> former_keepers;
    std::set<std::uint32_t> range_owners;  // former owners, whose other parts need not be firm
    std::vector<std::uint32_t> dead;

    void for_each_value(void (*step)(Value&)) {
      for (Value& cell : cells) step(cell);
      step(size);
    }
    friend bool operator==(const State&, const State&) = default;
  };
  using Operation = FileOperation;
  using Kind = Operation::Kind;
  std::uint64_t count = 0;
  Losers losers;

  std::vector<State> apply(const State& state, const Operation& operation) const {
    if (std::ranges::contains(state.dead, operation.mount)) return {};
    if (only_looks(operation)) return look(state, operation);
    State next = state;
    if (next.cells.empty()) next.cells.resize(count);
    const bool is_owner = state.owner == operation.mount;
    switch (operation.kind) {
      case Kind::sync:
        if (is_owner || next.keepers.contains(operation.mount)) commit_delta(next);
        if (is_owner) make_firm(next);
        if (next.former_keepers.contains(operation.mount)) next.former_keepers.clear();
        break;
      case Kind::death:
        next.dead.push_back(operation.mount);
        [[fallthrough]];
      case Kind::crash:
        lose(next, operation.mount);
        break;
      default:
        hand_over(next, operation);
        change(next, operation);
    }
    return {std::move(next)};
  }
  void change(State& state, const Operation& operation) const {
    const bool may_be_lost = losers.contains(operation.mount);
    if (may_be_lost) state.owner = operation.mount;
    const std::uint64_t end =
        operation.kind == Kind::truncate ? count : operation.first + operation.count;
    const std::uint64_t number = operation.kind == Kind::truncate ? 0 : operation.number;
    for (std::uint64_t i = operation.first; i < end; ++i) state.cells[i].put(number, may_be_lost);
    if (operation.kind == Kind::write) state.size.grow(operation.size, may_be_lost);
    if (operation.kind == Kind::truncate) state.size.put(operation.size, may_be_lost);
  }
  static void make_firm(State& state) {
    for (Value& cell : state.cells) cell.becomes_firm();
    state.size.becomes_firm();
    state.owner = 0;
  }
  static void commit_delta(State& state) {
    state.for_each_value([](Value& value) { value.older.clear(); });
    state.keepers.clear();
  }
  // Whoever uses a file that another one has changed is given all of it, durably or in a delta.
  void hand_over(State& state, const Operation& operation) const {
    const std::uint32_t mount = operation.mount;
    state.former_keepers.clear();
    if (state.owner != 0 && state.owner != mount) {
      state.for_each_value([](Value& value) { value.travels(); });
      state.keepers = {state.owner};
      state.range_owners.insert(state.owner);
      make_firm(state);
    }
    if (operation.is_ranged) return;
    state.range_owners.clear();
    if (losers.contains(mount)) {
      state.keepers.insert(mount);
    } else {
      commit_delta(state);
    }
  }
  static void lose(State& state, std::uint32_t mount) {
    auto& keepers = state.keepers.empty() ? state.former_keepers : state.keepers;
    const bool has_ranges = state.range_owners.erase(mount) > 0;
    const bool is_last_keeper = (keepers.erase(mount) > 0 && keepers.empty()) || has_ranges;
    if (!is_last_keeper && state.owner != mount) return;
    if (is_last_keeper) state.for_each_value([](Value& value) { value.delta_is_lost(); });
    state.for_each_value([](Value& value) {
      value.travels();
      value.may_be_lost();
    });
    state.former_keepers = std::exchange(state.keepers, {});
    state.owner = 0;
  }
  std::vector<State> look(const State& state, const Operation& operation) const {
    const bool of_size = operation.kind == Kind::look;
    if (of_size && !state.size.may_be(operation.size)) return {};
    for (std::size_t i = 0; i < operation.values.size(); ++i) {
      static const Value zero;
      const Value& cell = state.cells.empty() ? zero : state.cells[operation.first + i];
      if (!cell.may_be(operation.values[i])) return {};
    }
    State next = state;
    hand_over(next, operation);
    if (of_size) next.size.is(operation.size);
    for (std::size_t i = 0; i < operation.values.size() && !next.cells.empty(); ++i) {
      next.cells[operation.first + i].is(operation.values[i]);
    }
    return {std::move(next)};
  }
  static bool only_looks(const Operation& operation) {
    return operation.kind == Kind::read || operation.kind == Kind::look;
  }
  static void remember(Writer& key, const State& state) {
    const auto put = [&key](const Value& value) {
      key.put(value.now);
      if (!value.older.empty()) key.put(~static_cast<std::uint64_t>(value.older.size()));
      for (const std::uint64_t older : value.older) key.put(older);
      if (value.others.empty()) return;
      key.put(value.is_unsure);
      key.put(value.has_grown);
      for (const std::uint64_t other : value.others) key.put(other);
    };
    put(state.size);
    for (const Value& cell : state.cells) put(cell);
    key.put(state.owner);
    for (const auto* keepers : {&state.keepers, &state.former_keepers, &state.range_owners}) {
      key.put(static_cast<std::uint64_t>(keepers->size()));
      for (const std::uint32_t mount : *keepers) key.put(mount);
    }
    for (const std::uint32_t mount : state.dead) key.put(mount);
  }
  static std::string describe(const Operation& operation) {
    static constexpr const char* names[] = {"write", "store", "truncate", "read",
                                            "look",  "sync",  "crash",    "death"};
    return absl::StrCat(
        "mount ", operation.mount, " ", names[static_cast<std::size_t>(operation.kind)],
        " from cell ", operation.first, " count ", operation.count, " number ",
        absl::Hex(operation.number), " size ", operation.size, " values ",
        absl::StrJoin(
            operation.values, " ",
            [](std::string* to, std::uint64_t value) { absl::StrAppend(to, absl::Hex(value)); }),
        " ", time_span(operation.called, operation.returned));
  }
};

struct NameModel {
  using State = SharedState;  // a place is a name
  using Operation = NameOperation;
  using Kind = Operation::Kind;
  Losers losers;

  std::vector<State> apply(const State& state, const Operation& operation) const {
    if (state.is_dead(operation.mount)) return {};
    const std::uint64_t has = state.at(operation.name);
    State next = state;
    const auto change = [&](const std::vector<State::Change>& changes) {
      next.change(operation.mount, changes, losers.contains(operation.mount));
    };
    switch (operation.kind) {
      case Kind::create:
        if (has != 0) return {};
        change({{operation.name, operation.identity}});
        break;
      case Kind::remove:
        if (has == 0) return {};
        change({{operation.name, 0}});
        break;
      case Kind::move:
        if (has == 0) return {};
        change({{operation.name, 0}, {operation.to, has}});
        break;
      case Kind::read:
        if ((has & KeyState::unseen) != 0 && operation.identity != 0) {
          next.rename(has, operation.identity);
        } else if (has != operation.identity) {
          return {};
        }
        next.look(operation.mount, operation.name);
        break;
      case Kind::found:
        if (has == 0) return {};
        next.look(operation.mount, operation.name);
        break;
      case Kind::sync:
        next.sync(operation.mount);
        break;
      case Kind::crash:
        return state.after_loss(operation.mount);
      case Kind::death:
        next.bury(operation.mount);
        return next.after_loss(operation.mount);
    }
    return {std::move(next)};
  }
  static bool only_looks(const Operation& operation) {
    return operation.kind == Kind::read || operation.kind == Kind::found;
  }
  static void remember(Writer& key, const State& state) { state.remember(key); }
  static std::string describe(const Operation& operation) {
    static constexpr const char* names[] = {"create", "remove", "move",  "read",
                                            "found",  "sync",   "crash", "death"};
    return absl::StrCat("mount ", operation.mount, " ",
                        names[static_cast<std::size_t>(operation.kind)], " name ", operation.name,
                        " to ", operation.to, " identity ", absl::Hex(operation.identity), " ",
                        time_span(operation.called, operation.returned));
  }
};

}  // namespace

CheckResult check_file(std::uint64_t cells, std::vector<FileOperation> operations) {
  FileModel model{cells, losers_of(operations)};
  return OrderSearch<FileModel>(std::move(model), std::move(operations), whole_steps_max).run();
}

CheckResult check_names(std::vector<NameOperation> operations) {
  NameModel model{losers_of(operations)};
  return OrderSearch<NameModel>(std::move(model), std::move(operations), whole_steps_max).run();
}

}  // namespace plumeria::sim
