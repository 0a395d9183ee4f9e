// The disk of a store, opened by this process for one purpose. open() decides in one place which
// checks a purpose needs. Each kind of store only supplies them.
//
// Ownership  Borrows the runtime, and is destroyed only when its executor runs no more.
// Threads    The calls that return no Task run the executor, so they must not come from a task.
#pragma once

#include <string>
#include <string_view>
#include <utility>

#include "programs/access/runtime.h"
#include "programs/admin/status.h"
#include "runtime/base/result.h"
#include "schema/format/superblock.h"
#include "schema/lock/store_history.h"
#include "schema/lock/view.h"
#include "virtual_disk/disk/disk.h"
#include "virtual_disk/store/directory/salvage.h"

namespace plumeria::access {

enum class Purpose {
  // These write nothing.
  read_snapshots,  // at any time, whatever has become of the present
  inspect,         // the superblock and the view
  read,            // the present, while nobody uses it
  // These may write.
  join,        // as a mount or a server
  coordinate,  // as a permanent candidate
  // To change the snapshots or the rights, or to remove the store, without replaying a log.
  amend,
  create,  // an empty disk
  repair,
  upgrade,
  rewrite,  // in whatever state it is
  receive,  // `create` if there is no such store, and otherwise `rewrite`
};

struct OpenOptions {
  // Both are as in stores::DirectoryStore::Options.
  stores::Salvage salvage;
  bool had_broken = false;
  // False only for a monitor, which must open a store whose superblock does not answer.
  bool checks_version = true;
};

class OpenStore {
 public:
  OpenStore(Runtime& runtime, std::string name, Purpose purpose)
      : runtime_(runtime), name_(std::move(name)), purpose_(purpose) {}
  virtual ~OpenStore() = default;

  // The other calls require that it has succeeded.
  Status open(bool checks_version = true);
  // With `has_failed` a store is not marked as clean unless it was found so.
  virtual Task<Status> close(bool /*has_failed*/) { return Task<Status>::ready(); }

  virtual disk::VirtualDisk& disk() = 0;
  // Requires: the purpose is `inspect`, `read`, `join`, `coordinate` or `upgrade`.
  const format::Superblock& superblock() const { return superblock_; }
  const std::string& name() const { return name_; }
  // Puts the name of the store before the message, unless it is there.
  Error named(Error error) const;

  // Whether other processes can open the store meanwhile.
  virtual bool is_shared() const { return true; }
  // Errc::in_use if somebody uses the store, or has done so since the first call. What was read of
  // a shared store counts only if a call before and a call after it succeed.
  virtual Status check_unused() = 0;
  // Whether this object has made the store, and removes it again after a failure.
  virtual bool is_tentative() const { return false; }
  // The path of a slot file (store/directory/control_files.h) in which one of the two slots is
  // damaged, which is harmless; or empty. It has nothing to do with a half restored store.
  virtual std::string half_damaged() const { return {}; }
  // The store position seen so far, if another process serves the disk; otherwise null.
  virtual lock::SeenPosition* seen_position() { return nullptr; }
  // Whether the server's address is now served by another store, or by an incompatible program.
  virtual bool is_replaced() { return false; }
  // Gives a store that has the shared authority of a build before release 1.0 keys of today's kind.
  // Returns whether it had one. Requires: nobody else uses the store.
  virtual Result<bool> replace_shared_authority() { return false; }
  // Fills in those fields of a mount's status that describe the store.
  virtual void report_to(admin::StatusReport&) {}

 protected:
  // The steps of open(). After the first, disk() can be used.
  virtual Status attach() = 0;
  virtual Result<format::Superblock> read_superblock();
  // For a purpose that does without a superblock. It fails only if the store is of a version that
  // this program cannot use, or does not answer.
  virtual Status check_version();
  virtual Status check_rights() { return {}; }  // to fence leases
  virtual Status check_not_half_restored();

  // Errc::version if the store needs an offline upgrade. Other errors are left to its user.
  Status check_release();
  virtual Result<lock::View> read_view();  // A store that was never used has an empty one.
  std::unexpected<Error> needs_upgrade() const;
  virtual std::string name_for_upgrade() const { return name_; }

  Runtime& runtime_;
  const std::string name_;
  const Purpose purpose_;

 private:
  format::Superblock superblock_;
};

// Adds to an Errc::corrupt that has stopped a repair of `store` what is left to do.
Error beyond_repair(const Error& error, const std::string& store);

}  // namespace plumeria::access
