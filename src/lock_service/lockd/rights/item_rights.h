// Which items a peer may send to a lock server (docs/design/security.md, "Rights"). Whose lease a
// message names is checked elsewhere, in Groups::admit().
#pragma once

#include <algorithm>
#include <variant>

#include "runtime/base/rights.h"
#include "schema/lock/messages.h"

namespace plumeria::lockd {

// One overload for each kind of item that a server receives. A new kind does not compile until
// somebody has decided who may send it.
class ItemRights {
 public:
  explicit ItemRights(PeerRole role) : role_(role) {}

  bool operator()(const lock::Join& join) const {
    return may(join.has_log ? Right::write : Right::inquire);
  }
  bool operator()(const lock::Renew&) const { return may(Right::inquire); }
  bool operator()(const lock::Leave&) const { return may(Right::inquire); }
  bool operator()(const lock::Abandon&) const { return may(Right::inquire); }
  bool operator()(const lock::Ping&) const { return may(Right::inquire); }
  bool operator()(const lock::Named&) const { return may(Right::inquire); }
  // Every clerk sends it, but the coordinator believes only those that may write.
  bool operator()(const lock::Unreachable&) const { return may(Right::inquire); }
  // It suspends the revoke deadline of all mounts.
  bool operator()(const lock::Working&) const { return may(Right::write); }
  // It suspends the revoke deadline of its sender.
  bool operator()(const lock::Waiting&) const { return may(Right::write); }
  bool operator()(const lock::Stalled&) const { return may(Right::read); }
  // It moves the time stamps of all mounts.
  bool operator()(const lock::StoreTime&) const { return may(Right::write); }
  bool operator()(const lock::Figures&) const { return may(Right::read); }
  bool operator()(const lock::CountInodes&) const { return may(Right::read); }
  // A machine that only reads keeps files in use too.
  bool operator()(const lock::AccessesMade&) const { return may(Right::read); }
  bool operator()(const lock::AccessPageWanted&) const { return may(Right::read); }
  // Records name files, which only a reader may know, and make other machines raise events.
  bool operator()(const lock::Subscribe&) const { return may(Right::read); }
  bool operator()(const lock::ChangesMade&) const { return may(Right::write); }

  // A delta changes a file, and brings an exclusive grant to whoever takes it.
  bool operator()(const lock::Request& request) const {
    return may_hold(request, request.mode) && (!request.concerns_deltas() || may(Right::write));
  }
  bool operator()(const lock::Release& release) const {
    return may_hold(release, shared) && (!release.concerns_deltas() || may(Right::write));
  }
  // The next holder believes images as it believes the disk.
  bool operator()(const lock::ReleaseImages&) const { return may(Right::write); }
  bool operator()(const lock::ImagesWanted&) const { return may(Right::read); }
  bool operator()(const lock::Keep& keep) const { return may_hold(keep, shared); }
  bool operator()(const lock::Unchanged& item) const {
    return may(item.held == shared ? Right::read : Right::write);
  }
  bool operator()(const lock::Report& report) const {
    const auto is_allowed = [this](const lock::Hold& hold) { return may_hold(hold, hold.mode); };
    const auto is_allowed_file_lock = [this](const lock::FileLock& one) { return may_set(one); };
    return may(report.deltas.empty() ? Right::inquire : Right::write) &&
           std::ranges::all_of(report.holds, is_allowed) &&
           std::ranges::all_of(report.file_locks, is_allowed_file_lock);
  }
  bool operator()(const lock::FileLockCall& call) const {
    return call.kind == lock::FileLockKind::set ? may_set(call.lock) : may(Right::read);
  }
  // A delegate can hold up every call for its file, and claim any lock on it.
  bool operator()(const lock::DelegationRequest&) const { return may(Right::write); }
  bool operator()(const lock::DelegationReturn&) const { return may(Right::write); }
  // A copy takes nothing from the holder, so a mount's next daemon may have another certificate.
  bool operator()(const lock::FileLockCopy& copy) const {
    const auto is_allowed = [this](const lock::FileLock& one) { return may_set(one); };
    return may(Right::read) && std::ranges::all_of(copy.locks, is_allowed);
  }
  bool operator()(const lock::FileLockReclaim& reclaim) const {
    return (*this)(static_cast<const lock::FileLockCopy&>(reclaim));
  }
  bool operator()(const lock::FileLockInquiry&) const { return may(Right::write); }
  bool operator()(const lock::EndSilentLeases&) const { return may(Right::write); }
  // A notice changes the size that other kernels have.
  bool operator()(const lock::Notice&) const { return may(Right::write); }
  bool operator()(const lock::NoticeTaken&) const { return may(Right::read); }
  // Only a writer has to know who runs a file.
  bool operator()(const lock::UseQuestion& question) const {
    return may(lock::is_runner_lock(question.name) ? Right::write : Right::read);
  }
  bool operator()(const lock::UseClaim&) const { return may(Right::read); }

  // A lock server can grant anything to anybody, and have any lease evicted.
  bool operator()(const lock::Serve&) const { return may(Right::administer); }
  bool operator()(const lock::Evict&) const { return may(Right::administer); }

  template <class Item>
  bool operator()(const Item&) const {
    static_assert(Item::type.direction() == lock::Direction::from_server, "who may send it?");
    return false;
  }

 private:
  static constexpr lock::Mode shared = lock::Mode::shared;

  bool may(Right right) const { return allows(role_, right); }
  bool may_set(const lock::FileLock& one) const {
    return may(one.mode == lock::Mode::exclusive ? Right::write : Right::read);
  }
  // A reader gets no lock that it does not need: by keeping the freeze lock or an allocation group,
  // even shared, it would stop all writers at once.
  template <class AboutLock>
  bool may_hold(const AboutLock& item, lock::Mode mode) const {
    const lock::LockClass lock_class = item.name.lock_class;
    if (lock_class == lock::LockClass::program) {
      static const lock::LockName of_scrubs = lock::lock_of(lock::scrub_name());
      if (item.name == of_scrubs) return may(Right::write);
      return may(mode == shared ? Right::inquire : Right::lock_programs);
    }
    if (lock::is_writer_lock(item.name)) return may(Right::write);
    const bool is_for_reading = lock_class == lock::LockClass::inode ||
                                lock_class == lock::LockClass::open ||
                                lock_class == lock::LockClass::account;
    return may(is_for_reading && mode == shared && !item.range ? Right::read : Right::write);
  }

  const PeerRole role_;
};

inline bool may_send(PeerRole role, const lock::Item& item) {
  return std::visit(ItemRights(role), item);
}

}  // namespace plumeria::lockd
