#include "node/fuse/cache/kernel_permissions.h"

#include <linux/fuse.h>
#include <sys/stat.h>

#include "node/fuse/timeouts.h"

namespace plumeria::fuse {

// The link count is left alone while the kernel is about to decrement it for a removal. It would
// otherwise decrement the corrected count.
bool KernelPermissions::need_correction(const fs::Attributes& file) {
  if (kernel_.connection.has_ended()) return false;
  return kernel_.inodes.may_have_other_permissions(file) ||
         (kernel_.inodes.depends_on_reply(file.inode) &&
          may_be_overwritten(file.inode, cache_timeout_max)) ||
         (kernel_.inodes.may_have_fewer_links(file) &&
          !kernel_.is_in_flight(Effect::drops_link, file.inode));
}

bool KernelPermissions::may_be_overwritten(fs::InodeNumber inode, Duration unseen_timeout) {
  return kernel_.in_flight.any(kernel_.now(), Effect::sets_attributes, inode, Range(),
                               unseen_timeout);
}

Task<KernelPermissions::Outcome> KernelPermissions::try_to_correct(fs::Attributes file) {
  const fs::InodeNumber inode = file.inode;
  Reloader& reloader = sizes_.reloader();
  if (may_be_overwritten(inode, cache_timeout_max)) co_await reloader.pass_barrier(inode);
  if (may_be_overwritten(inode, reply_timeout)) co_return Outcome::awaits_caller;

  const Reloader::Outcome reloaded = co_await sizes_.reload(inode, reloader.best_way_to(inode));
  if (!reloaded.is_reached) co_return Outcome::unreachable;
  if (!reloaded.confirmed) co_return Outcome::ignored;
  kernel_.inodes.confirm(*reloaded.confirmed);
  if (!kernel_.inodes.checked_against(inode)) co_await reloader.pass_barrier(inode);
  co_return need_correction(file) ? Outcome::ignored : Outcome::corrected;
}

Task<bool> KernelPermissions::correct_directory(fs::InodeNumber directory) {
  for (const TimePoint began = kernel_.now(); kernel_.now() - began < cache_timeout_max;) {
    auto found = co_await kernel_.operations.getattr(directory);
    if (!found || !S_ISDIR(found->value.mode) || !need_correction(found->value)) co_return true;
    const Outcome outcome = co_await try_to_correct(found->value);
    if (outcome == Outcome::corrected) co_return true;
    if (outcome == Outcome::unreachable) break;
    found->pins.clear();
    co_await kernel_.connection.pause(began);
  }
  co_return false;
}

// Linux ignores the attributes in a reply if the inode was invalidated or written since the
// request. The reply is recorded with Effect::creates, because a revoke waits for replies with that
// effect.
bool KernelPermissions::rely_on_reply(const Request& request, const fs::Attributes& file,
                                      std::uint32_t invalidations) {
  const fs::InodeNumber inode = file.inode;
  if (kernel_.invalidations_of(inode) != invalidations || kernel_.handles.has_writer(inode)) {
    // The caller tries once more after ESTALE, and no revoke should overtake that try as well.
    kernel_.operations.postpone_revoke(inode, stuck_timeout);
    return false;
  }
  kernel_.in_flight.sent(kernel_.now(), request.thread, Effect::creates, inode);
  kernel_.tasks.spawn(confirm_when_taken(file, invalidations));
  return true;
}

Task<void> KernelPermissions::confirm_when_taken(fs::Attributes file, std::uint32_t invalidations) {
  co_await kernel_.connection.pause(kernel_.now());  // The reply is sent meanwhile.
  const bool is_taken = co_await kernel_.wait_until_taken(Effect::creates, file.inode);
  if (is_taken && kernel_.invalidations_of(file.inode) == invalidations) {
    kernel_.inodes.confirm(file);
  }
}

void KernelPermissions::locked_by(Request& request, fs::InodeNumber inode) {
  request.caller.checked = kernel_.inodes.checked_against(inode);
  kernel_.passed_barrier(inode);
  sizes_.is_settled(inode);
}

// A CREATE that has found an existing file is no barrier, because its caller does not lock that
// file. So KnownInodes is not told of it here.
void KernelPermissions::will_take(const Request& request, const fs::Attributes& file) {
  if (request.opcode != FUSE_CREATE) kernel_.inodes.will_take(file);
  if (kernel_.is_alone()) return;
  kernel_.in_flight.sent(kernel_.now(), request.thread, Effect::sets_attributes, file.inode);
}

}  // namespace plumeria::fuse
