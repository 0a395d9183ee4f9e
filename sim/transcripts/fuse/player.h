// What turns the commands of a transcript into calls of one class of src/node/fuse/cache/policy.
//
// A command is a verb and its arguments, separated by spaces. A dentry is written 2/name, where 2
// is the directory's inode; a missing inode is "none"; bytes are 0-4096, or 0-end; times are in
// milliseconds. Every player knows `wait MS`. `new OPTIONS` starts over with a new object.
#pragma once

#include <cstdint>
#include <functional>
#include <map>
#include <memory>
#include <string>
#include <vector>

#include "node/fuse/cache/policy/inode_names.h"
#include "node/fuse/cache/policy/range.h"
#include "runtime/base/time.h"

namespace plumeria::fuse_test {

// The words of a command. The verb is number 0. A malformed argument throws, which fails the test.
class Command {
 public:
  explicit Command(const std::string& line);

  std::size_t size() const { return words_.size(); }
  const std::string& word(std::size_t i) const { return words_.at(i); }
  std::uint64_t number(std::size_t i) const { return std::stoull(word(i)); }
  std::uint32_t thread(std::size_t i) const { return static_cast<std::uint32_t>(number(i)); }
  Duration duration(std::size_t i) const;
  fs::InodeNumber inode(std::size_t i) const;
  fs::Dentry dentry(std::size_t i) const;  // It lasts as long as the command.
  fuse::Range range(std::size_t i) const;
  bool has(const std::string& option) const;

 private:
  std::vector<std::string> words_;
};

std::string text_of(fs::InodeNumber inode);
std::string text_of(fuse::Range range);
std::string text_of(Duration duration);
std::string yes_or_no(bool fact);
// "nothing" if there are no words.
std::string list_of(const std::vector<std::string>& words);

class Player {
 public:
  virtual ~Player() = default;
  // Returns the output as one line without its arrow, or an empty string.
  std::string play(const Command& command);

 protected:
  void on(const std::string& verb, std::function<void(const Command&)> act);
  void answer(const std::string& verb, std::function<std::string(const Command&)> ask);

  TimePoint now_{1h};

 private:
  std::map<std::string, std::function<std::string(const Command&)>> verbs_;
};

// Each takes the command `new`.
std::unique_ptr<Player> play_dentry_table(const Command& options);
std::unique_ptr<Player> play_replies_in_flight(const Command& options);
std::unique_ptr<Player> play_page_gate(const Command& options);
std::unique_ptr<Player> play_open_handles(const Command& options);
std::unique_ptr<Player> play_size_belief(const Command& options);

}  // namespace plumeria::fuse_test
