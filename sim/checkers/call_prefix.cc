#include "sim/checkers/call_prefix.h"

#include <absl/strings/str_cat.h>

#include <algorithm>

namespace plumeria::sim {
namespace {

using Versions = std::vector<std::shared_ptr<const Bytes>>;

// Returns nothing if `data` is a mixture of the versions, and else where it is not. A version has
// zeros behind its end.
std::string check_mixture(const Bytes& data, const Versions& versions) {
  const auto [least, most] = std::ranges::minmax(versions, {}, &Bytes::size);
  if (data.size() < least->size() || data.size() > most->size()) {
    return absl::StrCat("has ", data.size(), " bytes, not ", most->size());
  }
  for (std::size_t at = 0; at < data.size(); ++at) {
    const auto has_it = [&](const auto& one) {
      return (at < one->size() ? (*one)[at] : std::byte{0}) == data[at];
    };
    if (std::ranges::any_of(versions, has_it)) continue;
    return absl::StrCat("has ", static_cast<int>(data[at]), " at ", at);
  }
  return "";
}

}  // namespace

CallPrefix::CallPrefix(const Directory& durable) {
  State& first = states_.emplace_back(State{"no call", {}, {}});
  std::map<std::uint64_t, std::size_t> files;
  for (const auto& [name, found] : durable) {
    const auto [file, is_new] = files.emplace(found.inode, first.files.size());
    if (is_new) first.files.push_back({found.mode, {std::make_shared<Bytes>(found.data.value())}});
    first.names[name] = file->second;
  }
}

const Bytes& CallPrefix::data_of(const std::string& name) const {
  return *states_.back().files[states_.back().names.at(name)].versions.back();
}

CallPrefix::State& CallPrefix::next(std::string call) {
  states_.push_back(State(states_.back()));
  states_.back().call = std::move(call);
  return states_.back();
}

void CallPrefix::create(const std::string& name, std::uint32_t mode) {
  State& state = next("create " + name);
  state.names[name] = state.files.size();
  state.files.push_back({mode, {std::make_shared<Bytes>()}});
}

void CallPrefix::chmod(const std::string& name, std::uint32_t mode) {
  next("chmod " + name)[name].mode = mode;
}

void CallPrefix::link(const std::string& from, const std::string& to) {
  State& state = next(absl::StrCat("link ", from, " ", to));
  state.names[to] = state.names.at(from);
  state[to].versions = {state[to].versions.back()};
}

void CallPrefix::rename(const std::string& from, const std::string& to) {
  const auto& before = states_.back().names;
  if (has(to) && before.at(to) == before.at(from)) return;  // POSIX: both names stay.
  link(from, to);
  states_.back().call = absl::StrCat("rename ", from, " ", to);
  states_.back().names.erase(from);
}

void CallPrefix::remove(const std::string& name) { next("remove " + name).names.erase(name); }

void CallPrefix::change(const std::string& name, const std::function<void(Bytes&)>& edit) {
  auto data = std::make_shared<Bytes>(data_of(name));
  edit(*data);
  next(absl::StrCat("change ", name, ", to ", data->size(), " bytes"))[name].versions.push_back(
      data);
}

void CallPrefix::finished(const std::string& name) {
  File& file = next("finish " + name)[name];
  file.versions = {file.versions.back()};
}

std::string CallPrefix::difference(const State& state, const Directory& found) {
  const auto is_same = [&state](const auto& own, const auto& other) {
    return own.first == other.first && state.files[own.second].mode == other.second.mode;
  };
  if (!std::ranges::equal(state.names, found, is_same)) return "other names or modes";
  for (const auto& [name, file] : found) {
    const Versions& versions = state.files[state.names.at(name)].versions;
    if (!file.data && versions.size() == 1) return name + " cannot be read";
    if (!file.data || *file.data == *versions.back()) continue;
    const std::string wrong = check_mixture(*file.data, versions);
    if (!wrong.empty()) return absl::StrCat(name, " ", wrong);
  }
  return "";
}

std::string CallPrefix::judge(const Directory& found) const {
  std::string all;
  for (std::size_t i = states_.size(); i-- > durable_;) {
    const std::string wrong = difference(states_[i], found);
    if (wrong.empty()) return "";
    all = absl::StrCat("\n      after ", states_[i].call, ": ", wrong, all);
  }
  return "no prefix of the calls leaves this directory:" + all;
}

}  // namespace plumeria::sim
