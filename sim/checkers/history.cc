#include "sim/checkers/history.h"

#include <absl/strings/str_cat.h>

#include <algorithm>

#include "runtime/base/bytes.h"
#include "runtime/base/checksum.h"

namespace plumeria::sim {
namespace {

using Mounts = std::set<std::uint32_t>;

template <class T>
void add_once(std::vector<T>& ascending, T one) {
  const auto place = std::ranges::lower_bound(ascending, one);
  if (place == ascending.end() || *place != one) ascending.insert(place, one);
}

void remember_as_older(KeyState& state) {
  add_once(state.older, state.base);
  for (const std::uint64_t value : state.chain) add_once(state.older, value);
}

void make_base_firm(KeyState& state) {
  state.older.clear();
  state.keepers.clear();
}

// A mount gets the value, durably or in a delta.
void look(KeyState& state, std::uint32_t mount, const Mounts& mortal) {
  if (!state.chain.empty()) {
    if (state.owner == mount) return;
    if (mortal.contains(state.owner)) {
      remember_as_older(state);
      state.keepers.assign(1, state.owner);
    }
    state.base = state.value;
    state.chain.clear();
  }
  if (!mortal.contains(mount)) make_base_firm(state);
  if (!state.older.empty()) add_once(state.keepers, mount);
}

// The state after `mount` has written `value`, which no other mount has seen.
KeyState changed(KeyState state, std::uint32_t mount, std::uint64_t value, const Mounts& mortal) {
  look(state, mount, mortal);
  state.owner = mount;
  state.value = value;
  state.chain.push_back(value);
  return state;
}

KeyState synced(KeyState state, std::uint32_t mount) {
  const bool is_owner = !state.chain.empty() && state.owner == mount;
  if (is_owner || std::ranges::binary_search(state.keepers, mount)) make_base_firm(state);
  if (is_owner) {
    state.base = state.value;
    state.chain.clear();
  }
  return state;
}

// With deltas, what is left need not be firm. It may be in a delta at a mount that has not used
// this key, or lie over what the dead mount has written in place.
std::vector<KeyState> crash(KeyState state, std::uint32_t mount, const Mounts& mortal) {
  const bool is_last_keeper = std::erase(state.keepers, mount) > 0 && state.keepers.empty();
  if (!is_last_keeper && (state.chain.empty() || state.owner != mount)) return {state};
  std::vector<std::uint64_t> values;
  if (is_last_keeper) values = state.older;
  add_once(values, state.base);
  for (const std::uint64_t value : state.chain) add_once(values, value);
  if (mortal.contains(mount)) remember_as_older(state);
  std::vector<KeyState> states;
  for (const std::uint64_t value : values) {
    KeyState left;
    left.value = left.base = value;
    left.dead = state.dead;
    left.older = state.older;
    if (value == state.base) left.keepers = state.keepers;
    states.push_back(left);
  }
  return states;
}

std::vector<KeyState> see(KeyState state, std::uint32_t mount, bool right, const Mounts& mortal) {
  if (!right) return {};
  look(state, mount, mortal);
  return {std::move(state)};
}

// What was unseen until now turns out to be `seen`.
KeyState bound(KeyState state, std::uint64_t seen) {
  const std::uint64_t name = state.value;
  for (std::uint64_t& value : state.chain) {
    if (value == name) value = seen;
  }
  if (state.base == name) state.base = seen;
  state.value = seen;
  return state;
}

struct KeyModel {
  using State = KeyState;
  using Operation = sim::Operation;
  Mounts mortal;

  std::vector<KeyState> apply(const KeyState& state, const Operation& operation) const {
    return sim::apply(state, operation, mortal);
  }
  // A look by another mount makes values firm.
  static bool only_looks(const Operation&) { return false; }
  static void remember(Writer& key, const KeyState& state) {
    key.put(state.value);
    key.put(state.base);
    key.put(state.owner);
    key.put(static_cast<std::uint64_t>(state.chain.size()));
    for (const std::uint64_t value : state.chain) key.put(value);
    key.put(static_cast<std::uint64_t>(state.older.size()));
    for (const std::uint64_t value : state.older) key.put(value);
    key.put(static_cast<std::uint64_t>(state.keepers.size()));
    for (const std::uint32_t mount : state.keepers) key.put(mount);
    for (const std::uint32_t mount : state.dead) key.put(mount);
  }
  static std::string describe(const Operation& operation) { return to_string(operation); }
};

}  // namespace

const char* action_name(Action action) {
  switch (action) {
    case Action::write:
      return "write";
    case Action::read:
      return "read";
    case Action::extend:
      return "extend to";
    case Action::append:
      return "append";
    case Action::create:
      return "create";
    case Action::remove:
      return "remove";
    case Action::put:
      return "put";
    case Action::present:
      return "found";
    case Action::absent:
      return "did not find";
    case Action::sync:
      return "sync";
    case Action::crash:
      return "crash";
    case Action::death:
      return "death";
  }
  return "?";
}

std::string to_string(const Operation& operation) {
  return absl::StrCat("mount ", operation.mount, " ", action_name(operation.action), " ",
                      absl::Hex(operation.argument), " ",
                      time_span(operation.called, operation.returned));
}

std::string time_span(Duration called, std::optional<Duration> returned) {
  return absl::StrCat("[", called / 1us, " .. ",
                      returned ? absl::StrCat(*returned / 1us) : "unknown", " us]");
}

std::uint64_t appended(std::uint64_t list, std::uint64_t record) {
  const std::uint64_t pair[2] = {list, record};
  return checksum(std::as_bytes(std::span(pair))) >> 1;  // Never a name of something unseen.
}

std::vector<KeyState> apply(const KeyState& state, const Operation& operation,
                            const Mounts& mortal) {
  const std::uint64_t value = state.value, argument = operation.argument;
  const std::uint32_t mount = operation.mount;
  const bool is_unseen = (value & KeyState::unseen) != 0;
  if (std::binary_search(state.dead.begin(), state.dead.end(), operation.mount)) return {};
  switch (operation.action) {
    case Action::write:
      return {changed(state, mount, argument, mortal)};
    case Action::extend:
      // Under a byte range, a write within the file does not see another mount's new size.
      if (!state.chain.empty() && state.owner != mount && argument <= std::min(value, state.base)) {
        return {changed(state, mount, value, mortal), state};
      }
      return {changed(state, mount, std::max(value, argument), mortal)};
    case Action::append:
      return {changed(state, mount, appended(value, argument), mortal)};
    case Action::put:
      return {changed(state, mount, KeyState::unseen | argument, mortal)};
    case Action::create:
      if (value != 0) return {};
      return {changed(state, mount, argument, mortal)};
    case Action::remove:
      if (value == 0) return {};
      return {changed(state, mount, 0, mortal)};
    case Action::read:
      if (is_unseen && argument != 0) return see(bound(state, argument), mount, true, mortal);
      return see(state, mount, value == argument, mortal);
    case Action::present:
      return see(state, mount, value != 0, mortal);
    case Action::absent:
      return see(state, mount, value == 0, mortal);
    case Action::sync:
      return {synced(state, mount)};
    case Action::crash:
      return crash(state, mount, mortal);
    case Action::death: {
      KeyState last = state;
      last.dead.insert(std::lower_bound(last.dead.begin(), last.dead.end(), operation.mount),
                       operation.mount);
      return crash(last, mount, mortal);
    }
  }
  return {};
}

CheckResult check_key(std::vector<Operation> operations, std::uint64_t steps_max) {
  return OrderSearch<KeyModel>(KeyModel{}, std::move(operations), steps_max).run();
}

CheckResult check_file_key(std::vector<Operation> operations) {
  KeyModel model;
  for (const Operation& operation : operations) {
    if (operation.action == Action::crash || operation.action == Action::death) {
      model.mortal.insert(operation.mount);
    }
  }
  return OrderSearch<KeyModel>(std::move(model), std::move(operations), key_steps_max).run();
}

}  // namespace plumeria::sim
