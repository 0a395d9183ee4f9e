#include "virtual_disk/disk/object/control/control_object.h"

#include <absl/strings/str_cat.h>

#include <algorithm>
#include <utility>

#include "runtime/base/checksum.h"
#include "runtime/base/number.h"
#include "virtual_disk/disk/object/object_id.h"

namespace plumeria::disk::object {
namespace {

constexpr char label_key[] = "plumeria";
constexpr std::uint32_t format_of_one_pool = 1, format_with_data_pool = 2;
constexpr std::uint64_t removed_identity = 0;
constexpr std::size_t listed_per_read = 256;

// The checksum also covers the key, so that no value passes for another.
Bytes with_checksum(std::string_view key, ByteView value) {
  Writer writer;
  writer.put_raw(value);
  writer.put(checksum(value, checksum(as_bytes(key))));
  return writer.take();
}

std::optional<Bytes> without_checksum(std::string_view key, Bytes stored) {
  if (stored.size() < sizeof(std::uint64_t)) return std::nullopt;
  const std::size_t length = stored.size() - sizeof(std::uint64_t);
  const auto found = load<std::uint64_t>(stored.data() + length);
  stored.resize(length);
  if (found != checksum(stored, checksum(as_bytes(key)))) return std::nullopt;
  return stored;
}

Bytes encode_label(std::uint64_t identity, const std::optional<DataPoolRecord>& data_pool) {
  Writer writer;
  writer.put(data_pool ? format_with_data_pool : format_of_one_pool);
  writer.put(static_cast<std::uint32_t>(object_size));
  writer.put(identity);
  if (data_pool) {
    writer.put(data_pool->id);
    writer.put(data_pool->owner);
  }
  return writer.take();
}

Bytes make_label(std::uint64_t identity, const std::optional<DataPoolRecord>& data_pool) {
  return with_checksum(label_key, encode_label(identity, data_pool));
}

std::unexpected<Error> has_been_removed(const std::string& name) {
  return fail_because(Errc::not_a_store, absl::StrCat(name, " has been removed"));
}

}  // namespace

std::optional<Bytes> value_in(const ObjectKeys& values, const std::string& key) {
  const auto found = values.find(key);
  if (found == values.end()) return std::nullopt;
  return found->second;
}

Task<Result<ControlObject>> ControlObject::create(ObjectStore& store, std::string name,
                                                  std::uint64_t identity, ObjectKeys values) {
  for (auto& [key, value] : values) value = with_checksum(key, value);
  std::optional<DataPoolRecord> data_pool;
  if (store.data_pool()) data_pool = DataPoolRecord{*store.data_pool(), identity};
  const Bytes label = values[label_key] =
      make_label(std::max(identity, removed_identity + 1), data_pool);
  ObjectChange change{.existence = ObjectChange::Existence::absent};
  change.steps.emplace_back(ObjectChange::SetKeys{std::move(values)});
  const Status made = co_await store.change(std::string(control_name), std::move(change));
  if (!made && made.error().code == Errc::exist) co_return fail(Errc::exist, name);
  if (!made) co_return fail(made.error());
  ControlObject control(store, std::move(name), label);
  control.data_pool_ = data_pool;
  co_return control;
}

Task<Result<ControlObject>> ControlObject::open(ObjectStore& store, std::string name) {
  CO_TRY(ControlObject control, co_await find(store, std::move(name)));
  CO_TRY_STATUS(control.decode_label());
  CO_TRY_STATUS(co_await control.attach_data_pool());
  co_return control;
}

ControlUpdate ControlObject::removal_mark() const {
  ControlUpdate update;
  update.desired[label_key] = encode_label(removed_identity, data_pool_);
  return update;
}

Task<Result<ControlObject>> ControlObject::open_for_removal(ObjectStore& store, std::string name) {
  CO_TRY(ControlObject control, co_await find(store, std::move(name)));
  const Status usable = control.decode_label();
  const Status attached = co_await control.attach_data_pool();
  if (!attached && attached.error().code != Errc::corrupt) co_return fail(attached.error());
  if (usable && attached)
    co_return fail_because(Errc::in_use, control.name_ + " has been made anew, and stays");
  // A later format may have objects and snapshots that this program would leave behind.
  if (!usable && usable.error().code == Errc::version) co_return fail(usable.error());
  ObjectChange change{.existence = ObjectChange::Existence::present, .even_if_full = true};
  change.expected[label_key] =
      std::exchange(control.label_, make_label(removed_identity, control.data_pool_));
  ObjectChange::SetKeys mark;
  mark.keys[label_key] = control.label_;
  change.steps.emplace_back(std::move(mark));
  CO_TRY_STATUS(co_await store.change(std::string(control_name), std::move(change)));
  co_return control;
}

Task<Result<ControlObject>> ControlObject::find(ObjectStore& store, std::string name) {
  ObjectRead question;
  question.keys.emplace_back(label_key);
  Result<ObjectContent> content =
      co_await store.read(std::string(control_name), std::move(question));
  if (!content && content.error().code != Errc::no_entry) co_return fail(content.error());
  if (!content || !content->keys.contains(label_key)) {
    co_return fail(Errc::not_a_store,
                   name + " (check the name; `plumeria mkfs` makes a new store)");
  }
  co_return ControlObject(store, std::move(name), std::move(content->keys[label_key]));
}

Status ControlObject::decode_label() {
  const std::optional<Bytes> label = without_checksum(label_key, label_);
  if (!label) return damaged(label_key);
  Reader reader(*label);
  const auto its_format = reader.get<std::uint32_t>();
  if (its_format != format_of_one_pool && its_format != format_with_data_pool) {
    return fail_because(Errc::version, absl::StrCat(name_, " has format ", its_format,
                                                    ", and this program knows only formats up to ",
                                                    format_with_data_pool));
  }
  const auto its_object_size = reader.get<std::uint32_t>();
  const auto identity = reader.get<std::uint64_t>();
  std::optional<DataPoolRecord> record;
  if (its_format == format_with_data_pool) {
    record = DataPoolRecord{reader.get<PoolId>(), reader.get<std::uint64_t>()};
  }
  if (!reader.finished() || its_object_size != object_size) return damaged(label_key);
  data_pool_ = record;
  if (identity == removed_identity) {
    return fail(Errc::not_a_store, name_ + " is partly removed (remove it again to finish that)");
  }
  return {};
}

Task<Status> ControlObject::attach_data_pool() const {
  if (!data_pool_) co_return Status();
  const Status used = co_await store_->use_data_pool(data_pool_->id);
  if (used || used.error().code != Errc::no_entry) co_return used;
  co_return fail_because(
      Errc::corrupt,
      absl::StrCat(name_, ": its data pool, number ", raw(data_pool_->id), ", has been deleted (",
                   "`plumeria destroy` removes the rest of the store)"));
}

Task<Result<ObjectKeys>> ControlObject::read(std::vector<std::string> keys,
                                             PoolSnapshot snapshot) const {
  ObjectRead question{.snapshot = snapshot, .keys = std::move(keys)};
  CO_TRY(ObjectContent content, co_await ask(std::move(question)));
  for (auto& [key, stored] : content.keys) {
    std::optional<Bytes> value = without_checksum(key, std::move(stored));
    if (!value) co_return damaged(key);
    stored = *std::move(value);
  }
  co_return std::move(content.keys);
}

Task<Result<std::optional<Bytes>>> ControlObject::read_one(std::string key) const {
  std::vector<std::string> keys(1, key);
  CO_TRY(const ObjectKeys values, co_await read(std::move(keys)));
  co_return value_in(values, key);
}

Task<Result<std::vector<std::string>>> ControlObject::list(std::string prefix) const {
  std::vector<std::string> keys;
  while (true) {
    ObjectRead question;
    question.key_range = {keys.empty() ? prefix : keys.back(), listed_per_read};
    CO_TRY(const ObjectContent content, co_await ask(std::move(question)));
    for (const auto& [key, value] : content.keys) {
      if (!key.starts_with(prefix)) co_return keys;
      keys.push_back(key);
    }
    if (!content.has_more_keys) co_return keys;
  }
}

// Also reads the label, and leaves it out of the answer.
Task<Result<ObjectContent>> ControlObject::ask(ObjectRead question) const {
  question.keys.emplace_back(label_key);
  Result<ObjectContent> content =
      co_await store_->read(std::string(control_name), std::move(question));
  if (!content && content.error().code == Errc::no_entry) co_return has_been_removed(name_);
  if (!content) co_return content;
  const auto label = content->keys.extract(label_key);
  if (label && label.mapped() == label_) co_return content;
  if (label && without_checksum(label_key, label.mapped())) co_return has_been_removed(name_);
  co_return damaged(label_key);
}

Task<Result<bool>> ControlObject::update(ControlUpdate update) const {
  ObjectChange change{.existence = ObjectChange::Existence::present,
                      .context = std::move(update.context),
                      .even_if_full = true};
  change.expected[label_key] = label_;
  for (const auto& [key, value] : update.expected) {
    change.expected[key] = value ? with_checksum(key, *value) : Bytes();
  }
  ObjectChange::SetKeys set;
  ObjectChange::RemoveKeys removed;
  for (const auto& [key, value] : update.desired) {
    if (value) {
      set.keys[key] = with_checksum(key, *value);
    } else {
      removed.keys.push_back(key);
    }
  }
  if (!set.keys.empty()) change.steps.emplace_back(std::move(set));
  if (!removed.keys.empty()) change.steps.emplace_back(std::move(removed));
  const Status done = co_await store_->change(std::string(control_name), std::move(change));
  if (done) co_return true;
  const Errc code = done.error().code;
  if (code == Errc::mismatch || code == Errc::no_entry || code == Errc::not_a_store)
    co_return false;
  co_return fail(done.error());
}

Task<Status> ControlObject::remove() const {
  ObjectChange change{.existence = ObjectChange::Existence::present, .even_if_full = true};
  change.expected[label_key] = label_;
  change.steps.emplace_back(ObjectChange::Remove{});
  const Status done = co_await store_->change(std::string(control_name), std::move(change));
  if (done || (done.error().code != Errc::mismatch && done.error().code != Errc::no_entry)) {
    co_return done;
  }
  co_return has_been_removed(name_);
}

std::unexpected<Error> ControlObject::damaged(const std::string& key) const {
  return fail(Errc::corrupt, absl::StrCat(name_, ": key ", key, " of the object control"));
}

}  // namespace plumeria::disk::object
