// A pin is one operation's local hold on a lock.
//
// Invariant   While a pin exists and the lease lasts, the clerk keeps the mode that the pin needs.
// Ownership   A pin may outlive its PinOwner, and then holds nothing.
// Threads     Every call comes from the executor.
#pragma once

#include <cstdint>
#include <memory>
#include <utility>

#include "schema/lock/name.h"

namespace plumeria::clerk {

// When a request takes a lock (docs/design/locks.md, "Try").
enum class Take : std::uint8_t {
  always,     // it waits as long as that takes
  if_unused,  // for the lock of an inode: if its holders say that they are not using the file
  if_free,    // a try: it is refused instead of waiting for another holder
};

// The object that gives a pin and takes it back: the clerk, or a stand-in in a test.
class PinOwner {
 public:
  PinOwner() : self_(std::make_shared<PinOwner*>(this)) {}
  PinOwner(const PinOwner&) = delete;
  PinOwner& operator=(const PinOwner&) = delete;

  virtual void unpin(lock::LockName name, lock::Mode mode) = 0;
  // Whether what is pinned may be relied on: the lease is neither lost nor about to be.
  virtual bool holds() const = 0;
  // Pins reach their owner through this pointer, which becomes null when the owner is destroyed.
  const std::shared_ptr<PinOwner*>& self() const { return self_; }

 protected:
  ~PinOwner() { *self_ = nullptr; }

 private:
  std::shared_ptr<PinOwner*> self_;
};

// One local hold on one lock; dropped by the destructor. Movable. It may outlive its owner: a reply
// to the kernel can wait while the lease is lost and another one begins.
class Pin {
 public:
  Pin() = default;
  Pin(PinOwner* owner, lock::LockName name, lock::Mode mode)
      : owner_(owner->self()), name_(name), mode_(mode) {}
  Pin(Pin&& other) noexcept = default;
  Pin& operator=(Pin&& other) noexcept {
    if (this == &other) return *this;
    drop();
    owner_ = std::move(other.owner_);
    name_ = other.name_;
    mode_ = other.mode_;
    return *this;
  }
  ~Pin() { drop(); }

  explicit operator bool() const { return owner_ != nullptr; }
  // Whether what the lock covers may be cached, by the kernel, too.
  bool holds() const { return owner_ != nullptr && *owner_ != nullptr && (*owner_)->holds(); }
  lock::LockName name() const { return name_; }
  lock::Mode mode() const { return mode_; }
  void drop() {
    const std::shared_ptr<PinOwner*> owner = std::move(owner_);
    if (owner != nullptr && *owner != nullptr) (*owner)->unpin(name_, mode_);
  }

 private:
  friend class Clerk;  // weaken()
  std::shared_ptr<PinOwner*> owner_;
  lock::LockName name_;
  lock::Mode mode_ = lock::Mode::none;
};

}  // namespace plumeria::clerk
