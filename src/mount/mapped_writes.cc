#include "mount/mapped_writes.h"

#include <absl/strings/str_cat.h>

#include <algorithm>

#include "base/log.h"
#include "base/number.h"
#include "base/rare.h"

namespace plumeria::mount {

struct MappedWrites::Write {
  fs::FileSystem* file_system = nullptr;
  fs::InodeNumber inode{};
  std::uint64_t offset = 0;
  SharedBytes data;
  std::uint64_t number = 0;
  std::optional<Result<fs::WriteReply>> result = std::nullopt;
};

Task<Result<fs::WriteReply>> MappedWrites::write(fs::FileSystem* file_system, fs::InodeNumber inode,
                                                 std::uint64_t offset, SharedBytes data,
                                                 fs::Access access) {
  const auto write =
      std::make_shared<Write>(Write{file_system, inode, offset, std::move(data), next_number_++});
  tasks_.spawn(carry_out(write, access));
  while (!write->result && !is_hurried_) co_await changed_.next();
  if (write->result) co_return *std::move(write->result);
  rarely<"mount: a mapped page is answered before it is written">();
  late_.emplace(inode, write->number);
  fs::WriteReply reply;
  reply.offset = offset;
  reply.written = write->data.size();
  co_return reply;
}

Task<void> MappedWrites::carry_out(std::shared_ptr<Write> write, fs::Access access) {
  const fs::InodeNumber inode = write->inode;
  if (any_late()) co_await wait_for_late_before(write->number, inode);
  auto done = co_await write->file_system->write_mapped(inode, write->offset, write->data, access);
  if (late_.contains({inode, write->number})) {
    // The kernel will not send it again, and the revoke that has sent it back waits for it.
    if (!done && done.error().code == Errc::again) {
      done = co_await write->file_system->write_mapped(inode, write->offset, write->data,
                                                       fs::Access::under_revoke);
    }
    if (!done) {
      log_error(absl::StrCat("pages of a mapping of inode ", raw(inode),
                             " could not be written and are lost: ", done.error().message()));
    }
    late_end_(inode, !done);
    late_.erase({inode, write->number});
  }
  write->result = std::move(done);
  changed_.notify_all();
}

void MappedWrites::set_hurried(bool is_hurried) {
  is_hurried_ = is_hurried;
  changed_.notify_all();
}

Task<void> MappedWrites::wait_for_late(std::optional<fs::InodeNumber> inode) {
  return wait_for_late_before(next_number_, inode);
}

Task<void> MappedWrites::wait_for_late_before(std::uint64_t number,
                                              std::optional<fs::InodeNumber> inode) {
  const auto is_earlier = [number](const auto& late) { return late.second < number; };
  const auto is_any_left = [&] {
    if (!inode) return std::ranges::any_of(late_, is_earlier);
    const auto first = late_.lower_bound({*inode, 0});
    return first != late_.end() && first->first == *inode && is_earlier(*first);
  };
  while (is_any_left()) co_await changed_.next();
}

Task<void> MappedWrites::drained() {
  while (tasks_.running() > 0) co_await changed_.next();
}

}  // namespace plumeria::mount
