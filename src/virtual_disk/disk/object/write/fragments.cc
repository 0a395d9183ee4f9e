#include "virtual_disk/disk/object/write/fragments.h"

#include <algorithm>
#include <map>
#include <utility>

#include "schema/format/layout.h"

namespace plumeria::disk::object {
namespace {

// Merging needs a read, which costs an OSD more than a few fragments do. So fragments are merged
// only if their change, and their block, have more than these numbers of them.
constexpr std::ptrdiff_t fragments_of_change_max = 16;
constexpr std::size_t fragments_of_block_max = 8;

const ObjectChange::Write* as_fragment(const ObjectChange::Step& step) {
  const auto* write = std::get_if<ObjectChange::Write>(&step);
  return write != nullptr && write->data.size() < format::block_size ? write : nullptr;
}

// The fragments that begin in one block, and the bytes [begin, end) that they span.
struct Cluster {
  std::size_t count = 0;
  std::uint64_t begin = UINT64_MAX, end = 0;
};

// Returns the clusters that are worth merging, by the number of their block.
std::map<std::uint64_t, Cluster> clusters_of(const ObjectChange& change) {
  std::map<std::uint64_t, Cluster> clusters;
  for (const ObjectChange::Step& step : change.steps) {
    if (const ObjectChange::Write* fragment = as_fragment(step)) {
      Cluster& cluster = clusters[fragment->offset / format::block_size];
      ++cluster.count;
      cluster.begin = std::min(cluster.begin, fragment->offset);
      cluster.end = std::max(cluster.end, fragment->offset + fragment->data.size());
    }
  }
  std::erase_if(clusters, [](auto& one) { return one.second.count <= fragments_of_block_max; });
  return clusters;
}

// Applies all writes of `change` to `bytes`, which lie at `offset` of the object. It is not enough
// to apply the cluster's own fragments, because a fragment of another block or a large write may
// reach into these bytes too.
void overlay(const ObjectChange& change, std::uint64_t offset, MutableByteView bytes) {
  for (const ObjectChange::Step& step : change.steps) {
    const auto* write = std::get_if<ObjectChange::Write>(&step);
    if (write == nullptr) continue;
    const std::uint64_t begin = std::max(offset, write->offset);
    const std::uint64_t end = std::min(offset + bytes.size(), write->offset + write->data.size());
    if (begin >= end) continue;
    std::ranges::copy(write->data.view().subspan(begin - write->offset, end - begin),
                      bytes.subspan(begin - offset).begin());
  }
}

}  // namespace

bool is_fragmented(const ObjectChange& change) {
  return std::ranges::count_if(change.steps, as_fragment) > fragments_of_change_max;
}

Task<Result<ObjectChange>> merge_fragments(ObjectStore& store, ObjectName object,
                                           ObjectChange change) {
  const std::map<std::uint64_t, Cluster> clusters = clusters_of(change);
  std::vector<ObjectChange::Write> merged;
  for (const auto& entry : clusters) {
    const Extent span{entry.second.begin, entry.second.end - entry.second.begin};
    ObjectRead question{.data = span};
    Result<ObjectContent> content = co_await store.read(object, std::move(question));
    if (!content && content.error().code != Errc::no_entry) co_return fail(content.error());
    Bytes bytes = content ? std::move(content->data) : Bytes();
    bytes.resize(span.length);
    change.expected_bytes.push_back({span.offset, SharedBytes::copy_of(bytes)});
    overlay(change, span.offset, bytes);
    merged.push_back({span.offset, SharedBytes(std::move(bytes))});
  }
  std::erase_if(change.steps, [&clusters](const ObjectChange::Step& step) {
    const ObjectChange::Write* fragment = as_fragment(step);
    return fragment != nullptr && clusters.contains(fragment->offset / format::block_size);
  });
  change.steps.insert(change.steps.end(), merged.begin(), merged.end());
  co_return change;
}

}  // namespace plumeria::disk::object
