#include "virtual_disk/disk/object/control/lease_records.h"

#include <absl/strings/str_cat.h>

#include <charconv>
#include <utility>

#include "runtime/base/coro/run_all.h"
#include "runtime/base/number.h"
#include "virtual_disk/disk/admission.h"
#include "virtual_disk/disk/object/object_id.h"

namespace plumeria::disk::object {
namespace {

constexpr char fenced_key[] = "fenced";
// These keys sort last, so that listing them never fetches the value of a register.
constexpr char writer_prefix[] = "writer/";
constexpr char former_prefix[] = "was-writer/";
constexpr std::size_t restored_together = 32;

// The keys with either prefix go on with a number, a slash and an address. Empty if one does not.
std::string address_in(const std::string& key) {
  const std::size_t slash = key.find('/', key.find('/') + 1);
  return slash == std::string::npos ? "" : key.substr(slash + 1);
}

// Returns the number that follows the first slash of a key, or 0 if there is none.
std::uint64_t number_in(const std::string& key) {
  std::uint64_t number = 0;
  std::from_chars(key.data() + key.find('/') + 1, key.data() + key.size(), number, 16);
  return number;
}

std::string lease_key(LeaseNumber lease) { return absl::StrCat("lease/", sortable(raw(lease))); }

std::unexpected<Error> refused(LeaseNumber lease) {
  return fail(Errc::fenced, absl::StrCat("lease ", raw(lease)));
}

// What `control` says about some leases.
struct Standing {
  bool is_admitted = false;  // any of them
  std::optional<Bytes> stored_fenced;
  Admission fenced;  // It holds only the fenced numbers.
};

Task<Result<Standing>> standing_of(const ControlObject& control, std::vector<LeaseNumber> leases) {
  std::vector<std::string> keys(1, fenced_key);
  for (const LeaseNumber lease : leases) keys.push_back(lease_key(lease));
  CO_TRY(const ObjectKeys values, co_await control.read(std::move(keys)));
  Standing standing{values.size() > values.count(fenced_key), value_in(values, fenced_key)};
  if (standing.stored_fenced) {
    Result<Admission> decoded = Admission::decode(*standing.stored_fenced);
    if (!decoded) co_return control.damaged(fenced_key);
    standing.fenced = *std::move(decoded);
  }
  co_return standing;
}

}  // namespace

std::unexpected<Error> as_error_of_change(const Error& error) {
  return fail(error.code == Errc::not_a_store ? Errc::fenced : error.code, error.what);
}

Task<Status> LeaseRecords::admit(LeaseNumber lease) const {
  const std::vector<LeaseNumber> only_this(1, lease);
  while (true) {
    CO_TRY(Standing standing, co_await standing_of(control_, only_this));
    if (standing.is_admitted) co_return Status();
    CO_TRY_STATUS(standing.fenced.admit(lease));
    ControlUpdate update;
    update.expected[fenced_key] = std::move(standing.stored_fenced);
    update.desired[lease_key(lease)] = Bytes();
    CO_TRY(const bool is_done, co_await control_.update(std::move(update)));
    if (is_done) co_return Status();
  }
}

Task<Status> LeaseRecords::check(LeaseNumber lease) const {
  CO_TRY_STATUS(co_await read_as(lease, std::vector<std::string>()));
  co_return Status();
}

Task<Result<ObjectKeys>> LeaseRecords::read_as(LeaseNumber lease,
                                               std::vector<std::string> keys) const {
  keys.push_back(lease_key(lease));
  Result<ObjectKeys> values = co_await control_.read(std::move(keys));
  if (!values) co_return as_error_of_change(values.error());
  if (values->erase(lease_key(lease)) == 0) co_return refused(lease);
  co_return values;
}

Task<Result<bool>> LeaseRecords::update_as(LeaseNumber lease, ControlUpdate update) const {
  update.expected[lease_key(lease)] = Bytes();
  CO_TRY(const bool is_done, co_await control_.update(std::move(update)));
  // An OSD does not say which comparison failed.
  if (!is_done) CO_TRY_STATUS(co_await check(lease));
  co_return is_done;
}

Task<Status> LeaseRecords::end_admission(std::vector<LeaseNumber> leases) const {
  while (true) {
    CO_TRY(Standing standing, co_await standing_of(control_, leases));
    ControlUpdate update;
    bool is_news = false;
    for (const LeaseNumber lease : leases) {
      if (standing.fenced.fence(lease)) is_news = true;
      update.desired[lease_key(lease)] = std::nullopt;
    }
    if (!is_news && !standing.is_admitted) co_return Status();
    update.expected[fenced_key] = std::move(standing.stored_fenced);
    update.desired[fenced_key] = standing.fenced.encode();
    CO_TRY(const bool is_done, co_await control_.update(std::move(update)));
    if (is_done) co_return Status();
  }
}

Task<Status> LeaseRecords::shut_out_all_writers() const {
  CO_TRY(std::vector<std::string> keys, co_await writers());
  if (keys.empty()) co_return Status();
  CO_TRY_STATUS(co_await blocklist(keys));
  CO_TRY_STATUS(co_await control_.store().probe());
  co_return co_await retire(std::move(keys));
}

Task<Status> LeaseRecords::blocklist(std::vector<std::string> keys) const {
  for (const std::string& key : keys) {
    if (address_in(key).empty()) co_return control_.damaged(key);
    CO_TRY_STATUS(co_await control_.store().blocklist(address_in(key)));
  }
  co_return Status();
}

Task<Status> LeaseRecords::retire(std::vector<std::string> keys) const {
  CO_TRY(ControlUpdate update, co_await retirement_of(keys));
  // The update has no effect only if the store is being removed, and then so are the records.
  CO_TRY_STATUS(co_await control_.update(std::move(update)));
  co_return Status();
}

// The numbers only tell which records are the oldest, so concurrent fences may choose the same.
Task<Result<ControlUpdate>> LeaseRecords::retirement_of(std::vector<std::string> keys) const {
  CO_TRY(const std::vector<std::string> former, co_await control_.list(former_prefix));
  const std::uint64_t last = former.empty() ? 0 : number_in(former.back());
  ControlUpdate update;
  for (const std::string& key : keys) {
    update.desired[key] = std::nullopt;
    update.desired[absl::StrCat(former_prefix, sortable(last + 1), "/", address_in(key))] = Bytes();
  }
  std::size_t count = former.size() + keys.size();
  for (const std::string& key : former) {
    if (count-- > remembered_entries_max) update.desired[key] = std::nullopt;
  }
  co_return update;
}

Task<Result<std::vector<std::string>>> LeaseRecords::restore_blocklist(Executor& executor) const {
  CO_TRY(std::vector<std::string> addresses, co_await control_.list(former_prefix));
  if (addresses.empty()) co_return addresses;
  for (std::string& key : addresses) key = address_in(key);
  ObjectStore& store = control_.store();
  CO_TRY(const std::vector<std::string> missing,
         co_await store.not_blocklisted(std::move(addresses)));
  // The newest come first, because their processes are the most likely to live.
  for (std::size_t left = missing.size(); left > 0;) {
    std::vector<Task<Status>> additions;
    while (left > 0 && additions.size() < restored_together) {
      additions.push_back(store.blocklist(missing[--left]));
    }
    CO_TRY_STATUS(co_await run_all(executor, std::move(additions)));
    CO_TRY_STATUS(co_await store.probe());
  }
  co_return missing;
}

Task<Result<bool>> LeaseRecords::has_escaped(ObjectStore& instance, LeaseNumber lease,
                                             std::string key) {
  ObjectRead question;
  question.keys.push_back(lease_key(lease));
  question.keys.push_back(std::move(key));
  const Result<ObjectContent> found =
      co_await instance.read(std::string(control_name), std::move(question));
  if (!found && found.error().code == Errc::fenced) co_return refused(lease);
  co_return found.has_value() && found->keys.empty();
}

std::string LeaseRecords::writer_key(LeaseNumber lease, const std::string& address) {
  return absl::StrCat(writer_prefix, sortable(raw(lease)), "/", address);
}

Task<Status> LeaseRecords::add_writer(LeaseNumber lease, std::string address) const {
  ControlUpdate update;
  update.desired[writer_key(lease, address)] = Bytes();
  CO_TRY(const bool is_done, co_await update_as(lease, std::move(update)));
  if (!is_done) co_return refused(lease);  // It was admitted only afterwards.
  co_return Status();
}

Task<Status> LeaseRecords::move_writer(LeaseNumber lease, std::string key, std::string address,
                                       bool was_blocklisted) const {
  ControlUpdate update;
  if (was_blocklisted) {
    std::vector<std::string> only_this(1, key);
    CO_TRY(update, co_await retirement_of(std::move(only_this)));
  }
  update.desired[key] = std::nullopt;
  update.desired[writer_key(lease, address)] = Bytes();
  CO_TRY(const bool is_done, co_await update_as(lease, std::move(update)));
  if (!is_done) co_return refused(lease);
  co_return Status();
}

Task<Status> LeaseRecords::remove_writer(std::string key) const {
  ControlUpdate update;
  update.desired[key] = std::nullopt;
  // The update has no effect only if the store is being removed, and then so is the record.
  const Result<bool> done = co_await control_.update(std::move(update));
  if (!done) co_return fail(done.error());
  co_return Status();
}

Task<Result<std::vector<std::string>>> LeaseRecords::writers() const {
  return control_.list(writer_prefix);
}

Task<Result<std::vector<std::string>>> LeaseRecords::writers_of(LeaseNumber lease) const {
  return control_.list(writer_key(lease, ""));
}

}  // namespace plumeria::disk::object
