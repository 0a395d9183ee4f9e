// plumeria-ceiling DIR: a file system that does next to nothing, to measure what FUSE itself costs.
//
// It lets the kernel cache the same things as a served mount does, so it gets the same requests. It
// answers them on one thread from maps in memory: no locks, no log, no disk, no time stamps. It
// knows directories and regular files, as far as the benchmarks need them, and ends when unmounted.
#include <fcntl.h>
#include <poll.h>
#include <sys/resource.h>
#include <sys/stat.h>

#include <algorithm>
#include <array>
#include <chrono>
#include <cstdio>
#include <map>
#include <unordered_map>

#include "base/number.h"
#include "fuse/connection/device.h"
#include "fuse/connection/encode.h"
#include "fuse/connection/request.h"
#include "fuse/timeouts.h"

namespace plumeria::fuse {
namespace {

struct Node {
  fs::Attributes attributes;
  Bytes data;
  std::unordered_map<std::string, std::uint64_t> inodes;  // of a directory, by name
  std::map<std::uint64_t, std::string> names;             // of a directory, in readdir order
  bool is_being_filled = false;                           // docs/kernel.md, "Direct handles"

  void resize(std::uint64_t size) {
    data.resize(size);
    attributes.size = size;
    attributes.blocks = (size + 511) / 512;
  }
  void add(const std::string& name, std::uint64_t inode) {
    inodes[name] = inode;
    names[inode] = name;
  }
  // Returns the inode that the name referred to, or 0 if there was none.
  std::uint64_t remove(const std::string& name) {
    const auto entry = inodes.extract(name);
    if (entry.empty()) return 0;
    names.erase(entry.mapped());
    return entry.mapped();
  }
};

class Ceiling {
 public:
  explicit Ceiling(Device& device) : device_(device) { make(S_IFDIR | 0755); }

  void handle(ByteView request) {
    Arguments in(request);
    const auto header = in.get<fuse_in_header>();
    unique_ = header.unique;
    Node& node = nodes_[header.nodeid];
    switch (header.opcode) {
      case FUSE_INIT:
        return initialize(in.get<fuse_init_in>());
      case FUSE_LOOKUP:
        return look_up(node, in.text());
      case FUSE_GETATTR:
        return reply(encode_attributes(node.attributes, for_ever));
      case FUSE_SETATTR:
        return change(node, decode_changes(in.get<fuse_setattr_in>()));
      case FUSE_MKDIR:
        return make_directory(node, in);
      case FUSE_CREATE:
        return create(node, in);
      case FUSE_UNLINK:
      case FUSE_RMDIR:
        nodes_.erase(node.remove(in.text()));
        return send({});
      case FUSE_RENAME:
        return rename(node, in);
      case FUSE_OPEN:
        node.is_being_filled = false;
        return reply(opened((in.get<fuse_open_in>().flags & O_APPEND) != 0));
      case FUSE_READ:
        return read(node, in.get<fuse_read_in>());
      case FUSE_WRITE:
        return write(node, in);
      case FUSE_RELEASE:
        return release(node);
      case FUSE_READDIR:
      case FUSE_READDIRPLUS:
        return list(node, in.get<fuse_read_in>(), header.opcode == FUSE_READDIRPLUS);
      case FUSE_GETXATTR:
        return send({}, ENODATA);
      case FUSE_STATFS:
        return reply(fuse_statfs_out{});
      case FUSE_FLUSH:
      case FUSE_FSYNC:
        return send({});
      case FUSE_FORGET:
      case FUSE_BATCH_FORGET:
        return;
      default:
        return send({}, ENOSYS);
    }
  }

 private:
  void send(ByteView body, int error = 0) {
    fuse_out_header header{static_cast<std::uint32_t>(sizeof header + body.size()), -error,
                           unique_};
    const std::array parts{iovec{&header, sizeof header},
                           iovec{const_cast<std::byte*>(body.data()), body.size()}};
    device_.reply(parts);
  }
  template <class Body>
  void reply(const Body& body) {
    struct {
      fuse_out_header header;
      Body body;
    } whole{{sizeof whole, 0, unique_}, body};
    device_.reply(std::array{iovec{&whole, sizeof whole}});
  }

  void initialize(const fuse_init_in& in) {
    reply(encode_init(in, /*kernel_keeps_locks=*/true, /*asks_for_syncfs=*/false));
    (void)device_.set_read_ahead(2 * fs::io_size_max / 1024);  // as a mount of a directory store
  }

  std::uint64_t make(std::uint32_t mode) {
    nodes_[++last_inode_].attributes.mode = mode;
    nodes_[last_inode_].attributes.inode = fs::InodeNumber{last_inode_};
    nodes_[last_inode_].attributes.links = 1;
    return last_inode_;
  }
  fuse_entry_out entry(std::uint64_t inode) {
    return encode_entry(nodes_[inode].attributes, {for_ever, for_ever});
  }
  static fuse_open_out opened(bool is_direct) {
    return {.open_flags = FOPEN_KEEP_CACHE | (is_direct ? FOPEN_DIRECT_IO : 0u)};
  }

  void look_up(const Node& directory, const std::string& name) {
    const auto found = directory.inodes.find(name);
    reply(found == directory.inodes.end() ? encode_absence(for_ever) : entry(found->second));
  }

  void change(Node& node, const fs::Changes& changes) {
    if (changes.size) node.resize(*changes.size);
    if (changes.mode) node.attributes.mode = (node.attributes.mode & S_IFMT) | *changes.mode;
    reply(encode_attributes(node.attributes, for_ever));
  }

  void make_directory(Node& parent, Arguments& in) {
    const std::uint64_t inode = make(S_IFDIR | in.get<fuse_mkdir_in>().mode);
    parent.add(in.text(), inode);
    reply(entry(inode));
  }

  void create(Node& parent, Arguments& in) {
    const auto how = in.get<fuse_create_in>();
    const std::uint64_t inode = make(how.mode);
    parent.add(in.text(), inode);
    const bool only_fills = (how.flags & O_ACCMODE) == O_WRONLY;
    nodes_[inode].is_being_filled = only_fills;
    reply(std::pair(entry(inode), opened(only_fills)));
  }

  void rename(Node& from, Arguments& in) {
    Node& to = nodes_[in.get<fuse_rename_in>().newdir];
    const std::uint64_t inode = from.remove(in.text());
    const std::string name = in.text();
    nodes_.erase(to.remove(name));
    to.add(name, inode);
    send({});
  }

  void read(const Node& file, const fuse_read_in& in) {
    const ByteView rest = ByteView(file.data).subspan(std::min(in.offset, file.data.size()));
    send(rest.first(std::min<std::size_t>(in.size, rest.size())));
  }

  void write(Node& file, Arguments& in) {
    const auto where = in.get<fuse_write_in>();
    file.resize(std::max(file.data.size(), where.offset + where.size));
    std::ranges::copy(in.rest(), file.data.data() + where.offset);
    reply(fuse_write_out{.size = where.size});
  }

  void release(Node& file) {
    const bool fits = !file.data.empty() && file.data.size() <= fs::io_size_max;
    if (std::exchange(file.is_being_filled, false) && fits) {
      device_.store(raw(file.attributes.inode), std::array{ByteView(file.data)});
    }
    send({});
  }

  void list(const Node& directory, const fuse_read_in& in, bool plus) {
    Bytes out;
    for (auto at = directory.names.upper_bound(in.offset); at != directory.names.end(); ++at) {
      const auto& [inode, name] = *at;
      const fs::DirectoryEntry one{name, fs::InodeNumber{inode}, nodes_[inode].attributes.mode,
                                   inode};
      if (out.size() + entry_size(name.size(), plus) > in.size) break;
      if (plus) {
        append_entry_plus(out, one, entry(inode));
      } else {
        append_entry(out, one);
      }
    }
    send(out);
  }

  Device& device_;
  std::unordered_map<std::uint64_t, Node> nodes_;
  std::uint64_t last_inode_ = 0;
  std::uint64_t unique_ = 0;  // of the request that is being answered
};

// Like a mount's daemon, the loop raises its priority and polls for a while before it sleeps.
void serve(Device& device) {
  using Time = std::chrono::steady_clock;
  (void)::setpriority(PRIO_PROCESS, 0, -10);
  Ceiling ceiling(device);
  Bytes buffer(fs::io_size_max + page_size);
  Time::time_point answered;
  while (const Result<std::size_t> length = device.read(buffer)) {
    if (*length > 0) {
      ceiling.handle(ByteView(buffer).first(*length));
      answered = Time::now();
    } else if (Time::now() - answered > 50us) {
      pollfd request{device.fd(), POLLIN, 0};
      (void)::poll(&request, 1, -1);
    }
  }
}

}  // namespace
}  // namespace plumeria::fuse

int main(int count, char** words) {
  if (count != 2) {
    std::fputs("usage: plumeria-ceiling DIR\n", stderr);
    return 2;
  }
  const auto device = plumeria::fuse::Device::open({"ceiling", words[1]});
  if (!device) {
    std::fprintf(stderr, "plumeria-ceiling: %s\n", device.error().message().c_str());
    return 1;
  }
  plumeria::fuse::serve(**device);
}
