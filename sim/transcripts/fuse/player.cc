#include "sim/transcripts/fuse/player.h"

#include <absl/strings/str_cat.h>
#include <absl/strings/str_join.h>
#include <absl/strings/str_split.h>

#include <algorithm>
#include <stdexcept>

#include "node/fuse/timeouts.h"
#include "runtime/base/number.h"

namespace plumeria::fuse_test {

using Milliseconds = std::chrono::duration<double, std::milli>;

Command::Command(const std::string& line) {
  for (const auto part : absl::StrSplit(line, ' ')) words_.emplace_back(part);
}

Duration Command::duration(std::size_t i) const {
  return std::chrono::round<Duration>(Milliseconds(std::stod(word(i))));
}

fs::InodeNumber Command::inode(std::size_t i) const {
  return word(i) == "none" ? fuse::no_inode : fs::InodeNumber{number(i)};
}

fs::Dentry Command::dentry(std::size_t i) const {
  return {inode(i), std::string_view(word(i)).substr(word(i).find('/') + 1)};
}

fuse::Range Command::range(std::size_t i) const {
  const std::string end = word(i).substr(word(i).find('-') + 1);
  return {number(i), end == "end" ? fuse::Range::no_end : std::stoull(end)};
}

bool Command::has(const std::string& option) const {
  return std::ranges::count(words_, option) > 0;
}

std::string text_of(fs::InodeNumber inode) {
  return inode == fuse::no_inode ? "none" : absl::StrCat(raw(inode));
}

std::string text_of(fuse::Range range) {
  return absl::StrCat(range.begin, "-",
                      range.end == fuse::Range::no_end ? "end" : absl::StrCat(range.end));
}

std::string text_of(Duration duration) {
  if (duration == fuse::for_ever) return "for ever";
  return absl::StrCat(Milliseconds(duration).count(), " ms");
}

std::string yes_or_no(bool fact) { return fact ? "yes" : "no"; }

std::string list_of(const std::vector<std::string>& words) {
  return words.empty() ? "nothing" : absl::StrJoin(words, " ");
}

std::string Player::play(const Command& command) {
  if (command.word(0) == "wait") {
    now_ += command.duration(1);
    return "";
  }
  const auto verb = verbs_.find(command.word(0));
  if (verb == verbs_.end()) throw std::invalid_argument("unknown command " + command.word(0));
  return verb->second(command);
}

void Player::on(const std::string& verb, std::function<void(const Command&)> act) {
  verbs_[verb] = [act](const Command& command) {
    act(command);
    return std::string();
  };
}

void Player::answer(const std::string& verb, std::function<std::string(const Command&)> ask) {
  verbs_[verb] = std::move(ask);
}

}  // namespace plumeria::fuse_test
