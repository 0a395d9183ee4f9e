// The small records that DirectoryStore keeps beside its segments: registers, and which leases are
// admitted or fenced.
#include <absl/strings/str_cat.h>

#include <memory>
#include <utility>
#include <vector>

#include "runtime/base/check.h"
#include "virtual_disk/store/directory/directory_store_state.h"

namespace plumeria::stores {

Task<Result<disk::Register>> DirectoryStore::read_register(std::string_view name) {
  struct Read {
    static Task<Result<disk::Register>> one(disk::Register content) { co_return content; }
  };
  const auto found = state_->directory.registers.find(name);
  if (found == state_->directory.registers.end()) return Read::one(disk::Register());
  return Read::one(found->second.content);
}

Task<Result<std::uint64_t>> DirectoryStore::write_register(std::string_view name,
                                                           std::uint64_t expected, Bytes value,
                                                           LeaseNumber lease) {
  return update_register(std::string(name), expected, std::move(value), lease);
}

Task<Result<std::uint64_t>> DirectoryStore::update_register(std::string name,
                                                            std::uint64_t expected, Bytes value,
                                                            LeaseNumber lease) {
  if (value.size() > disk::register_size_max)
    co_return fail(Errc::no_space, "the value is too long for a register");
  State& state = *state_;
  CO_TRY_STATUS(state.may_change(lease));
  const State::UnderWay under_way(state, lease);
  const Mutex::Guard guard = co_await state.registers_mutex.lock();
  CO_TRY_STATUS(state.check_path());
  auto found = state.directory.registers.find(name);
  const std::uint64_t version =
      found == state.directory.registers.end() ? 0 : found->second.content.version;
  if (version != expected) {
    co_return fail(Errc::mismatch,
                   absl::StrCat("register ", name, " has version ", version, ", not ", expected));
  }
  const auto shared = std::make_shared<const Bytes>(std::move(value));
  if (version > 0) {
    SlotFile* file = &found->second.file;
    Task<Status> writing = state.run_and_count([file, shared] { return file->write(*shared); });
    CO_TRY_STATUS(co_await writing);
    found->second.content = disk::Register{version + 1, *shared};
    co_return version + 1;
  }
  Task<Result<SlotFile>> making = state.run_and_count(
      [directory = state.path + "/registers", file_name = register_file_name(name), shared] {
        return SlotFile::create(directory, file_name, *shared, 1);
      });
  CO_TRY(SlotFile made, co_await making);
  StoredRegister created{std::move(made), disk::Register{1, *shared}};
  state.directory.registers.emplace(std::move(name), std::move(created));
  co_return std::uint64_t{1};
}

Task<Status> DirectoryStore::State::persist_fences() {
  const std::uint64_t wanted = ++fences_begun;
  const Mutex::Guard guard = co_await leases_mutex.lock();
  if (fences_durable >= wanted) co_return Status();
  const std::uint64_t covered = fences_begun;
  const auto encoded = std::make_shared<const Bytes>(directory.admission.encode());
  Task<Status> writing =
      pool.run([file = &directory.leases(), encoded] { return file->write(*encoded); });
  CO_TRY_STATUS(co_await writing);
  fences_durable = covered;
  co_return Status();
}

Task<Status> DirectoryStore::State::set_format(std::uint32_t format) {
  const Mutex::Guard guard = co_await identity_mutex.lock();
  Task<Status> marking =
      pool.run([files = &directory, format] { return files->set_format(format); });
  co_return co_await marking;
}

Task<Status> DirectoryStore::State::rewrite_damaged_control_files(LeaseNumber lease) {
  // Take the mutex of the leases before this call counts as a change under way. reopen() holds that
  // mutex while it waits for such changes, so the other order could deadlock.
  const Mutex::Guard of_leases = co_await leases_mutex.lock();
  CO_TRY_STATUS(may_change(lease));
  const UnderWay guard(*this, lease);
  const Mutex::Guard of_registers = co_await registers_mutex.lock();
  const Mutex::Guard of_identity = co_await identity_mutex.lock();
  CO_TRY_STATUS(check_path());
  const auto leases = std::make_shared<const Bytes>(directory.admission.encode());
  Task<Status> rewriting = pool.run([files = &directory, leases]() -> Status {
    TRY_STATUS(files->rewrite_if_damaged());
    for (auto& [name, stored] : files->registers) {
      TRY_STATUS(stored.file.rewrite_if_damaged(stored.content.value));
    }
    return files->leases().rewrite_if_damaged(*leases);
  });
  co_return co_await rewriting;
}

Task<Status> DirectoryStore::admit(LeaseNumber lease) {
  State& state = *state_;
  if (state.options.read_only) co_return fail(Errc::read_only, state.path);
  if (state.is_served && !std::exchange(state.has_resumed_deletions, true)) {
    state.background.spawn(state.finish_deletions_in_background());
  }
  disk::Admission& admission = state.directory.admission;
  if (!admission.is_admitted(lease)) state.to_admit.push_back(lease);
  const Mutex::Guard guard = co_await state.leases_mutex.lock();
  if (admission.is_admitted(lease)) co_return Status();
  disk::Admission next = admission;
  CO_TRY_STATUS(next.admit(lease));
  const std::vector<LeaseNumber> others = std::exchange(state.to_admit, {});
  // If admitting one of them fails, its own call reports the error.
  for (const LeaseNumber other : others) (void)next.admit(other);
  const auto encoded = std::make_shared<const Bytes>(next.encode());
  Task<Status> writing =
      state.pool.run([file = &state.directory.leases(), encoded] { return file->write(*encoded); });
  CO_TRY_STATUS(co_await writing);
  for (const LeaseNumber other : others) (void)admission.admit(other);
  co_return admission.admit(lease);  // It may have been fenced meanwhile.
}

Task<Status> DirectoryStore::fence(LeaseNumber lease) {
  State& state = *state_;
  if (state.options.read_only) co_return fail(Errc::read_only, state.path);
  (void)state.directory.admission.fence(lease);  // New changes are refused from here on.
  CO_TRY_STATUS(co_await state.persist_fences());
  // Wait for the changes that were already in progress.
  while (state.under_way.contains(lease)) co_await state.change_ended.next();
  co_return Status();
}

}  // namespace plumeria::stores
