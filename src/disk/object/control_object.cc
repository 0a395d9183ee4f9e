#include "disk/object/control_object.h"

#include <absl/strings/str_cat.h>

#include <algorithm>
#include <utility>

#include "base/checksum.h"
#include "disk/object/object_id.h"

namespace plumeria::disk::object {
namespace {

constexpr char label_key[] = "plumeria";
constexpr std::uint32_t pool_format = 1;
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

Bytes encode_label(std::uint64_t identity) {
  Writer writer;
  writer.put(pool_format);
  writer.put(static_cast<std::uint32_t>(object_size));
  writer.put(identity);
  return writer.take();
}

Bytes make_label(std::uint64_t identity) {
  return with_checksum(label_key, encode_label(identity));
}

tl::unexpected<Error> has_been_removed(const std::string& name) {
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
  const Bytes label = values[label_key] = make_label(std::max(identity, removed_identity + 1));
  ObjectChange change{.existence = ObjectChange::Existence::absent};
  change.steps.emplace_back(ObjectChange::SetKeys{std::move(values)});
  const Status made = co_await store.change(std::string(control_name), std::move(change));
  if (!made && made.error().code == Errc::exist) co_return fail(Errc::exist, name);
  if (!made) co_return fail(made.error());
  co_return ControlObject(store, std::move(name), label);
}

Task<Result<ControlObject>> ControlObject::open(ObjectStore& store, std::string name) {
  CO_TRY(ControlObject control, co_await find(store, std::move(name)));
  CO_TRY_STATUS(control.check_label());
  co_return control;
}

ControlUpdate ControlObject::removal_mark() {
  ControlUpdate update;
  update.desired[label_key] = encode_label(removed_identity);
  return update;
}

Task<Result<ControlObject>> ControlObject::open_for_removal(ObjectStore& store, std::string name) {
  CO_TRY(ControlObject control, co_await find(store, std::move(name)));
  const Status usable = control.check_label();
  if (usable)
    co_return fail_because(Errc::in_use, control.name_ + " has been made anew, and stays");
  // A later format may have objects and snapshots that this program would leave behind.
  if (usable.error().code == Errc::version) co_return fail(usable.error());
  ObjectChange change{.existence = ObjectChange::Existence::present, .even_if_full = true};
  change.expected[label_key] = std::exchange(control.label_, make_label(removed_identity));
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

Status ControlObject::check_label() const {
  const std::optional<Bytes> label = without_checksum(label_key, label_);
  if (!label) return damaged(label_key);
  Reader reader(*label);
  const auto its_format = reader.get<std::uint32_t>();
  if (its_format != pool_format) {
    return fail_because(Errc::version,
                        absl::StrCat(name_, " has format ", its_format,
                                     ", and this program knows only format ", pool_format));
  }
  const auto its_object_size = reader.get<std::uint32_t>();
  const auto identity = reader.get<std::uint64_t>();
  if (!reader.finished() || its_object_size != object_size) return damaged(label_key);
  if (identity == removed_identity) {
    return fail(Errc::not_a_store, name_ + " is partly removed (remove it again to finish that)");
  }
  return {};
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

tl::unexpected<Error> ControlObject::damaged(const std::string& key) const {
  return fail(Errc::corrupt, absl::StrCat(name_, ": key ", key, " of the object control"));
}

}  // namespace plumeria::disk::object
