// The players of the classes that decide about dentries and attributes.
#include <absl/strings/str_cat.h>

#include "node/fuse/cache/policy/dentry_table.h"
#include "node/fuse/cache/policy/replies_in_flight.h"
#include "node/fuse/timeouts.h"
#include "sim/transcripts/fuse/player.h"

namespace plumeria::fuse_test {
namespace {

using fuse::DentryTable;

// new MS|alone [no-absence] [max-2]     the timeout; the table holds two dentries at most
// lookup|create DENTRY INODE [unlocked] a reply; gives its timeout
// unlink DENTRY | rename FROM TO MOVED EXCHANGED | forget DIRECTORY
// revoke DIRECTORY | revoke-all | contended DIRECTORY
// begin-check DIRECTORY                 gives the names to look up
// found INODE...                        what they lead to; gives those to invalidate
// end-check                             gives those that are gone from the kernel
// getattr-arrives                       from now on `passes?` asks about that GETATTR
// checked?|passes?|cached-for? DIRECTORY | cached?|stale? DENTRY | size?
class DentryTablePlayer final : public Player {
 public:
  explicit DentryTablePlayer(const Command& options) : table_(options_of(options)) {
    add_events();
    add_check();
    add_questions();
  }

 private:
  static DentryTable::Options options_of(const Command& c) {
    DentryTable::Options options{.timeout = c.has("alone") ? fuse::for_ever : c.duration(1),
                                 .caches_absence = !c.has("no-absence")};
    if (c.has("max-2")) options.entries_max = 2;
    return options;
  }

  void add_events() {
    for (const char* verb : {"lookup", "create"}) {
      answer(verb, [this](const Command& c) {
        const bool is_new = c.word(0) == "create";
        return "timeout " +
               text_of(table_.replied(now_, c.dentry(1), c.inode(2), !c.has("unlocked"), is_new));
      });
    }
    on("unlink", [this](const Command& c) { table_.removed(now_, c.dentry(1)); });
    on("rename", [this](const Command& c) {
      table_.renamed(now_, c.dentry(1), c.dentry(2), c.inode(3), c.inode(4));
    });
    on("forget", [this](const Command& c) { table_.forgotten(c.inode(1)); });
    on("revoke", [this](const Command& c) { table_.revoked(now_, c.inode(1)); });
    on("revoke-all", [this](const Command&) { table_.revoke_all(); });
    on("contended", [this](const Command& c) { table_.set_contended(now_, c.inode(1)); });
    on("getattr-arrives", [this](const Command&) { arrival_ = table_.stamp(); });
  }

  void add_check() {
    answer("begin-check", [this](const Command& c) {
      directory_ = c.inode(1);
      check_ = table_.begin_check(now_, directory_);
      return "look up " + list_of(check_.names);
    });
    answer("found", [this](const Command& c) {
      std::vector<fs::InodeNumber> found;
      for (std::size_t i = 1; i < c.size(); ++i) found.push_back(c.inode(i));
      stale_ = table_.compare(directory_, check_.names, found);
      return "invalidate " + list_of(stale_);
    });
    answer("end-check", [this](const Command&) {
      return "gone: " + list_of(table_.end_check(directory_, stale_, check_.stamp));
    });
  }

  void add_questions() {
    answer("checked?", [this](const Command& c) {
      return yes_or_no(table_.is_checked(now_, c.inode(1), table_.stamp()));
    });
    answer("passes?", [this](const Command& c) {
      return yes_or_no(table_.is_checked(now_, c.inode(1), arrival_));
    });
    answer("cached-for?",
           [this](const Command& c) { return text_of(table_.cached_until(c.inode(1)) - now_); });
    answer("cached?", [this](const Command& c) -> std::string {
      const std::optional<fs::InodeNumber> inode = table_.cached_at(now_, c.dentry(1));
      return inode ? "as " + text_of(*inode) : "no";
    });
    answer("stale?", [this](const Command& c) { return yes_or_no(table_.is_stale(c.dentry(1))); });
    answer("size?", [this](const Command&) { return absl::StrCat(table_.size()); });
  }

  DentryTable table_;
  DentryTable::Stamp arrival_ = 0;
  fs::InodeNumber directory_{};
  DentryTable::Check check_;
  std::vector<std::string> stale_;
};

// sent THREAD EFFECT INODE [BYTES]     a reply; EFFECT is attributes, creates, size or pages
// request THREAD                       it sends its next request
// proc THREAD runnable [CPU_MS]|blocked|asleep   what /proc shows from now on; at first nothing
// in-flight? EFFECT INODE [BYTES]
class RepliesInFlightPlayer final : public Player {
 public:
  RepliesInFlightPlayer() {
    on("sent", [this](const Command& c) {
      replies_.sent(now_, c.thread(1), effect_of(c.word(2)), c.inode(3),
                    c.size() > 4 ? c.range(4) : fuse::Range());
    });
    on("request", [this](const Command& c) { replies_.heard_from(c.thread(1)); });
    on("proc", [this](const Command& c) {
      fuse::ThreadState& state = threads_[c.thread(1)].emplace();
      if (c.has("runnable")) state.activity = fuse::ThreadState::Activity::runnable;
      if (c.has("blocked")) state.activity = fuse::ThreadState::Activity::blocked;
      if (c.size() > 3) state.cpu_time = c.duration(3);
    });
    answer("in-flight?", [this](const Command& c) {
      return yes_or_no(replies_.any(now_, effect_of(c.word(1)), c.inode(2),
                                    c.size() > 3 ? c.range(3) : fuse::Range()));
    });
  }

 private:
  static fuse::Effect effect_of(const std::string& word) {
    const std::map<std::string, fuse::Effect> effects{
        {"attributes", fuse::Effect::caches_attributes},
        {"creates", fuse::Effect::creates},
        {"size", fuse::Effect::sets_size},
        {"pages", fuse::Effect::fills_pages}};
    return effects.at(word);
  }

  std::map<std::uint32_t, std::optional<fuse::ThreadState>> threads_;
  fuse::RepliesInFlight replies_{[this](std::uint32_t thread) { return threads_[thread]; }};
};

}  // namespace

std::unique_ptr<Player> play_dentry_table(const Command& options) {
  return std::make_unique<DentryTablePlayer>(options);
}

std::unique_ptr<Player> play_replies_in_flight(const Command&) {
  return std::make_unique<RepliesInFlightPlayer>();
}

}  // namespace plumeria::fuse_test
