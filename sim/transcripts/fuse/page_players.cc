// The players of the classes that decide about pages, handles and sizes.
#include <absl/strings/str_cat.h>
#include <fcntl.h>
#include <linux/fuse.h>

#include "node/fuse/cache/policy/open_handles.h"
#include "node/fuse/cache/policy/page_gate.h"
#include "node/fuse/cache/policy/size_belief.h"
#include "sim/transcripts/fuse/player.h"

namespace plumeria::fuse_test {
namespace {

using fuse::DataKind;
using fuse::PageGate;

std::string requests_text(const std::vector<std::uint64_t>& uniques) {
  std::vector<std::string> words;
  for (const std::uint64_t unique : uniques) words.push_back(absl::StrCat(unique));
  return list_of(words);
}

std::string ranges_text(const std::vector<fuse::Range>& ranges) {
  std::vector<std::string> words;
  for (const fuse::Range range : ranges) words.push_back(text_of(range));
  return list_of(words);
}

// read|write|direct-write|writepage|truncate REQUEST BYTES | getattr|seek REQUEST   it arrives
// again REQUEST | withdrawn REQUEST | reply REQUEST
// written REQUEST [BYTES]    a WRITE is done, there if it is an append; gives the READs that go on,
//                            and the pages to invalidate before its reply
// hold | drop exclusive|shared [no-pages] | invalidate | seen-writes | blocked | next-round |
// end-drop | release         a revoke, as PageCache::drop() goes through it
// forget | end-forget | around-requests   the same without a revoke
// first-writer [old-kernel]  a writable handle is opened, and there was none
// cached? BYTES | wants-exclusive?
class PageGatePlayer final : public Player {
 public:
  PageGatePlayer() {
    add_requests();
    add_revoke();
    on("first-writer",
       [this](const Command& c) { gate_.no_write_has_begun(!c.has("old-kernel")); });
    answer("cached?",
           [this](const Command& c) { return yes_or_no(gate_.may_have_cached(c.range(1))); });
    answer("wants-exclusive?", [this](const Command&) { return yes_or_no(gate_.keeps_write()); });
  }

 private:
  void add_requests() {
    const std::map<std::string, DataKind> kinds{
        {"read", DataKind::read},           {"write", DataKind::write},
        {"writepage", DataKind::writepage}, {"direct-write", DataKind::direct_write},
        {"truncate", DataKind::truncate},   {"getattr", DataKind::attributes},
        {"seek", DataKind::attributes}};
    for (const auto& named : kinds) {
      answer(named.first, [this, kind = named.second](const Command& c) {
        const fuse::Range range = kind == DataKind::attributes ? fuse::Range{0, 0} : c.range(2);
        requests_[c.number(1)] = {c.number(1), kind, range, /*waits=*/c.word(0) == "seek"};
        return arrive(c);
      });
    }
    answer("again", [this](const Command& c) { return arrive(c); });
    on("withdrawn", [this](const Command& c) { gate_.withdrawn(request(c)); });
    on("reply", [this](const Command& c) { gate_.replying(request(c)); });
    answer("written", [this](const Command& c) {
      const std::string reads = requests_text(gate_.written(request(c)));
      std::vector<fuse::Range> own;
      const fuse::Range where = c.size() > 2 ? c.range(2) : request(c).range;
      for (const auto& stale : gate_.invalidate_before_reply(request(c), where)) {
        own.push_back(stale.range);
      }
      return absl::StrCat("go on with ", reads, "; invalidate ", ranges_text(own));
    });
  }

  void add_revoke() {
    on("hold", [this](const Command&) { gate_.hold(); });
    answer("drop", [this](const Command& c) {
      has_pages_ = !c.has("no-pages");
      return "answer " + requests_text(gate_.begin_drop(has_pages_, c.has("exclusive")));
    });
    answer("forget",
           [this](const Command&) { return "answer " + requests_text(gate_.begin_forgetting()); });
    answer("invalidate", [this](const Command&) {
      return "invalidate " +
             ranges_text(gate_.begin_invalidation(has_pages_ && gate_.may_have_pages()));
    });
    answer("seen-writes",
           [this](const Command&) { return "answer " + requests_text(gate_.seen_writes()); });
    answer("blocked",
           [this](const Command&) { return "answer " + requests_text(gate_.blocked()); });
    answer("next-round",
           [this](const Command&) { return "invalidate " + ranges_text(gate_.next_round()); });
    answer("around-requests", [this](const Command&) {
      return "invalidate " + ranges_text(gate_.invalidate_around_requests());
    });
    on("end-drop", [this](const Command&) { gate_.end_drop(); });
    on("end-forget", [this](const Command&) { gate_.end_forgetting(); });
    answer("release",
           [this](const Command&) { return "start over " + requests_text(gate_.release()); });
  }

  const fuse::DataRequest& request(const Command& c) const { return requests_.at(c.number(1)); }
  std::string arrive(const Command& c) {
    const PageGate::Verdict verdict = gate_.arrives(request(c));
    if (verdict == PageGate::Verdict::keep) return "keep";
    return verdict == PageGate::Verdict::run ? "run" : "run under the revoked lock";
  }

  PageGate gate_;
  std::map<std::uint64_t, fuse::DataRequest> requests_;
  bool has_pages_ = true;
};

// new [alone] [old-kernel]                    before Linux 6.6
// open INODE HANDLE read|write|both [append]  gives the flags of the reply
// opening INODE | open-failed INODE | close INODE HANDLE | pages INODE
// file? INODE | mapped-pages?
class OpenHandlesPlayer final : public Player {
 public:
  explicit OpenHandlesPlayer(const Command& options)
      : handles_({.is_alone = options.has("alone"), .direct_may_map = !options.has("old-kernel")}) {
    answer("open", [this](const Command& c) { return open(c); });
    on("opening", [this](const Command& c) { handles_.opening(c.inode(1)); });
    on("open-failed", [this](const Command& c) { handles_.open_failed(c.inode(1)); });
    on("close",
       [this](const Command& c) { handles_.closed(c.inode(1), fs::HandleId{c.number(2)}); });
    on("pages", [this](const Command& c) { handles_.has_pages(c.inode(1)); });
    answer("file?", [this](const Command& c) { return describe(c.inode(1)); });
    answer("mapped-pages?",
           [this](const Command&) { return yes_or_no(handles_.may_have_mapped_pages()); });
  }

 private:
  std::string open(const Command& c) {
    const std::map<std::string, std::uint32_t> modes{
        {"read", O_RDONLY}, {"write", O_WRONLY}, {"both", O_RDWR}};
    const std::uint32_t flags = modes.at(c.word(3)) | (c.has("append") ? O_APPEND : 0);
    handles_.opening(c.inode(1));
    handles_.opened(c.inode(1), fs::HandleId{c.number(2)}, flags);
    const std::uint32_t reply = handles_.reply_flags(flags);
    return absl::StrCat((reply & FOPEN_DIRECT_IO) != 0 ? "direct" : "cached",
                        (reply & FOPEN_KEEP_CACHE) != 0 ? "" : ", drops pages");
  }

  std::string describe(fs::InodeNumber inode) const {
    return absl::StrCat(handles_.is_open(inode) ? "open" : "closed",
                        handles_.has_writer(inode) ? ", written" : "",
                        handles_.has_cached_writer(inode) ? " through the pages" : "",
                        handles_.may_be_mapped(inode) ? ", may be mapped" : "",
                        handles_.may_be_mapped_directly(inode) ? ", mmap drops pages" : "");
  }

  fuse::OpenHandles handles_;
};

// Each command gives the sizes that the kernel may have afterwards.
//
// new SIZE                     the reply that first names the file
// getattr SIZE                 a reply that the kernel may ignore
// truncate|write THREAD SIZE   a reply that sets the size, or raises it, when it is taken
// request THREAD               it sends its next request
// seen SIZE                    the daemon has seen the kernel's size
// begin-store SIZE | end-store the daemon raises it by a notification
class SizeBeliefPlayer final : public Player {
 public:
  explicit SizeBeliefPlayer(const Command& options) : belief_(options.number(1)) {
    step("getattr", [this](const Command& c) { belief_.told(c.number(1)); });
    step("truncate", [this](const Command& c) { belief_.will_be(c.thread(1), c.number(2)); });
    step("write", [this](const Command& c) { belief_.will_be_at_least(c.thread(1), c.number(2)); });
    step("request", [this](const Command& c) { belief_.heard_from(c.thread(1)); });
    step("seen", [this](const Command& c) { belief_.is(c.number(1)); });
    step("begin-store",
         [this](const Command& c) { growth_ = belief_.begins_to_grow(c.number(1)); });
    step("end-store", [this](const Command&) { belief_.has_grown(growth_); });
  }

 private:
  void step(const std::string& verb, std::function<void(const Command&)> act) {
    answer(verb, [this, act](const Command& c) {
      act(c);
      return describe();
    });
  }

  std::string describe() const {
    if (const auto size = belief_.settled()) return absl::StrCat("exactly ", *size);
    std::uint64_t least = 0, most = 0;
    while (!belief_.may_be_less_than(least + 1)) ++least;
    while (belief_.may_be_more_than(most)) ++most;
    const std::uint32_t thread = belief_.waits_for();
    return absl::StrCat(least, " to ", most,
                        thread == 0 ? "" : absl::StrCat(", until thread ", thread, " has run"));
  }

  fuse::SizeBelief belief_;
  fuse::SizeBelief::Growth growth_;
};

}  // namespace

std::unique_ptr<Player> play_page_gate(const Command&) {
  return std::make_unique<PageGatePlayer>();
}

std::unique_ptr<Player> play_open_handles(const Command& options) {
  return std::make_unique<OpenHandlesPlayer>(options);
}

std::unique_ptr<Player> play_size_belief(const Command& options) {
  return std::make_unique<SizeBeliefPlayer>(options);
}

}  // namespace plumeria::fuse_test
