#include "sim/checkers/shared_state.h"

#include <algorithm>

namespace plumeria::sim {

std::uint64_t SharedState::at(Place place) const {
  const auto found = std::ranges::lower_bound(values_, place, {}, &Change::place);
  return found != values_.end() && found->place == place ? found->value : 0;
}

void SharedState::put(Place place, std::uint64_t value) {
  const auto found = std::ranges::lower_bound(values_, place, {}, &Change::place);
  const bool is_there = found != values_.end() && found->place == place;
  if (is_there && value == 0) {
    values_.erase(found);
  } else if (is_there) {
    found->value = value;
  } else if (value != 0) {
    values_.insert(found, Change{place, value});
  }
}

void SharedState::look(std::uint32_t mount, Place place) {
  for (std::size_t i = records_.size(); i > 0; --i) {
    const Record& record = records_[i - 1];
    if (record.mount == mount || !std::ranges::contains(record.before, place, &Change::place)) {
      continue;
    }
    const std::uint32_t changer = record.mount;
    const auto end = records_.begin() + static_cast<std::ptrdiff_t>(i);
    records_.erase(std::remove_if(records_.begin(), end,
                                  [changer](const Record& r) { return r.mount == changer; }),
                   end);
    return;
  }
}

void SharedState::change(std::uint32_t mount, const std::vector<Change>& changes,
                         bool may_be_lost) {
  Record record{mount, {}};
  for (const Change& change : changes) {
    look(mount, change.place);
    if (may_be_lost) record.before.push_back({change.place, at(change.place)});
    put(change.place, change.value);
  }
  if (may_be_lost) records_.push_back(std::move(record));
}

void SharedState::sync(std::uint32_t mount) {
  std::erase_if(records_, [mount](const Record& record) { return record.mount == mount; });
}

std::vector<SharedState> SharedState::after_loss(std::uint32_t mount) const {
  SharedState left = *this;
  std::vector<SharedState> all;
  for (auto record = records_.rbegin(); record != records_.rend(); ++record) {
    if (record->mount != mount) continue;
    all.push_back(left);
    for (auto before = record->before.rbegin(); before != record->before.rend(); ++before) {
      left.put(before->place, before->value);
    }
  }
  all.push_back(std::move(left));
  for (SharedState& state : all) state.sync(mount);
  return all;
}

void SharedState::rename(std::uint64_t value, std::uint64_t to) {
  const auto follow = [&](Change& change) {
    if (change.value == value) change.value = to;
  };
  std::ranges::for_each(values_, follow);
  for (Record& record : records_) std::ranges::for_each(record.before, follow);
}

void SharedState::bury(std::uint32_t mount) {
  dead_.insert(std::ranges::lower_bound(dead_, mount), mount);
}
bool SharedState::is_dead(std::uint32_t mount) const {
  return std::ranges::binary_search(dead_, mount);
}

void SharedState::remember(Writer& key) const {
  for (const Change& value : values_) {
    key.put(value.place);
    key.put(value.value);
  }
  for (const Record& record : records_) {
    key.put(~std::uint64_t{record.mount});
    for (const Change& before : record.before) {
      key.put(before.place);
      key.put(before.value);
    }
  }
  for (const std::uint32_t mount : dead_) key.put(mount);
}

}  // namespace plumeria::sim
