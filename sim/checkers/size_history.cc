#include "sim/checkers/size_history.h"

#include <map>

namespace plumeria::sim {
namespace {

struct SizeModel {
  using Operation = sim::Operation;
  struct State {
    std::uint64_t size = 0;
    std::set<std::uint64_t> after_loss;  // the sizes that a loss may leave, `size` among them
    // By mount: the greatest size that it has made or seen since the last truncation or loss.
    std::map<std::uint32_t, std::uint64_t> known;
    friend bool operator==(const State&, const State&) = default;
  };
  std::map<std::uint32_t, Duration> last_loss;  // by mount: when it was over

  static std::set<std::uint64_t> at_least(const std::set<std::uint64_t>& sizes, std::uint64_t low) {
    std::set<std::uint64_t> raised;
    for (const std::uint64_t size : sizes) raised.insert(std::max(size, low));
    return raised;
  }

  std::vector<State> apply(State state, const Operation& operation) const {
    const std::uint64_t size = operation.argument;
    const auto loss = last_loss.find(operation.mount);
    const bool is_safe = loss == last_loss.end() || loss->second < operation.called;
    switch (operation.action) {
      case Action::extend: {
        std::set<std::uint64_t> extended = at_least(state.after_loss, size);
        if (is_safe) state.after_loss.clear();
        state.after_loss.merge(extended);
        state.size = std::max(state.size, size);
        break;
      }
      case Action::write:
        state.known.clear();
        state.size = size;
        [[fallthrough]];
      case Action::read:
        if (state.size != size) return {};
        if (is_safe) state.after_loss.clear();
        state.after_loss.insert(size);
        break;
      case Action::sync:
        state.after_loss = at_least(state.after_loss, state.known[operation.mount]);
        break;
      default: {
        std::vector<State> states;
        for (const std::uint64_t left : state.after_loss)
          states.push_back({left, state.after_loss, {}});
        return states;
      }
    }
    state.known[operation.mount] = std::max(state.known[operation.mount], size);
    return {state};
  }

  static bool only_looks(const Operation&) { return false; }
  static void remember(Writer& key, const State& state) {
    key.put(state.size);
    key.put(state.after_loss.size());
    for (const std::uint64_t size : state.after_loss) key.put(size);
    for (const auto& [mount, size] : state.known) key.put(mount), key.put(size);
  }
  static std::string describe(const Operation& operation) { return to_string(operation); }
};

}  // namespace

CheckResult check_size(std::vector<Operation> operations) {
  SizeModel model;
  for (const Operation& loss : operations) {
    if (loss.action != Action::crash && loss.action != Action::death) continue;
    Duration& last = model.last_loss[loss.mount];
    last = std::max(last, loss.returned.value_or(Duration::max()));
  }
  for (Operation& call : operations) {
    const auto loss = model.last_loss.find(call.mount);
    // A call that neither returned nor failed has died with its mount.
    if (!call.returned && !call.failed && loss != model.last_loss.end()) call.failed = loss->second;
  }
  return OrderSearch<SizeModel>(std::move(model), std::move(operations), key_steps_max).run();
}

}  // namespace plumeria::sim
