// How a client notices that the store at its address is an older or diverged copy of the one that
// it has used (docs/design/disk.md, "A store that has gone back in time").
//
// Each opening of a store for writing is an incarnation, which gets a random id and counts its
// durable changes. Servers put the present position into all that they send. A client keeps the
// newest one and sends it back, and a server refuses a client whose position is not in the history
// of its store.
//
// Threads     Every call comes from the executor.
#pragma once

#include <cstdint>
#include <functional>
#include <utility>

namespace plumeria::lock {

// A point in the history of a store.
struct StorePosition {
  std::uint64_t incarnation = 0;
  std::uint64_t id = 0;      // of the incarnation, random; 0: no position, which every store has
  std::uint64_t count = 0;   // of flushes and other durable changes in this incarnation
  std::uint64_t synced = 0;  // the part of `count` that a power cut cannot take from the history
  void fields(auto& wire) { wire(incarnation, id, count, synced); }
  friend bool operator==(const StorePosition&, const StorePosition&) = default;
};

// What a store has recorded of one of its incarnations.
struct Incarnation {
  std::uint64_t id = 0;
  std::uint64_t count = 0;
  bool is_exact = false;  // Otherwise a power cut may have taken the last updates of `count`.

  bool contains(const StorePosition& position) const {
    return position.id == id && (is_exact ? position.count : position.synced) <= count;
  }
};

// The server's side, which the store implements.
class StoreHistory {
 public:
  virtual ~StoreHistory() = default;
  // Includes every durable change whose call has returned.
  virtual StorePosition position() const = 0;
  // Whether the store has everything that was durable at `position`.
  virtual bool contains(const StorePosition& position) const = 0;
};

// The client's side. All connections of one client to the store's server share one.
class SeenPosition {
 public:
  const StorePosition& get() const { return newest_; }
  // Requires: `position` comes from a server that has accepted this client.
  void update(const StorePosition& position) {
    const bool is_newer = position.id == newest_.id ? position.count > newest_.count
                                                    : position.incarnation > newest_.incarnation;
    if (is_newer && position.id != 0) newest_ = position;
  }

  // A server has refused the position. That is final; the handler is called the first time.
  void set_rolled_back() {
    if (!std::exchange(is_rolled_back_, true) && handler_) handler_();
  }
  bool is_rolled_back() const { return is_rolled_back_; }
  void on_rolled_back(std::function<void()> handler) { handler_ = std::move(handler); }

 private:
  StorePosition newest_;
  bool is_rolled_back_ = false;
  std::function<void()> handler_;
};

// For messages to people.
constexpr const char* rolled_back_text =
    "the store has gone back in time: it is an older or diverged copy of the one that was in use";

}  // namespace plumeria::lock
