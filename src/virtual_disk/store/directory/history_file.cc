#include "virtual_disk/store/directory/history_file.h"

#include <absl/strings/str_cat.h>
#include <errno.h>
#include <fcntl.h>
#include <sys/stat.h>
#include <unistd.h>

#include <algorithm>
#include <set>

#include "runtime/base/checksum.h"
#include "runtime/base/log/log.h"
#include "runtime/os/loop/real_world.h"
#include "runtime/os/process/this_process.h"

namespace plumeria::stores {
namespace {

// A record never crosses a sector, so a power cut does not tear it.
constexpr std::size_t history_record_size = 64;
constexpr std::size_t history_file_size = HistoryFile::incarnations_max * history_record_size;
constexpr auto history_sync_interval = std::chrono::seconds(1);

// A hash of the kernel's boot id; 0 if that cannot be read. Stored records have hashed the newline.
std::uint64_t boot_of_host() {
  const std::string id = os::boot_id();
  return id.empty() ? 0 : checksum(as_bytes(id + '\n'));
}

std::uint64_t nanoseconds_of(const statx_timestamp& time) {
  return static_cast<std::uint64_t>(time.tv_sec) * 1'000'000'000 + time.tv_nsec;
}

}  // namespace

Result<std::unique_ptr<HistoryFile>> HistoryFile::read(const std::string& store) {
  std::unique_ptr<HistoryFile> history(new HistoryFile(store));
  auto file = os::open_file(history->path_, O_RDWR);
  if (!file && file.error().code == Errc::no_entry) return history;
  TRY(history->file_, std::move(file));
  Bytes bytes(history_file_size);
  TRY_STATUS(os::read_at(history->file_.get(), history->path_, 0, bytes));
  bool was_modified_by_others = false;
  TRY(const Origin now, history->origin(&was_modified_by_others));
  for (std::size_t at = 0; at < bytes.size(); at += history_record_size) {
    const ByteView encoded = ByteView(bytes).subspan(at, history_record_size);
    Reader reader(encoded);
    Record record;
    record.offset = at;
    for (std::uint64_t* field : {&record.incarnation, &record.id, &record.count,
                                 &record.origin.boot, &record.origin.inode, &record.origin.birth}) {
      *field = reader.get<std::uint64_t>();
    }
    record.state = reader.get<State>();
    if (reader.get<std::uint64_t>() != checksum(encoded.first(history_record_size - 8))) continue;
    if (record.state == State::open) {
      // A copy was read through the page cache, which has had every update unless the host has
      // been restarted since. The file itself may have lost updates to a failure of its disk.
      const bool is_copy = was_modified_by_others || record.origin.inode != now.inode ||
                           record.origin.birth != now.birth;
      const bool is_same_boot = now.boot != 0 && record.origin.boot == now.boot;
      record.state = is_copy && is_same_boot ? State::exact : State::lower_bound;
      history->undecided_.push_back(record.incarnation);
    }
    history->earlier_[record.incarnation] = record;
  }
  return history;
}

// Detects a restore in place: a write sets mtime and ctime alike, but a program that restores a
// file sets mtime back.
Result<HistoryFile::Origin> HistoryFile::origin(bool* was_modified_by_others) const {
  struct statx status{};
  if (::statx(file_.get(), "", AT_EMPTY_PATH, STATX_BASIC_STATS | STATX_BTIME, &status) != 0) {
    return fail(os::host_error(errno, "stat", path_));
  }
  if (was_modified_by_others != nullptr) {
    *was_modified_by_others = nanoseconds_of(status.stx_mtime) != nanoseconds_of(status.stx_ctime);
  }
  const bool has_birth = (status.stx_mask & STATX_BTIME) != 0;
  return Origin{boot_of_host(), status.stx_ino, has_birth ? nanoseconds_of(status.stx_btime) : 0};
}

Status HistoryFile::begin(std::uint64_t incarnation) {
  Status begun = record_new(incarnation);
  if (begun || begun.error().code != Errc::no_space) return begun;
  // A full store must open, so that files can be deleted.
  log_warning(absl::StrCat(begun.error().message(), "; until the store is opened again, its ",
                           "clients may not notice if it is replaced by an older copy"));
  current_ = Record();
  file_.reset();
  return {};
}

// The first empty record, or else that of the oldest incarnation.
std::uint64_t HistoryFile::offset_for_new_record() const {
  std::set<std::uint64_t> used;
  for (const auto& [incarnation, record] : earlier_) used.insert(record.offset);
  for (std::uint64_t offset = 0; offset < history_file_size; offset += history_record_size) {
    if (!used.contains(offset)) return offset;
  }
  return earlier_.begin()->second.offset;
}

Status HistoryFile::record_new(std::uint64_t incarnation) {
  if (!file_) {
    TRY_STATUS(os::replace_file(store_, "history", Bytes(history_file_size)));
    TRY(file_, os::open_file(path_, O_RDWR));
  }
  for (const std::uint64_t number : undecided_) TRY_STATUS(write(earlier_.at(number)));
  current_.incarnation = incarnation;
  current_.offset = offset_for_new_record();
  current_.id = os::RealRandom().next() | 1;
  TRY(current_.origin, origin(nullptr));
  TRY_STATUS(write(current_));
  TRY_STATUS(os::sync_data(file_.get(), path_));
  sync_due_ = std::chrono::steady_clock::now() + history_sync_interval;
  return {};
}

Status HistoryFile::write(const Record& record) const {
  Writer writer(history_record_size);
  for (const std::uint64_t field : {record.incarnation, record.id, record.count, record.origin.boot,
                                    record.origin.inode, record.origin.birth}) {
    writer.put(field);
  }
  writer.put(record.state);
  writer.put(checksum(writer.view()));
  return os::write_at(file_.get(), path_, record.offset, writer.view());
}

void HistoryFile::advance() {
  const std::lock_guard guard(mutex_);
  Record next = current_;
  next.count = count_ + 1;
  if (!file_ || !write(next)) return;
  const auto now = std::chrono::steady_clock::now();
  if (now >= sync_due_) {
    sync_due_ = now + history_sync_interval;
    if (os::sync_data(file_.get(), path_)) synced_ = next.count;
  }
  count_ = next.count;
}

void HistoryFile::close() {
  const std::lock_guard guard(mutex_);
  if (file_ && current_.id != 0 && !is_known_to_clients_) {
    // A record that stays only takes a place.
    (void)os::write_at(file_.get(), path_, current_.offset, Bytes(history_record_size));
  }
  file_.reset();
}

lock::StorePosition HistoryFile::position() const {
  is_known_to_clients_.store(true, std::memory_order_relaxed);
  const std::uint64_t count = count_;
  return {current_.incarnation, current_.id, count, std::min<std::uint64_t>(synced_, count)};
}

bool HistoryFile::contains(const lock::StorePosition& position) const {
  if (position.id == 0 || position.id == current_.id) return true;
  const auto found = earlier_.find(position.incarnation);
  if (found == earlier_.end()) return false;
  const Record& record = found->second;
  return lock::Incarnation{record.id, record.count, record.state == State::exact}.contains(
      position);
}

}  // namespace plumeria::stores
