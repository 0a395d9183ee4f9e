#include "sim/checkers/lock_order.h"

#include <absl/strings/str_cat.h>

#include <algorithm>
#include <utility>

#include "file_system/fs/locks.h"

namespace plumeria::sim {
namespace {

// "fs::Rename::rename (src/file_system/fs/namespace/rename.cc:48)". A coroutine's own
// name stands before its first parenthesis, too, behind a type.
std::string place(std::source_location by) {
  std::string_view name = by.function_name();
  name = name.substr(0, name.find('('));
  name.remove_prefix(name.rfind(' ') + 1);
  constexpr std::string_view common = "plumeria::";
  if (name.starts_with(common)) name.remove_prefix(common.size());
  std::string_view file = by.file_name();
  if (const std::size_t directory = file.rfind("src/"); directory != std::string_view::npos) {
    file.remove_prefix(directory);
  }
  return absl::StrCat(std::string(name), " (", std::string(file), ":", by.line(), ")");
}

bool is_of_pin_all(std::source_location by) {
  return std::string_view(by.function_name()).contains("Committer::pin_all");
}

}  // namespace

// Stands between a pin and the clerk that gave it.
struct LockOrder::Held final : clerk::PinOwner {
  Held(LockOrder& o, clerk::PinOwner& c, lock::LockName n, lock::Mode m, std::source_location b)
      : order(o), clerk(c.self()), task_context(current_task_context()), name(n), mode(m), by(b) {}

  void unpin(lock::LockName unpinned, lock::Mode unpinned_mode) override {
    const std::shared_ptr<clerk::PinOwner*> owner = clerk;
    order.drop(this);  // The end of `this`.
    if (*owner != nullptr) (*owner)->unpin(unpinned, unpinned_mode);
  }
  bool holds() const override { return *clerk != nullptr && (*clerk)->holds(); }
  bool may_be_held_before(lock::LockName asked) const {
    if (name.lock_class == lock::LockClass::slot) return true;
    if (name.lock_class == lock::LockClass::open && mode == lock::Mode::shared) return true;
    if (name.lock_class == lock::LockClass::space && mode == lock::Mode::shared) return true;
    return name < asked || (name == fs::preparation_lock && asked == fs::freeze_lock);
  }

  LockOrder& order;
  const std::shared_ptr<clerk::PinOwner*> clerk;
  const TaskContext task_context;
  const lock::LockName name;
  const lock::Mode mode;
  const std::source_location by;
  bool has_changed = false;
};

LockOrder::LockOrder(std::function<void(std::string)> violate) : violate_(std::move(violate)) {}
LockOrder::~LockOrder() = default;

void LockOrder::asked(lock::LockName name, std::source_location by) {
  const TaskContext task_context = current_task_context();
  const auto complain = [&](const std::string& why) {
    violate_(absl::StrCat(place(by), " may wait for ", lock::to_string(name), " ", why));
  };
  for (const auto& [released, by_task_context] : releasing_) {
    if (by_task_context != task_context || released < name) continue;
    complain(absl::StrCat("while it gives up ", lock::to_string(released),
                          ", which lock/name.h does not order before it"));
  }
  const auto found = operations_.find(task_context);
  if (found == operations_.end()) return;
  for (const auto& held : found->second.held) {
    if (is_of_pin_all(by) && is_of_pin_all(held->by)) held->has_changed = false;
    if (held->may_be_held_before(name)) continue;
    complain(absl::StrCat("while it holds ", lock::to_string(held->name), ", taken by ",
                          place(held->by), ", which lock/name.h does not order before it"));
  }
  if (found->second.dropped) {
    const Held& kept = *found->second.held.front();
    complain(absl::StrCat("though it has changed something under ",
                          lock::to_string(*found->second.dropped), " and dropped that, but not ",
                          lock::to_string(kept.name), ", taken by ", place(kept.by)));
  }
}

clerk::PinOwner& LockOrder::pinned(clerk::PinOwner& clerk, lock::LockName name, lock::Mode mode,
                                   std::source_location by) {
  auto& held = operations_[current_task_context()].held;
  held.push_back(std::make_unique<Held>(*this, clerk, name, mode, by));
  return *held.back();
}

void LockOrder::drop(Held* held) {
  const auto found = operations_.find(held->task_context);
  Operation& operation = found->second;
  if (held->has_changed) operation.dropped = held->name;
  std::erase_if(operation.held, [held](const auto& other) { return other.get() == held; });
  if (operation.held.empty()) operations_.erase(found);
}

void LockOrder::changed(lock::LockName name) {
  if (name.lock_class != lock::LockClass::inode || releasing_.contains(name)) return;
  const auto found = operations_.find(current_task_context());
  const lock::LockName attributes = fs::attribute_lock(fs::InodeNumber{name.number});
  if (found != operations_.end()) {
    for (const auto& held : found->second.held) {
      const bool covers = held->name == name || held->name == attributes;
      if (!covers || held->mode != lock::Mode::exclusive) continue;
      held->has_changed = true;
      return;
    }
  }
  violate_(absl::StrCat("something under ", lock::to_string(name),
                        " is changed by who has not pinned that exclusively"));
}

void LockOrder::releasing(lock::LockName name) { releasing_[name] = current_task_context(); }
void LockOrder::released(lock::LockName name) { releasing_.erase(name); }

}  // namespace plumeria::sim
