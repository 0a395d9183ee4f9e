#include "sim/checkers/tree_history.h"

#include <absl/strings/str_cat.h>

#include <algorithm>
#include <set>

#include "sim/checkers/history.h"
#include "sim/checkers/shared_state.h"

namespace plumeria::sim {
namespace {

constexpr std::uint64_t steps_max = 200'000;

using Kind = TreeCall::Kind;
using StatePlace = SharedState::Place;
using Changes = std::vector<SharedState::Change>;

constexpr std::uint32_t top = 1;  // the two directories are the objects `top` and `top` + 1
// What a walk may end at instead of an object.
constexpr std::uint32_t nothing = 0, no_directory = ~0u;

// What there is to know of an object.
enum class Of : std::uint8_t { type, mode, links, identity, attribute, target, parent, names };
constexpr Of of_each[] = {Of::type,      Of::mode,   Of::links, Of::identity,
                          Of::attribute, Of::target, Of::parent};

StatePlace place_of(std::uint32_t object, Of of) {
  return std::uint64_t{object} << 8 | static_cast<std::uint8_t>(of);
}
StatePlace entry(std::uint32_t directory, std::uint8_t name) {
  return place_of(directory, Of::names) + name;
}
StatePlace first_entry(const TreePath& path) { return entry(top + path.directory, path.name); }
std::uint8_t last_name(const TreePath& path) { return path.below.value_or(path.name); }

bool is_move(Kind kind) {
  return kind == Kind::move || kind == Kind::move_to_free || kind == Kind::exchange;
}
bool has_from(Kind kind) { return kind < Kind::sync && kind != Kind::make; }
bool has_to(Kind kind) { return kind == Kind::make || kind == Kind::link || is_move(kind); }
// Whether the last name of `from` is walked along, too; else it is one with the effect.
bool is_of_object(Kind kind) { return kind >= Kind::link && kind <= Kind::see_target; }

struct Tree : SharedState {
  std::uint32_t object_at(StatePlace place) const { return static_cast<std::uint32_t>(at(place)); }
  // `none` of what is gone.
  TreeType type(std::uint32_t object) const {
    if (object == top || object == top + 1) return TreeType::directory;
    return static_cast<TreeType>(at(place_of(object, Of::type)));
  }
  bool is_directory(std::uint32_t object) const { return type(object) == TreeType::directory; }
  bool is_empty(std::uint32_t directory) const {
    for (std::uint8_t name = 0; name < tree_names; ++name) {
      if (at(entry(directory, name)) != nothing) return false;
    }
    return true;
  }
  std::uint64_t links(std::uint32_t object) const {
    if (!is_directory(object)) return at(place_of(object, Of::links));
    std::uint64_t links = 2;
    for (std::uint8_t name = 0; name < tree_names; ++name) {
      if (is_directory(object_at(entry(object, name)))) ++links;
    }
    return links;
  }
  // Whether `directory` is `ancestor`, or below it.
  bool is_below(std::uint32_t directory, std::uint32_t ancestor) const {
    while (directory != ancestor) {
      if (directory == nothing) return false;
      directory = object_at(place_of(directory, Of::parent));  // of the two directories: nothing
    }
    return true;
  }
};

// What a name may have led a call to.
struct Found {
  std::uint32_t object = nothing;  // or nothing, or no_directory
  StatePlace place = 0;            // of the name
  // No name on the way has changed since: who changed them last cannot lose that any more.
  bool is_fresh = false;
  friend bool operator==(const Found&, const Found&) = default;
};

// All that a call may have found by now on its way along a path.
struct Walk {
  std::uint32_t call = 0;
  TreePath path;
  bool to_the_end = false;              // or to the last name's directory only
  std::vector<Found> parents, objects;  // by the first of two names; by the last one
  friend bool operator==(const Walk&, const Walk&) = default;
};

struct State {
  Tree tree;
  std::vector<Walk> walks;
  friend bool operator==(const State&, const State&) = default;
};

void add(std::vector<Found>& all, const Found& found) {
  const auto known = std::ranges::find(all, found.object, &Found::object);
  if (known == all.end()) {
    all.push_back(found);
  } else if (known->place != found.place) {
    known->is_fresh = false;  // There are two ways to it, and only one was gone.
  }
}

// The moment in which a call takes effect, from what it has found: whether its answer is right.
class Judge {
 public:
  Judge(const Tree& tree, const TreeCall& call, const Found& from, const Found& to)
      : tree_(tree), call_(call) {
    if (has_to(call.kind)) to_ = locate(to, call.to);
    if (is_of_object(call.kind)) {
      object_ = from.object;
    } else if (has_from(call.kind)) {
      from_ = locate(from, call.from);
      object_ = from_.object;
    }
  }

  std::uint32_t object() const { return object_; }
  // The places that the answer tells of. A kernel knows what has a name, and of which type it is,
  // without asking for the rest.
  std::vector<StatePlace> places() const {
    std::vector<StatePlace> all;
    for (const Located& located : {from_, to_}) {
      if (located.place != 0) all.push_back(located.place);
    }
    const bool is_object = object_ != nothing && object_ != no_directory;
    if (!is_object || call_.kind == Kind::see_name || call_.error) return all;
    for (const Of of : of_each) all.push_back(place_of(object_, of));
    for (std::uint8_t name = 0; name < tree_names && tree_.is_directory(object_); ++name) {
      all.push_back(entry(object_, name));
    }
    return all;
  }

  bool error_is_right() const {
    const std::uint32_t target = to_.object;
    const TreeType type = tree_.type(object_), target_type = tree_.type(target);
    const bool has_target = target_type != TreeType::none;
    const Kind kind = call_.kind;
    switch (*call_.error) {
      case Errc::no_entry:
        return from_.is_missing || to_.is_missing ||
               (kind != Kind::make && kind != Kind::see_name && object_ != no_directory &&
                type == TreeType::none) ||
               (kind == Kind::exchange && !to_.is_no_directory && !has_target);
      case Errc::not_directory:
        return from_.is_no_directory || to_.is_no_directory || object_ == no_directory ||
               (kind == Kind::remove_directory && exists() && type != TreeType::directory) ||
               (kind == Kind::move && type == TreeType::directory && has_target &&
                target_type != TreeType::directory);
      case Errc::exist:
        return has_target &&
               (kind == Kind::make || kind == Kind::link || kind == Kind::move_to_free);
      case Errc::is_directory:
        if (kind == Kind::unlink) return type == TreeType::directory;
        return kind == Kind::move && target_type == TreeType::directory && exists() &&
               type != TreeType::directory;
      case Errc::not_empty:
        if (kind == Kind::remove_directory) return exists() && !tree_.is_empty(object_);
        return kind == Kind::move && has_target && !tree_.is_empty(target);
      case Errc::not_permitted:
        return kind == Kind::link && type == TreeType::directory;
      case Errc::invalid:
        if (kind == Kind::see_target) return exists() && type != TreeType::symlink;
        return is_move(kind) && exists() &&
               (tree_.is_below(to_.directory, object_) ||
                (has_target && tree_.is_below(from_.directory, target)));
      default:
        return false;
    }
  }

  // What a call that succeeds changes; nothing: it cannot succeed.
  std::optional<Changes> success() const {
    if (from_.cannot_be() || to_.cannot_be()) {
      // The listing of a directory that was removed meanwhile is empty.
      const bool is_empty_list = call_.kind == Kind::see_name && from_.is_missing;
      return is_empty_list && call_.type == TreeType::none ? std::optional(Changes())
                                                           : std::nullopt;
    }
    if (is_of_object(call_.kind) && (object_ == nothing || object_ == no_directory)) {
      return std::nullopt;
    }
    switch (call_.kind) {
      case Kind::make:
        return to_.object == nothing ? std::optional(made()) : std::nullopt;
      case Kind::unlink:
        if (!exists() || tree_.is_directory(object_)) return std::nullopt;
        return without_name();
      case Kind::remove_directory:
        if (!tree_.is_directory(object_) || !tree_.is_empty(object_)) return std::nullopt;
        return without_name();
      case Kind::move:
      case Kind::move_to_free:
      case Kind::exchange:
        return moved();
      case Kind::link:
        if (!exists() || tree_.is_directory(object_) || to_.object != nothing) return std::nullopt;
        return Changes{{to_.place, object_},
                       {place_of(object_, Of::links), tree_.links(object_) + 1}};
      // A path walk that was in progress may still reach an inode that has lost its last name.
      case Kind::set_mode:
        return exists() ? Changes{{place_of(object_, Of::mode), call_.mode}} : Changes();
      case Kind::set_attribute:
        return exists() ? Changes{{place_of(object_, Of::attribute), call_.value}} : Changes();
      default:
        return is_as_seen() ? std::optional(Changes()) : std::nullopt;
    }
  }

 private:
  struct Located {
    std::uint32_t directory = nothing, object = nothing;
    StatePlace place = 0;
    bool is_missing = false, is_no_directory = false;  // the directory
    bool cannot_be() const { return is_missing || is_no_directory; }
  };

  Located locate(const Found& directory, const TreePath& path) const {
    Located located;
    located.directory = directory.object;
    located.is_no_directory = directory.object == no_directory;
    located.is_missing = !located.is_no_directory && !tree_.is_directory(directory.object);
    if (located.cannot_be()) return located;
    located.place = entry(directory.object, last_name(path));
    located.object = tree_.object_at(located.place);
    return located;
  }
  bool exists() const { return tree_.type(object_) != TreeType::none; }

  bool is_as_seen() const {
    if (call_.kind == Kind::see_name) return tree_.type(object_) == call_.type;
    if (!exists()) return call_.kind != Kind::see || call_.links == 0;
    if (call_.kind == Kind::see_attribute) return has(Of::attribute, call_.value);
    if (call_.kind == Kind::see_target) return has(Of::target, call_.value);
    const std::uint64_t identity = tree_.at(place_of(object_, Of::identity));
    return tree_.type(object_) == call_.type && tree_.links(object_) == call_.links &&
           has(Of::mode, call_.mode) &&
           (identity == call_.value || (identity & KeyState::unseen) != 0);
  }
  bool has(Of of, std::uint64_t value) const { return tree_.at(place_of(object_, of)) == value; }

  Changes made() const {
    const std::uint32_t object = call_.object;
    Changes changes{{to_.place, object},
                    {place_of(object, Of::type), static_cast<std::uint64_t>(call_.type)},
                    {place_of(object, Of::mode), call_.mode},
                    {place_of(object, Of::identity), KeyState::unseen | object}};
    if (call_.type == TreeType::directory) {
      changes.push_back({place_of(object, Of::parent), to_.directory});
    } else {
      changes.push_back({place_of(object, Of::links), 1});
    }
    if (call_.type == TreeType::symlink) {
      changes.push_back({place_of(object, Of::target), call_.value});
    }
    return changes;
  }
  void drop_link(Changes& changes, std::uint32_t object) const {
    if (!tree_.is_directory(object) && tree_.links(object) > 1) {
      changes.push_back({place_of(object, Of::links), tree_.links(object) - 1});
      return;
    }
    for (const Of of : of_each) changes.push_back({place_of(object, of), 0});
  }
  Changes without_name() const {
    Changes changes{{from_.place, nothing}};
    drop_link(changes, object_);
    return changes;
  }
  void change_parent(Changes& changes, std::uint32_t object, std::uint32_t parent) const {
    if (tree_.is_directory(object)) changes.push_back({place_of(object, Of::parent), parent});
  }
  std::optional<Changes> moved() const {
    const std::uint32_t target = to_.object;
    if (object_ == nothing || tree_.is_below(to_.directory, object_)) return std::nullopt;
    if (call_.kind == Kind::exchange && target == nothing) return std::nullopt;
    if (call_.kind == Kind::move_to_free && target != nothing) return std::nullopt;
    if (target == object_) return Changes();
    Changes changes{{from_.place, call_.kind == Kind::exchange ? target : nothing},
                    {to_.place, object_}};
    change_parent(changes, object_, to_.directory);
    if (call_.kind == Kind::exchange) {
      if (tree_.is_below(from_.directory, target)) return std::nullopt;
      change_parent(changes, target, from_.directory);
    } else if (target != nothing) {
      if (tree_.is_directory(object_) != tree_.is_directory(target)) return std::nullopt;
      if (!tree_.is_empty(target)) return std::nullopt;
      drop_link(changes, target);
    }
    return changes;
  }

  const Tree& tree_;
  const TreeCall& call_;
  Located from_, to_;
  std::uint32_t object_ = nothing;
};

struct TreeModel {
  using State = sim::State;
  using Operation = TreeCall;
  std::set<std::uint32_t> losers;

  std::vector<State> apply(const State& state, const TreeCall& call) const {
    if (state.tree.is_dead(call.mount)) return {};
    if (call.kind == Kind::sync) {
      State next = state;
      next.tree.sync(call.mount);
      return {std::move(next)};
    }
    if (call.kind == Kind::crash || call.kind == Kind::death) return after_loss(state, call);
    std::vector<State> all;
    // Of a path that the call does not have: one of the two directories, which says nothing.
    for (const Found& from : ends(state, call, call.from, is_of_object(call.kind))) {
      for (const Found& to : ends(state, call, call.to, false)) {
        std::optional<State> next = take_effect(state, call, from, to);
        if (!next) continue;
        // All else that it may have seen leaves fewer ways to go on.
        if (only_looks(call) && is_unchanged(state, *next)) return {std::move(*next)};
        if (!std::ranges::contains(all, *next)) all.push_back(std::move(*next));
      }
    }
    return all;
  }
  // Those calls may be under way: they look at the names as they are now.
  void under_way(State& state, const std::vector<const TreeCall*>& calls) const {
    std::vector<Walk> walks;
    for (const TreeCall* call : calls) {
      if (state.tree.is_dead(call->mount)) continue;
      if (has_from(call->kind)) go_on(state, *call, call->from, is_of_object(call->kind), walks);
      if (has_to(call->kind)) go_on(state, *call, call->to, false, walks);
    }
    state.walks = std::move(walks);
  }
  static bool only_looks(const TreeCall& call) {
    return call.error || (call.kind >= Kind::see && call.kind <= Kind::see_name);
  }
  static bool is_unchanged(const State& before, const State& after) {
    return before.tree == after.tree;
  }
  static void remember(Writer& key, const State& state) {
    state.tree.remember(key);
    for (const Walk& walk : state.walks) {
      key.put(~std::uint64_t{walk.call});
      for (const auto* all : {&walk.parents, &walk.objects}) {
        key.put(static_cast<std::uint32_t>(all->size()));
        for (const Found& found : *all) {
          key.put(found.object);
          key.put(found.is_fresh);
        }
      }
    }
  }
  static std::string describe(const TreeCall& call) {
    return absl::StrCat("mount ", call.mount, " ", text_of(call), " ",
                        time_span(call.called, call.returned));
  }

 private:
  static std::vector<State> after_loss(const State& state, const TreeCall& call) {
    State lost = state;
    for (Walk& walk : lost.walks) {
      for (auto* all : {&walk.parents, &walk.objects}) {
        for (Found& found : *all) found.is_fresh = false;
      }
    }
    if (call.kind == Kind::death) lost.tree.bury(call.mount);
    std::vector<State> all;
    for (SharedState& left : lost.tree.after_loss(call.mount)) {
      all.push_back({Tree{std::move(left)}, lost.walks});
    }
    return all;
  }

  // Of `walks`; past their end if there is none.
  static auto walk_of(auto& walks, const TreeCall& call, const TreePath& path, bool to_the_end) {
    return std::ranges::find_if(walks, [&](const Walk& walk) {
      return walk.call == call.number && walk.path == path && walk.to_the_end == to_the_end;
    });
  }
  void go_on(State& state, const TreeCall& call, const TreePath& path, bool to_the_end,
             std::vector<Walk>& walks) const {
    if (!path.below && !to_the_end) return;
    const auto before = walk_of(state.walks, call, path, to_the_end);
    Walk walk{call.number, path, to_the_end, {}, {}};
    if (before != state.walks.end()) walk = *before;
    const Tree& tree = state.tree;
    const bool may_be_lost = !losers.empty();
    const std::uint32_t first = tree.object_at(first_entry(path));
    if (!path.below) {
      add(walk.objects, {first, first_entry(path), may_be_lost});
    } else {
      const bool leads_on = first == nothing || tree.is_directory(first);
      add(walk.parents, {leads_on ? first : no_directory, first_entry(path), may_be_lost});
    }
    for (const Found& parent : walk.parents) {
      if (!to_the_end) break;
      if (!tree.is_directory(parent.object)) {
        add(walk.objects, {parent.object == no_directory ? no_directory : nothing, parent.place,
                           parent.is_fresh});
        continue;
      }
      const StatePlace place = entry(parent.object, *path.below);
      add(walk.objects, {tree.object_at(place), place, parent.is_fresh});
    }
    walks.push_back(std::move(walk));
  }

  // What the walk along the path may have led to: the last name's directory, or what it is about.
  static std::vector<Found> ends(const State& state, const TreeCall& call, const TreePath& path,
                                 bool to_the_end) {
    if (!path.below && !to_the_end) return {Found{top + path.directory, 0, false}};
    const auto walk = walk_of(state.walks, call, path, to_the_end);
    if (walk == state.walks.end()) return {};
    return to_the_end ? walk->objects : walk->parents;
  }

  std::optional<State> take_effect(const State& state, const TreeCall& call, const Found& from,
                                   const Found& to) const {
    const Judge judge(state.tree, call, from, to);
    std::optional<Changes> changes;
    if (!call.error) {
      changes = judge.success();
    } else if (judge.error_is_right()) {
      changes.emplace();
    }
    if (!changes) return std::nullopt;
    State next = state;
    Tree& tree = next.tree;
    // Of two paths an error may tell of one only, and the other was not looked at.
    const bool has_looked = !call.error || !has_from(call.kind) || !has_to(call.kind);
    if (has_looked) {
      if (from.is_fresh) look_along(tree, call.mount, call.from, from);
      if (to.is_fresh) look_along(tree, call.mount, call.to, to);
      for (const StatePlace place : judge.places()) tree.look(call.mount, place);
    }
    if (!changes->empty()) {
      tree.change(call.mount, *changes, losers.contains(call.mount));
      for (const SharedState::Change& change : *changes) age(next.walks, change.place);
    }
    if (call.kind == Kind::see && !call.error && call.links > 0) {
      tree.rename(state.tree.at(place_of(judge.object(), Of::identity)), call.value);
    }
    return next;
  }
  static void look_along(Tree& tree, std::uint32_t mount, const TreePath& path,
                         const Found& found) {
    tree.look(mount, first_entry(path));
    if (found.place != 0) tree.look(mount, found.place);
  }
  static void age(std::vector<Walk>& walks, StatePlace changed) {
    for (Walk& walk : walks) {
      const bool is_first = first_entry(walk.path) == changed;
      for (auto* all : {&walk.parents, &walk.objects}) {
        for (Found& found : *all) {
          if (is_first || found.place == changed) found.is_fresh = false;
        }
      }
    }
  }
};

}  // namespace

std::string text_of(const TreePath& path) {
  const std::string first = absl::StrCat(path.directory == 0 ? "p/" : "q/", path.name);
  return path.below ? absl::StrCat(first, "/", *path.below) : first;
}

std::string text_of(const TreeCall& call) {
  static constexpr const char* kinds[] = {
      "make",     "unlink", "rmdir",         "move", "move to free",  "exchange",
      "link",     "chmod",  "set attribute", "see",  "see attribute", "see target",
      "see name", "sync",   "crash",         "death"};
  std::string text = kinds[static_cast<std::size_t>(call.kind)];
  if (has_from(call.kind)) absl::StrAppend(&text, " ", text_of(call.from));
  if (has_to(call.kind)) absl::StrAppend(&text, " to ", text_of(call.to));
  if (call.object != 0) absl::StrAppend(&text, " object ", call.object);
  if (call.type != TreeType::none) absl::StrAppend(&text, " type ", static_cast<int>(call.type));
  if (call.mode != 0) absl::StrAppend(&text, " mode ", absl::Hex(call.mode));
  if (call.links != 0) absl::StrAppend(&text, " links ", call.links);
  if (call.value != 0) absl::StrAppend(&text, " value ", absl::Hex(call.value));
  if (call.error) absl::StrAppend(&text, ": ", std::string(describe(*call.error)));
  return text;
}

CheckResult check_tree(std::vector<TreeCall> calls) {
  TreeModel model;
  for (const TreeCall& call : calls) {
    if (call.kind == Kind::crash || call.kind == Kind::death) model.losers.insert(call.mount);
  }
  // A read-only call that never returned constrains nothing.
  std::erase_if(calls,
                [](const TreeCall& call) { return TreeModel::only_looks(call) && !call.returned; });
  for (std::size_t i = 0; i < calls.size(); ++i) calls[i].number = static_cast<std::uint32_t>(i);
  return OrderSearch<TreeModel>(std::move(model), std::move(calls), steps_max).run();
}

}  // namespace plumeria::sim
