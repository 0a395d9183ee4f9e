#include "virtual_disk/disk/object/control/registers.h"

#include <absl/strings/str_cat.h>

#include <utility>

#include "virtual_disk/disk/object/control/lease_records.h"

namespace plumeria::disk::object {
namespace {

// The version has a key of its own, so that an update need not send the old value to compare it.
std::string version_key(const std::string& name) { return "version/" + name; }
std::string register_key(const std::string& name) { return "register/" + name; }
std::string setting_key(const std::string& name) { return "setting/" + name; }

std::optional<Bytes> stored_version(std::uint64_t version) {
  if (version == 0) return std::nullopt;
  Writer writer;
  writer.put(version);
  return writer.take();
}

}  // namespace

Task<Result<Register>> Registers::read(std::string name, PoolSnapshot snapshot) const {
  std::vector<std::string> keys(1, version_key(name));
  keys.push_back(register_key(name));
  CO_TRY(const ObjectKeys values, co_await control_.read(std::move(keys), snapshot));
  if (values.empty()) co_return Register();
  const Bytes version = value_in(values, version_key(name)).value_or(Bytes());
  if (version.size() != sizeof(std::uint64_t)) co_return control_.damaged(version_key(name));
  std::optional<Bytes> value = value_in(values, register_key(name));
  if (!value) co_return control_.damaged(register_key(name));
  co_return Register{load<std::uint64_t>(version.data()), *std::move(value)};
}

Task<Result<std::uint64_t>> Registers::write(std::string name, std::uint64_t expected, Bytes value,
                                             LeaseNumber lease) const {
  if (value.size() > register_size_max)
    co_return fail(Errc::no_space, "the value is too long for a register");
  ControlUpdate update;
  update.expected[version_key(name)] = stored_version(expected);
  update.desired[version_key(name)] = stored_version(expected + 1);
  update.desired[register_key(name)] = std::move(value);
  const LeaseRecords leases(control_);
  CO_TRY(const bool is_done, co_await leases.update_as(lease, std::move(update)));
  if (is_done) co_return expected + 1;
  co_return fail(Errc::mismatch,
                 absl::StrCat("register ", name, " does not have version ", expected));
}

Task<Result<Bytes>> Registers::setting(std::string name) const {
  CO_TRY(const std::optional<Bytes> value, co_await control_.read_one(setting_key(name)));
  co_return value.value_or(Bytes());
}

Task<Result<bool>> Registers::replace_setting(const std::string& name, Bytes expected,
                                              Bytes value) const {
  const auto stored = [](Bytes bytes) {
    return bytes.empty() ? std::nullopt : std::optional(std::move(bytes));
  };
  ControlUpdate update;
  update.expected[setting_key(name)] = stored(std::move(expected));
  update.desired[setting_key(name)] = stored(std::move(value));
  return control_.update(std::move(update));
}

}  // namespace plumeria::disk::object
