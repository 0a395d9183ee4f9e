// Searches for an order of operations that explains their results: Wing & Gong's algorithm, with
// Lowe's memoization. The template parameter Model provides:
//
// State           What the operations act on. The search starts from a value-initialized one.
// Operation       Has `called`, a Duration, and `returned`, an optional one. If `returned` is
//                 empty, the operation may have happened at any time since its call, or not at all.
//                 It may also have `failed`, an optional time: if it happened, it did so before
//                 then.
// apply()         The states to which an operation with this result can lead. Empty if the
//                 operation cannot come next.
// only_looks()    Whether the operation has a result and no other effect. Such an operation is
//                 placed as soon as it can come and leaves the state unchanged.
// is_unchanged()  Whether a state counts as unchanged, for models in which plain equality is not
//                 the right test.
// under_way()     Optional. Receives the operations that can come next in a state, before any is
//                 applied, and notes in the state what they may have done so far.
// remember()      Writes what distinguishes a state from others.
// describe()      An operation as text, for reports.
#pragma once

#include <absl/container/flat_hash_set.h>
#include <absl/strings/str_cat.h>

#include <algorithm>
#include <cstdint>
#include <optional>
#include <string>
#include <utility>
#include <vector>

#include "runtime/base/bytes.h"
#include "runtime/base/checksum.h"
#include "runtime/base/time.h"

namespace plumeria::sim {

struct CheckResult {
  bool linearizable = true;
  bool gave_up = false;     // the search was too long: nothing is proven
  std::string explanation;  // the longest order found and what could not follow
};

// A depth-first walk over the orders that real time allows.
template <class Model>
class OrderSearch {
 public:
  using State = typename Model::State;
  using Operation = typename Model::Operation;

  OrderSearch(Model model, std::vector<Operation> operations, std::uint64_t steps_max)
      : model_(std::move(model)), operations_(std::move(operations)), steps_left_(steps_max) {
    std::stable_sort(operations_.begin(), operations_.end(),
                     [](const Operation& a, const Operation& b) { return a.called < b.called; });
    done_.assign(operations_.size(), false);
    for (std::size_t i = 0; i <= operations_.size(); ++i) {
      next_open_.push_back(i == operations_.size() ? 0 : i + 1);
      previous_open_.push_back(i == 0 ? operations_.size() : i - 1);
    }
  }

  CheckResult run() {
    CheckResult result;
    result.linearizable = walk(State{});
    result.gave_up = !result.linearizable && steps_left_ == 0;
    if (!result.linearizable) result.explanation = explanation();
    return result;
  }

 private:
  // All operations that returned are in the order; the unknown ones may be left out.
  bool finished() const {
    for (std::size_t i = first_open(); i < operations_.size(); i = next_open_[i]) {
      if (operations_[i].returned) return false;
    }
    return true;
  }

  // The operations that may come next: called before every other open one has returned.
  std::vector<std::size_t> open_ones() const {
    Duration earliest_return = Duration::max();
    std::vector<std::size_t> found;
    for (std::size_t i = first_open(); i < operations_.size(); i = next_open_[i]) {
      if (operations_[i].called > earliest_return) break;
      if (is_too_late(operations_[i])) continue;
      found.push_back(i);
      if (operations_[i].returned) {
        earliest_return = std::min(earliest_return, *operations_[i].returned);
      }
    }
    std::erase_if(found, [&](std::size_t i) { return operations_[i].called > earliest_return; });
    return found;
  }
  std::size_t first_open() const { return next_open_.back(); }
  void tell_model(State& state, const std::vector<std::size_t>& open) const {
    if constexpr (requires { model_.under_way(state, {}); }) {
      std::vector<const Operation*> under_way;
      for (const std::size_t i : open) under_way.push_back(&operations_[i]);
      model_.under_way(state, under_way);
    }
  }

  // Those of them to be tried, in this order.
  std::vector<std::size_t> candidates(const State& state, std::vector<std::size_t> found) const {
    for (const std::size_t i : found) {
      const Operation& operation = operations_[i];
      if (!model_.only_looks(operation)) continue;
      const std::vector<State> after = model_.apply(state, operation);
      if (after.size() == 1 && is_unchanged(state, after.front())) return {i};
    }
    // First those that returned, in the order in which they did: mostly that is the right one.
    std::stable_sort(found.begin(), found.end(), [&](std::size_t a, std::size_t b) {
      return operations_[a].returned.value_or(Duration::max()) <
             operations_[b].returned.value_or(Duration::max());
    });
    return found;
  }

  bool is_unchanged(const State& before, const State& after) const {
    if constexpr (requires { model_.is_unchanged(before, after); }) {
      return model_.is_unchanged(before, after);
    } else {
      return before == after;
    }
  }

  // It was over before one was called that is in the order already.
  bool is_too_late(const Operation& operation) const {
    if constexpr (requires { operation.failed; }) {
      return operation.failed && last_done_ > 0 &&
             operations_[last_done_ - 1].called > *operation.failed;
    }
    return false;
  }

  bool seen_before(const State& state) {
    Writer key;
    key.put(static_cast<std::uint64_t>(last_done_));
    for (std::size_t i = first_open(); i < last_done_; i = next_open_[i]) {
      // One that can no longer take effect makes no difference to what follows.
      if (!is_too_late(operations_[i])) key.put(static_cast<std::uint64_t>(i));
    }
    model_.remember(key, state);
    return !seen_.insert(checksum(key.view())).second;
  }

  // Requires: what was marked last is unmarked first.
  void mark(std::size_t operation, bool done) {
    done_[operation] = done;
    const std::size_t next = next_open_[operation], previous = previous_open_[operation];
    next_open_[previous] = done ? next : operation;
    previous_open_[next] = done ? previous : operation;
    if (done) {
      last_done_ = std::max(last_done_, operation + 1);
      ++done_count_;
    } else {
      while (last_done_ > 0 && !done_[last_done_ - 1]) --last_done_;
      --done_count_;
    }
  }

  struct Frame {
    State state;
    std::vector<std::size_t> candidates;
    std::size_t next_candidate = 0;
    std::size_t chosen = 0;
    std::vector<State> results;  // of the chosen one, to try from the back
    bool has_chosen = false;
  };

  bool walk(State start) {
    std::vector<Frame> stack;
    std::vector<std::size_t> first = open_ones();
    tell_model(start, first);
    first = candidates(start, std::move(first));
    stack.push_back(Frame{std::move(start), std::move(first)});
    while (!stack.empty()) {
      if (finished()) return true;
      Frame& top = stack.back();
      if (top.has_chosen && top.results.empty()) {
        mark(top.chosen, false);
        top.has_chosen = false;
      }
      if (!top.has_chosen) {
        if (top.next_candidate == top.candidates.size()) {
          stack.pop_back();
          continue;
        }
        top.chosen = top.candidates[top.next_candidate++];
        top.results = model_.apply(top.state, operations_[top.chosen]);
        if (top.results.empty()) continue;
        mark(top.chosen, true);
        top.has_chosen = true;
      }
      if (steps_left_ == 0) return false;
      --steps_left_;
      State next = std::move(top.results.back());
      top.results.pop_back();
      std::vector<std::size_t> following = open_ones();
      tell_model(next, following);
      if (seen_before(next)) continue;
      note_progress(stack);
      following = candidates(next, std::move(following));
      stack.push_back(Frame{std::move(next), std::move(following)});
    }
    return false;
  }

  void note_progress(const std::vector<Frame>& stack) {
    if (done_count_ <= best_) return;
    best_ = done_count_;
    best_last_.clear();
    const std::size_t from = stack.size() > listed_max ? stack.size() - listed_max : 0;
    for (std::size_t i = from; i < stack.size(); ++i) best_last_.push_back(stack[i].chosen);
    best_done_ = done_;
  }

  std::string explanation() const {
    std::string text = absl::StrCat("of ", operations_.size(), " operations ", best_,
                                    " could be ordered; the last of these were\n");
    for (const std::size_t i : best_last_) {
      absl::StrAppend(&text, "    ", model_.describe(operations_[i]), "\n");
    }
    absl::StrAppend(&text, "  and none of these could follow\n");
    std::size_t listed = 0;
    for (std::size_t i = 0; i < operations_.size() && listed < listed_max; ++i) {
      if (!best_done_.empty() && best_done_[i]) continue;
      absl::StrAppend(&text, "    ", model_.describe(operations_[i]), "\n");
      ++listed;
    }
    return text;
  }

  static constexpr std::size_t listed_max = 12;

  const Model model_;
  std::vector<Operation> operations_;
  std::uint64_t steps_left_;
  std::vector<bool> done_, best_done_;
  // A ring of those that are not done, and of one place more behind all, where it begins.
  std::vector<std::size_t> next_open_, previous_open_;
  std::size_t last_done_ = 0, done_count_ = 0, best_ = 0;
  std::vector<std::size_t> best_last_;       // the last ones of the longest order
  absl::flat_hash_set<std::uint64_t> seen_;  // checksums of states; never iterated
};

}  // namespace plumeria::sim
