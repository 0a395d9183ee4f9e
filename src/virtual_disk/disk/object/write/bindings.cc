#include "virtual_disk/disk/object/write/bindings.h"

#include <utility>

namespace plumeria::disk::object {

Task<Status> Bindings::write(Address to, SharedBytes data, LeaseNumber lease,
                             Durability durability) {
  CO_TRY(Binding* const binding, co_await enter(lease));
  const Status done = co_await binding->segments->write(to, std::move(data), durability);
  leave(*binding);
  co_return done;
}

void Bindings::expect_object(Address at, LeaseNumber lease) {
  const auto found = bindings_.find(lease);
  if (found != bindings_.end() && found->second->is_usable)
    found->second->segments->expect_object(at);
}

Task<Status> Bindings::discard(Address from, std::uint64_t length, LeaseNumber lease) {
  CO_TRY(Binding* const binding, co_await enter(lease));
  const Status done = co_await binding->segments->discard(from, length);
  leave(*binding);
  co_return done;
}

Task<Status> Bindings::index(std::vector<ObjectId> objects, LeaseNumber lease) {
  CO_TRY(Binding* const binding, co_await enter(lease));
  const Status done = co_await binding->segments->index(std::move(objects));
  leave(*binding);
  co_return done;
}

Task<Result<Bindings::Binding*>> Bindings::enter(LeaseNumber lease) {
  while (true) {
    if (!bindings_.contains(lease)) CO_TRY_STATUS(co_await bind(lease));
    const std::shared_ptr<Binding> binding = bindings_.at(lease);
    if (binding->is_usable) {
      ++binding->users;
      co_return binding.get();
    }
    co_await changed_.next();
    // A refusal is not shared, because the lease may have been admitted since that attempt began.
    const Status& failure = binding->failure;
    if (!failure && failure.error().code != Errc::fenced) co_return fail(failure.error());
  }
}

void Bindings::leave(Binding& binding) {
  ++binding.answers;
  if ((--binding.users == 0 && !binding.is_usable) || binding.is_probed) changed_.notify_all();
}

Task<void> Bindings::probe() {
  const auto all = bindings_;
  for (const auto& entry : all) {
    Binding& binding = *entry.second;
    if (!binding.is_usable || binding.users == (binding.is_probed ? 1 : 0)) continue;
    const std::uint64_t before = binding.answers;
    if (!std::exchange(binding.is_probed, true)) {
      ++binding.users;
      background_.spawn(probe_instance(&binding));
    }
    while (binding.answers == before) co_await changed_.next();
  }
}

Task<void> Bindings::probe_instance(Binding* binding) {
  (void)co_await binding->writer->instance().probe();
  leave(*binding);
  binding->is_probed = false;
}

void Bindings::refresh_contexts() {
  for (const auto& [lease, binding] : bindings_) {
    if (!binding->writer) continue;  // It is being bound, and has no context yet.
    binding->writer->invalidate_context();
    if (!binding->is_usable) continue;
    ++binding->refreshes;
    background_.spawn(refresh_context(binding.get()));
  }
}

Task<void> Bindings::refresh_context(Binding* binding) {
  (void)co_await binding->writer->load_context();  // If it fails, the next change tries again.
  --binding->refreshes;
  changed_.notify_all();
}

Task<Status> Bindings::bind(LeaseNumber lease) {
  const auto binding = bindings_[lease] = std::make_shared<Binding>();
  Result<std::unique_ptr<BoundWriter>> writer = co_await BoundWriter::bind(world_, control_, lease);
  if (writer) {
    binding->writer = *std::move(writer);
    binding->segments =
        std::make_unique<SegmentWriter>(world_.executor, *binding->writer, discard_progress_);
    binding->is_usable = true;
  } else {
    binding->failure = fail(writer.error());
    bindings_.erase(lease);
  }
  changed_.notify_all();
  co_return binding->failure;
}

Task<Status> Bindings::unbind(LeaseNumber lease) {
  while (bindings_.contains(lease) && !bindings_.at(lease)->is_usable) co_await changed_.next();
  if (!bindings_.contains(lease)) co_return Status();
  Binding& binding = *bindings_.at(lease);
  binding.is_usable = false;
  while (binding.users > 0 || binding.refreshes > 0) co_await changed_.next();
  const Status done = co_await binding.writer->unbind();
  bindings_.erase(lease);
  changed_.notify_all();
  co_return done;
}

void Bindings::unbind_in_background(LeaseNumber lease) {
  background_.spawn(unbind_unawaited(lease));
}

Task<void> Bindings::unbind_unawaited(LeaseNumber lease) {
  (void)co_await unbind(lease);  // If the record stays, the fence removes it.
  changed_.notify_all();
}

Task<Status> Bindings::close() {
  Status first_error;
  while (!bindings_.empty()) {
    const Status done = co_await unbind(bindings_.begin()->first);
    if (first_error) first_error = done;
  }
  while (background_.running() > 0) co_await changed_.next();
  co_return first_error;
}

}  // namespace plumeria::disk::object
