#include "node/fuse/connection/caller_calls.h"

#include <absl/strings/numbers.h>
#include <absl/strings/str_cat.h>
#include <absl/strings/str_split.h>
#include <fcntl.h>
#include <sys/ioctl.h>
#include <sys/stat.h>
#include <sys/syscall.h>
#include <sys/uio.h>
#include <unistd.h>

#include <algorithm>
#include <array>
#include <chrono>
#include <climits>
#include <optional>
#include <string>
#include <thread>
#include <tuple>
#include <utility>
#include <vector>

#include "node/fuse/connection/thread_state.h"
#include "node/fuse/page_size.h"
#include "node/fuse/timeouts.h"
#include "runtime/os/file/host_file.h"

namespace plumeria::fuse {
namespace {

constexpr std::uint64_t rwf_noappend = 0x20;
constexpr int stores_of_a_page_max = 100;

// struct procmap_query of Linux 6.11, which the headers of Debian 12 lack.
struct MappingQuery {
  static constexpr std::uint64_t writable = 0x2, shared = 0x8, or_next = 0x10, of_file = 0x20;
  std::uint64_t size = sizeof(MappingQuery), flags = writable | shared | or_next | of_file;
  std::uint64_t address = 0, begin = 0, end = 0;
  std::array<std::uint64_t, 4> unused_in_middle{};
  std::uint32_t major = 0, minor = 0;
  std::array<std::uint64_t, 3> unused_at_end{};
};
static_assert(sizeof(MappingQuery) == 104);

struct SystemCall {
  std::int64_t number = -1;
  std::array<std::uint64_t, 6> arguments{};

  bool is(std::initializer_list<std::int64_t> numbers) const {
    return std::ranges::contains(numbers, number);
  }
  std::uint32_t descriptor() const { return static_cast<std::uint32_t>(arguments[0]); }
};

// The text is "running", or has the number of the call, its arguments, the stack pointer and the
// program counter. That is 0 for a worker of io_uring, which shows the last call of its creator.
SystemCall call_of(std::uint32_t thread) {
  std::string text = read_proc(thread, "syscall");
  for (Duration waited{}, pause = 5us; text.starts_with("running") && waited < stall_max;) {
    std::this_thread::sleep_for(pause);
    waited += std::exchange(pause, std::min<Duration>(2 * pause, reader_timeout));
    text = read_proc(thread, "syscall");
  }
  const std::vector<std::string> words = absl::StrSplit(text, ' ');
  SystemCall call;
  if (words.size() <= call.arguments.size() || words.back() == "0x0\n" ||
      !absl::SimpleAtoi(words[0], &call.number)) {
    return {};
  }
  for (std::size_t i = 0; i < call.arguments.size(); ++i) {
    if (!absl::SimpleHexAtoi(words[i + 1], &call.arguments.at(i))) return {};
  }
  return call;
}

// The file that the call is about, as the kernel has it cached.
std::optional<struct statx> file_of(std::uint32_t thread, const SystemCall& call) {
  const std::string link = absl::StrCat("/proc/", thread, "/fd/", call.descriptor());
  struct statx file{};
  if (::statx(AT_FDCWD, link.c_str(), AT_STATX_DONT_SYNC, STATX_INO, &file) != 0) return {};
  return file;
}

// The position of an open file is updated only when the call returns.
std::optional<std::uint64_t> first_offset_of(std::uint32_t thread, const SystemCall& call) {
  if (call.is({SYS_pread64, SYS_preadv, SYS_preadv2}) && call.arguments[3] != UINT64_MAX) {
    return call.arguments[3];
  }
  const std::string info = read_proc(thread, absl::StrCat("fdinfo/", call.descriptor()).c_str());
  const std::vector<std::string> words = absl::StrSplit(info, absl::ByAnyChar("\t\n"));
  std::uint64_t position = 0;
  if (words.size() < 2 || words[0] != "pos:" || !absl::SimpleAtoi(words[1], &position)) return {};
  return position;
}

// Memory of the caller, with the layout of an iovec.
struct Buffer {
  std::uint64_t address = 0, length = 0;

  std::uint64_t end() const { return address + length; }
};

// It stays with the address space that the thread has now, even if an abort lets the thread go on
// and run another program. So it is to be opened before the call is looked at.
class Memory {
 public:
  explicit Memory(std::uint32_t thread)
      : file_(::open(absl::StrCat("/proc/", thread, "/mem").c_str(), O_RDWR | O_CLOEXEC)) {}

  // The buffers of a call of the families of read(2) and write(2).
  std::vector<Buffer> buffers_of(const SystemCall& call) const {
    const std::uint64_t address = call.arguments[1], count = call.arguments[2];
    if (call.is({SYS_read, SYS_pread64})) return {{address, count}};
    if (count > IOV_MAX) return {};
    std::vector<Buffer> buffers(count);
    if (!load({address, count * sizeof(Buffer)}, buffers.data())) return {};
    std::erase_if(buffers, [](const Buffer& one) { return one.length == 0; });
    return buffers;
  }

  // The store pins its page too. But it has marked it dirty when it returns, so bytes that can be
  // read back afterwards are in the file's page, and will be written.
  bool store_in_page(std::uint64_t address, ByteView bytes) const {
    Bytes found(bytes.size());
    for (int stores = 0; stores < stores_of_a_page_max; ++stores) {
      std::ignore = ::pwrite(file_.get(), bytes.data(), bytes.size(), static_cast<off_t>(address));
      if (load({address, bytes.size()}, found.data()) && std::ranges::equal(found, bytes)) {
        return true;
      }
    }
    return false;
  }

 private:
  bool load(Buffer from, void* to) const {
    const ssize_t loaded = ::pread(file_.get(), to, from.length, static_cast<off_t>(from.address));
    return std::cmp_equal(loaded, from.length);
  }

  os::FileDescriptor file_;
};

// The writable shared mappings of the mount that lie among the buffers.
std::vector<Buffer> mappings_among(const DirectRead& read, const std::vector<Buffer>& buffers) {
  std::uint64_t begin = UINT64_MAX, end = 0;
  for (const Buffer& one : buffers) {
    begin = std::min(begin, one.address);
    end = std::max(end, one.end());
  }
  const std::string path = absl::StrCat("/proc/", read.thread, "/maps");
  const os::FileDescriptor maps(::open(path.c_str(), O_RDONLY | O_CLOEXEC));
  std::vector<Buffer> mappings;
  while (begin < end) {
    MappingQuery next{.address = begin};
    if (::ioctl(maps.get(), _IOWR('f', 17, MappingQuery), &next) != 0 || next.begin >= end) break;
    if ((next.major << 20 | next.minor) == read.connection) {
      mappings.push_back({next.begin, next.end - next.begin});
    }
    begin = next.end;
  }
  return mappings;
}

bool lies_in(const std::vector<Buffer>& ascending, std::uint64_t address) {
  const auto found = std::ranges::upper_bound(ascending, address, {}, &Buffer::end);
  return found != ascending.end() && found->address <= address;
}

}  // namespace

WriteCall write_call_of(std::uint32_t thread, std::uint64_t inode) {
  const SystemCall call = call_of(thread);
  if (call.is({SYS_write, SYS_pwrite64})) return {.is_known = true, .count = call.arguments[2]};
  if (!call.is({SYS_writev, SYS_pwritev, SYS_pwritev2})) return {};
  WriteCall found{.is_known = true};
  for (const Buffer& buffer : Memory(thread).buffers_of(call)) found.count += buffer.length;
  if (!call.is({SYS_pwritev2})) return found;
  // A file system that is stacked on this one may write to other files for the call.
  const std::optional<struct statx> file = file_of(thread, call);
  if (!file || file->stx_ino != inode) return {};
  found.has_append = (call.arguments[5] & RWF_APPEND) != 0;
  found.has_noappend = (call.arguments[5] & rwf_noappend) != 0;
  return found;
}

bool store_into_mapped_buffer(const DirectRead& read, ByteView bytes) {
  const Memory memory(read.thread);
  const SystemCall call = call_of(read.thread);
  if (!call.is({SYS_read, SYS_pread64, SYS_readv, SYS_preadv, SYS_preadv2})) return true;
  const std::vector<Buffer> buffers = memory.buffers_of(call);
  const std::vector<Buffer> mappings = mappings_among(read, buffers);
  if (mappings.empty()) return true;
  const std::optional<struct statx> file = file_of(read.thread, call);
  const std::optional<std::uint64_t> first = first_offset_of(read.thread, call);
  if (!file || (file->stx_dev_major << 20 | file->stx_dev_minor) != read.connection ||
      file->stx_ino != read.inode || !first || *first > read.offset) {
    return true;
  }
  std::uint64_t earlier = read.offset - *first;  // the bytes of the call's earlier READs
  for (const Buffer& buffer : buffers) {
    const std::uint64_t skipped = std::min(earlier, buffer.length);
    earlier -= skipped;
    const std::uint64_t end = buffer.end();
    for (std::uint64_t at = buffer.address + skipped; at < end && !bytes.empty();) {
      const auto length =
          std::min<std::uint64_t>({page_size - at % page_size, end - at, bytes.size()});
      if (lies_in(mappings, at) && !memory.store_in_page(at, bytes.first(length))) return false;
      bytes = bytes.subspan(length);
      at += length;
    }
  }
  return true;
}

}  // namespace plumeria::fuse
