// A request as the kernel sends it (linux/fuse.h): a header, and arguments behind it.
#pragma once

#include <cstring>
#include <string>
#include <utility>

#include "file_system/fs/operations.h"
#include "runtime/base/bytes.h"

namespace plumeria::fuse {

// What every request starts with, kept while it is answered.
struct Request {
  std::uint64_t unique = 0;  // the kernel's number of the request, which the reply repeats
  std::uint32_t opcode = 0;
  fs::InodeNumber inode{};
  fs::Caller caller;
  std::uint32_t thread = 0;      // 0: the caller is outside the daemon's PID namespace
  fs::InodeNumber new_parent{};  // of a RENAME
  std::uint32_t open_flags = 0;  // of an OPEN, CREATE or TMPFILE
  fs::HandleId handle{};         // of a FLUSH or RELEASE
  // Of a WRITE: it brings pages that a mapping has changed; it is durable when it is answered.
  bool is_page = false, is_durable = false;
  bool is_refused = false;  // of a direct READ or WRITE for which the daemon has no room
};

// The bytes of a request behind its header, taken apart from the front without reading past their
// end. A call that asks for more than is left returns an empty or zero value, and ok() is false
// from then on.
class Arguments {
 public:
  // Borrows both. `data` are those of a WRITE, which are not among the `bytes`.
  explicit Arguments(ByteView bytes, const SharedBytes* data = nullptr)
      : bytes_(bytes), data_(data) {}

  template <class T>
  T get() {
    T value{};
    if (bytes_.size() < sizeof value) {
      ok_ = false;
    } else {
      std::memcpy(&value, bytes_.data(), sizeof value);
      bytes_ = bytes_.subspan(sizeof value);
    }
    return value;
  }
  // Takes a string up to a zero byte, and skips that byte.
  std::string text() {
    const std::string_view all = as_text(bytes_);
    const std::size_t length = all.find('\0');
    if (length == std::string_view::npos) {
      ok_ = false;
      return {};
    }
    bytes_ = bytes_.subspan(length + 1);
    return std::string(all.substr(0, length));
  }
  ByteView bytes(std::size_t count) {
    if (bytes_.size() >= count) return std::exchange(bytes_, bytes_.subspan(count)).first(count);
    ok_ = false;
    return {};
  }
  SharedBytes data(std::size_t count) {
    if (data_ != nullptr && data_->size() >= count) return data_->slice(0, count);
    ok_ = false;
    return {};
  }
  ByteView rest() const { return bytes_; }
  bool ok() const { return ok_; }

 private:
  ByteView bytes_;
  const SharedBytes* data_;
  bool ok_ = true;
};

// Whether the arguments of a LOOKUP are one name and its terminator. Before Linux 6.14 they need
// not be. The kernel revalidates a dentry without locking it, notes the length of its name, and
// copies the bytes when the daemon reads the request. A rename may have replaced them by then.
inline bool is_whole_name(Arguments arguments) {
  return !arguments.text().empty() && arguments.rest().empty();
}

}  // namespace plumeria::fuse
