// Checks that one order explains all calls on names and attributes below two directories. The calls
// create, link, rename (within and between the directories, also over other entries) and remove
// files, directories and symbolic links.
//
// Paths   A call takes effect at one moment. Before that the kernel resolves its paths component by
//         component, each at some moment since the call began. It goes on from what it has found,
//         even if those entries have changed meanwhile.
// Errors  An error is right if its condition held at one such moment, even if the call had other
//         reasons to fail.
// Loss    A mount loses operations as sim/checkers/whole_history.h describes for names.
#pragma once

#include <cstdint>
#include <optional>
#include <string>
#include <vector>

#include "runtime/base/result.h"
#include "runtime/base/time.h"
#include "sim/checkers/order_search.h"

namespace plumeria::sim {

constexpr std::uint8_t tree_names = 3;  // that there can be in a directory

enum class TreeType : std::uint8_t { none, file, directory, symlink };

// A name in one of the two directories, or a name in the directory that has it.
struct TreePath {
  std::uint8_t directory = 0, name = 0;
  std::optional<std::uint8_t> below;
  friend bool operator==(const TreePath&, const TreePath&) = default;
};
std::string text_of(const TreePath& path);  // "p/2", "q/0/1"

struct TreeCall {
  enum class Kind : std::uint8_t {
    make,              // `type` at `to`, with `mode` and `value` (where a link leads)
    unlink,            // `from`
    remove_directory,  // `from`
    move,              // `from` to `to`, over what is there
    move_to_free,      // RENAME_NOREPLACE
    exchange,          // RENAME_EXCHANGE
    link,              // what is at `from` gets the name `to`, too
    set_mode,          // of what is at `from`
    set_attribute,     // of what is at `from`, to `value`
    see,               // what is at `from` has this type, mode, links, and `value` for identity
    see_attribute,     // what is at `from` has `value`; 0: none
    see_target,        // what is at `from` is a link to `value`
    see_name,          // in a listing: what is at `from` has this type; `none`: nothing is there
    sync,              // what the mount did is durable
    crash,             // the last that it did may be lost
    death,             // the same, and nothing of this mount can come later
  };
  std::uint32_t mount = 0;
  Kind kind{};
  TreePath from, to;
  std::uint32_t object = 0;  // what is made: 3 or more, and no other's
  TreeType type = TreeType::none;
  std::uint32_t mode = 0, links = 0;
  std::uint64_t value = 0;
  std::optional<Errc> error;
  Duration called{};
  std::optional<Duration> returned;
  std::optional<Duration> failed;  // its outcome is unknown, but it was over then
  std::uint32_t number = 0;        // its place in the history, for check_tree()
};
std::string text_of(const TreeCall& call);  // without times

CheckResult check_tree(std::vector<TreeCall> calls);

}  // namespace plumeria::sim
