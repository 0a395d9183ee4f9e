// Judges what a crash has left of one program's directory: it must be what killing the program at
// some earlier moment would have left (docs/design/write-order.md).
//
// The program tells each change before it makes the call, so the checker knows the directory as it
// was after every prefix of the calls. A file that was written but not finished at the end of that
// prefix may have any mixture of the versions that it has had since it was last finished.
#pragma once

#include <cstdint>
#include <functional>
#include <map>
#include <memory>
#include <optional>
#include <string>
#include <vector>

#include "runtime/base/bytes.h"

namespace plumeria::sim {

class CallPrefix {
 public:
  struct Found {
    std::uint64_t inode = 0;
    std::uint32_t mode = 0;
    std::optional<Bytes> data;  // nothing: the file cannot be read
  };
  using Directory = std::map<std::string, Found>;

  explicit CallPrefix(const Directory& durable);

  // The directory after all calls so far. data_of() requires has().
  bool has(const std::string& name) const { return states_.back().names.contains(name); }
  const Bytes& data_of(const std::string& name) const;

  // Each of these stands for one call. All names but that of create(), and a `to`, must exist.
  void create(const std::string& name, std::uint32_t mode);
  void chmod(const std::string& name, std::uint32_t mode);
  void link(const std::string& from, const std::string& to);
  void rename(const std::string& from, const std::string& to);
  void remove(const std::string& name);
  void change(const std::string& name, const std::function<void(Bytes&)>& edit);
  // To be called when a call has returned that finishes the file, such as its close.
  void finished(const std::string& name);
  // To be called when a call has returned that makes all calls so far durable.
  void synced() { durable_ = states_.size() - 1; }

  // Returns nothing if a prefix explains `found`, and else why none does.
  std::string judge(const Directory& found) const;

 private:
  struct File {
    std::uint32_t mode = 0;
    std::vector<std::shared_ptr<const Bytes>> versions;  // The first one is finished.
  };
  struct State {
    std::string call;  // the last one
    std::map<std::string, std::size_t> names;
    std::vector<File> files;
    File& operator[](const std::string& name) { return files[names.at(name)]; }
  };

  State& next(std::string call);
  static std::string difference(const State& state, const Directory& found);

  std::vector<State> states_;
  std::size_t durable_ = 0;  // A crash may leave no earlier state.
};

}  // namespace plumeria::sim
