// Which leases may change a disk on a pool, and through which instances they do it: admission and
// the fence (docs/design/pool.md, "The fence on a pool").
//
// An update of `control` asserts its lease. A write to another object cannot do that, so it goes
// through an instance that is recorded as a *writer* of the lease, and the fence blocklists those.
//
// Invariant  A writer is recorded before its first request, and only while its lease is admitted.
//            Its record goes only when none of its requests can land any more.
// Ownership  Borrows the control object, and has no state of its own.
// Errors     Errc::fenced if a lease is not admitted, which includes that the store was removed.
#pragma once

#include <string>
#include <vector>

#include "runtime/base/world.h"
#include "virtual_disk/disk/object/control/control_object.h"

namespace plumeria::disk::object {

// Converts an error of reading `control` into the error that a change reports. Errc::not_a_store
// becomes Errc::fenced, because the removal of a store ends its leases.
std::unexpected<Error> as_error_of_change(const Error& error);

class LeaseRecords {
 public:
  // How many blocklisted writers `control` remembers for restore_blocklist().
  static constexpr std::size_t remembered_entries_max = 1000;

  explicit LeaseRecords(const ControlObject& control) : control_(control) {}

  // Allows `lease` to change the disk. It may be repeated, and fails for a lease that was fenced.
  Task<Status> admit(LeaseNumber lease) const;
  Task<Status> check(LeaseNumber lease) const;  // Errc::fenced unless it is admitted.
  // Like ControlObject::read() and update(), but they fail with Errc::fenced unless `lease` is
  // admitted. The same request checks that.
  Task<Result<ObjectKeys>> read_as(LeaseNumber lease, std::vector<std::string> keys) const;
  Task<Result<bool>> update_as(LeaseNumber lease, ControlUpdate update) const;

  // The steps of a fence (fencer.h), which any process may repeat. end_admission() ends the
  // admission of the leases for ever, so that they get no further writers. blocklist() puts the
  // writers with these keys on Ceph's blocklist. retire() removes their records, and requires that
  // an ObjectStore::probe() has run since blocklist().
  Task<Status> end_admission(std::vector<LeaseNumber> leases) const;
  Task<Status> blocklist(std::vector<std::string> keys) const;
  Task<Status> retire(std::vector<std::string> keys) const;
  // Blocklists every recorded writer, and removes its record. For a store that is being removed.
  Task<Status> shut_out_all_writers() const;
  // See ObjectDisk::restore_blocklist().
  Task<Result<std::vector<std::string>>> restore_blocklist(Executor& executor) const;
  // Whether `instance` has escaped its fence: it can still read, although `control` has neither
  // `lease` nor the writer `key` any more. That happens if somebody has removed its blocklist
  // entry. Errc::fenced if the instance is blocklisted; after any other error the result is false.
  static Task<Result<bool>> has_escaped(ObjectStore& instance, LeaseNumber lease, std::string key);

  // The key in `control` that records the instance with this address as a writer of `lease`.
  static std::string writer_key(LeaseNumber lease, const std::string& address);
  Task<Status> add_writer(LeaseNumber lease, std::string address) const;
  // Gives the writer `key` a new address, and so a new key. With `was_blocklisted`, the former
  // address is remembered for restore_blocklist(). Requires: no request from the former address can
  // land.
  Task<Status> move_writer(LeaseNumber lease, std::string key, std::string address,
                           bool was_blocklisted) const;
  // Requires: the writer has no request in flight, and will send none.
  Task<Status> remove_writer(std::string key) const;
  Task<Result<std::vector<std::string>>> writers() const;  // their keys
  Task<Result<std::vector<std::string>>> writers_of(LeaseNumber lease) const;

 private:
  // The update that turns the records of writers into records of their blocklist entries.
  Task<Result<ControlUpdate>> retirement_of(std::vector<std::string> keys) const;

  const ControlObject& control_;
};

}  // namespace plumeria::disk::object
