#include "node/mount/mapped_writes.h"

#include <absl/strings/str_cat.h>

#include <algorithm>

#include "runtime/base/check.h"
#include "runtime/base/log/log.h"
#include "runtime/base/number.h"
#include "runtime/base/testing/rare.h"

namespace plumeria::mount {

template <class Reply>
struct MappedWrites::Change {
  fs::FileSystem* file_system = nullptr;
  fs::InodeNumber inode{};
  std::uint64_t number = 0;
  absl::AnyInvocable<Task<Result<Reply>>(fs::Access)> call;
  Event changed;
  std::optional<Result<Reply>> result = std::nullopt;
};

template <class Reply, class Call>
auto MappedWrites::begin(fs::FileSystem* file_system, fs::InodeNumber inode, fs::Access access,
                         Call call) -> std::shared_ptr<Change<Reply>> {
  auto change = std::make_shared<Change<Reply>>(file_system, inode, next_number_++, std::move(call),
                                                Event(executor_));
  under_way_.emplace(Key(inode, change->number), &change->changed);
  tasks_.spawn(carry_out(change, access));
  return change;
}

Task<Result<fs::WriteReply>> MappedWrites::write(fs::FileSystem* file_system, fs::InodeNumber inode,
                                                 std::uint64_t offset, SharedBytes data,
                                                 fs::Access access) {
  const auto write = begin<fs::WriteReply>(file_system, inode, access, [=](fs::Access now) {
    return file_system->write_mapped(inode, offset, data, now);
  });
  while (!write->result && !is_nonblocking_) co_await write->changed.next();
  if (write->result) co_return *std::move(write->result);
  rarely<"mount: a mapped page is answered before it is written">();
  late_.emplace(inode, write->number);
  fs::WriteReply reply;
  reply.offset = offset;
  reply.written = data.size();
  co_return reply;
}

Task<Result<fs::Covered<fs::Attributes>>> MappedWrites::truncate(fs::FileSystem* file_system,
                                                                 fs::InodeNumber inode,
                                                                 fs::Changes changes,
                                                                 fs::Caller caller,
                                                                 fs::Access access) {
  CHECK(changes.size.has_value());
  using Reply = fs::Covered<fs::Attributes>;
  const auto growth = std::make_shared<fs::Growth>(fs::Growth::undecided);
  const auto truncation = begin<Reply>(file_system, inode, access, [=](fs::Access now) {
    return file_system->truncate(inode, changes, caller, now, *growth);
  });
  while (!truncation->result) {
    const auto attributes =
        held_up_.contains(inode)
            ? file_system->anticipate_size(inode, *changes.size, caller.request, *growth)
            : std::nullopt;
    if (*growth == fs::Growth::refused) co_return fail(Errc::io);
    if (attributes) {
      rarely<"mount: a truncation is answered before it is done">();
      late_.emplace(inode, truncation->number);
      anticipated_[inode] = truncation->number;
      co_return Reply{*attributes, {}};
    }
    co_await truncation->changed.next();
  }
  co_return *std::move(truncation->result);
}

template <class Reply>
Task<void> MappedWrites::carry_out(std::shared_ptr<Change<Reply>> change, fs::Access access) {
  const fs::InodeNumber inode = change->inode;
  if (any_late()) co_await wait_for_late_before(change->number, inode);
  auto done = co_await change->call(access);
  if (late_.contains({inode, change->number})) {
    // The kernel will not send the change again, and the revoke that turned it away waits for it.
    if (!done && done.error().code == Errc::again) {
      done = co_await change->call(fs::Access::under_revoke);
    }
    if (!done) {
      log_error(absl::StrCat("a change of the mapped file with inode ", raw(inode),
                             " could not be made and is lost: ", done.error().message()));
    }
    late_.erase({inode, change->number});
    if (const auto last = anticipated_.find(inode);
        last != anticipated_.end() && last->second == change->number) {
      anticipated_.erase(last);
      change->file_system->end_anticipated_size(inode);
    }
    late_end_(inode, !done);
  }
  change->result = std::move(done);
  under_way_.erase({inode, change->number});
  change->changed.notify_all();
}

void MappedWrites::set_nonblocking(bool is_nonblocking) {
  is_nonblocking_ = is_nonblocking;
  held_up_.clear();
  for (const auto& [key, changed] : under_way_) changed->notify_all();
}

void MappedWrites::hurry_truncations(fs::InodeNumber inode) {
  if (!is_nonblocking_) return;
  held_up_.insert(inode);
  for (auto one = under_way_.lower_bound({inode, 0});
       one != under_way_.end() && one->first.first == inode; ++one) {
    one->second->notify_all();
  }
}

Task<void> MappedWrites::wait_for_late(std::optional<fs::InodeNumber> inode) {
  return wait_for_late_before(next_number_, inode);
}

auto MappedWrites::late_before(std::uint64_t number, std::optional<fs::InodeNumber> inode) const
    -> std::optional<Key> {
  if (!inode) {
    const auto is_earlier = [number](const Key& late) { return late.second < number; };
    const auto found = std::ranges::find_if(late_, is_earlier);
    return found == late_.end() ? std::nullopt : std::optional(*found);
  }
  const auto next = late_.lower_bound({*inode, number});
  if (next == late_.begin() || std::prev(next)->first != *inode) return std::nullopt;
  return *std::prev(next);
}

Task<void> MappedWrites::wait_for_late_before(std::uint64_t number,
                                              std::optional<fs::InodeNumber> inode) {
  while (const auto late = late_before(number, inode)) co_await under_way_.at(*late)->next();
}

Task<void> MappedWrites::drained() {
  while (!under_way_.empty()) co_await under_way_.begin()->second->next();
  CHECK(late_.empty());
  CHECK(anticipated_.empty());
}

}  // namespace plumeria::mount
