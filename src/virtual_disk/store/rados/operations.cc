#include "virtual_disk/store/rados/operations.h"

#include <algorithm>
#include <set>
#include <utility>
#include <variant>

namespace plumeria::stores {
namespace {

using disk::ObjectChange;

struct AddStep {
  void operator()(const ObjectChange::Create&) const { operation.create(/*exclusive=*/false); }
  void operator()(const ObjectChange::Write& step) const {
    const std::uint64_t end = step.offset + step.data.size();
    gathered.append(buffers.lend(step.data));
    // An OSD allocates and checksums each write by itself, so adjacent ones go as one.
    const auto* const following = std::get_if<ObjectChange::Write>(next);
    if (following != nullptr && following->offset == end) return;
    operation.write(end - gathered.length(), gathered);
    gathered.clear();
  }
  void operator()(const ObjectChange::SetKeys& step) const {
    KeyBuffers keys;
    for (const auto& [key, value] : step.keys) keys.emplace(key, copy_to_buffer(value));
    operation.omap_set(keys);
  }
  void operator()(const ObjectChange::Zero& step) const {
    operation.zero(step.range.offset, step.range.length);
  }
  void operator()(const ObjectChange::Truncate& step) const { operation.truncate(step.size); }
  void operator()(const ObjectChange::RemoveKeys& step) const {
    operation.omap_rm_keys({step.keys.begin(), step.keys.end()});
  }
  void operator()(const ObjectChange::Remove&) const { operation.remove(); }

  librados::ObjectWriteOperation& operation;
  LentBuffers& buffers;
  librados::bufferlist& gathered;  // the data of the writes that this step continues
  const ObjectChange::Step* next;  // null after the last
};

}  // namespace

librados::ObjectReadOperation ReadAnswers::operation_for(const disk::ObjectRead& question) {
  librados::ObjectReadOperation operation;
  if (question.data) {
    CHECK(question.data->length > 0);  // To an OSD, 0 means the whole object.
    operation.read(question.data->offset, question.data->length, &data_, nullptr);
  }
  parts_.resize(question.parts.size());  // first, because librados keeps pointers to them
  for (std::size_t i = 0; i < parts_.size(); ++i) {
    CHECK(question.parts[i].length > 0);
    operation.read(question.parts[i].offset, question.parts[i].length, &parts_[i], nullptr);
  }
  if (question.size) operation.stat(&size_, nullptr, nullptr);
  if (!question.keys.empty()) {
    operation.omap_get_vals_by_keys({question.keys.begin(), question.keys.end()}, &named_keys_,
                                    nullptr);
  }
  if (question.key_range) {
    operation.omap_get_vals2(question.key_range->after, question.key_range->limit, &keys_in_range_,
                             &has_more_keys_, nullptr);
  }
  if (operation.size() == 0) operation.assert_exists();
  return operation;
}

disk::ObjectContent ReadAnswers::content() const {
  disk::ObjectContent content{
      .data = copy_from_buffer(data_), .size = size_, .has_more_keys = has_more_keys_};
  for (const KeyBuffers* keys : {&named_keys_, &keys_in_range_}) {
    for (const auto& [key, value] : *keys) content.keys.emplace(key, copy_from_buffer(value));
  }
  for (const librados::bufferlist& part : parts_) content.parts.push_back(copy_from_buffer(part));
  return content;
}

librados::ObjectWriteOperation operation_for(const ObjectChange& change, LentBuffers& buffers) {
  librados::ObjectWriteOperation operation;
  if (change.existence == ObjectChange::Existence::present) operation.assert_exists();
  if (change.existence == ObjectChange::Existence::absent) operation.create(/*exclusive=*/true);
  if (!change.expected.empty()) {
    CHECK(change.existence == ObjectChange::Existence::present);
    std::map<std::string, std::pair<librados::bufferlist, int>> comparisons;
    for (const auto& [key, value] : change.expected) {
      comparisons[key] = {copy_to_buffer(value), LIBRADOS_CMPXATTR_OP_EQ};
    }
    operation.omap_cmp(comparisons, nullptr);
  }
  for (const ObjectChange::Write& range : change.expected_bytes) {
    operation.cmpext(range.offset, buffers.lend(range.data), nullptr);
  }
  librados::bufferlist gathered;
  for (const ObjectChange::Step& step : change.steps) {
    const auto* const next = &step == &change.steps.back() ? nullptr : &step + 1;
    std::visit(AddStep{operation, buffers, gathered, next}, step);
  }
  return operation;
}

// Ceph's check of a full pool counts only bytes and objects, and no keys (prepare_transaction() in
// its PrimaryLogPG.cc).
bool needs_force(const ObjectChange& change) {
  const auto may_extend = [](const ObjectChange::Step& step) {
    return std::holds_alternative<ObjectChange::Write>(step) ||
           std::holds_alternative<ObjectChange::Truncate>(step);
  };
  return change.even_if_full && (change.existence != ObjectChange::Existence::present ||
                                 std::ranges::any_of(change.steps, may_extend));
}

int flags_for(const ObjectChange& change) {
  int flags = 0;
  if (change.checks_context) flags |= librados::OPERATION_ORDERSNAP;
  if (needs_force(change)) flags |= librados::OPERATION_FULL_FORCE;
  return flags;
}

}  // namespace plumeria::stores
