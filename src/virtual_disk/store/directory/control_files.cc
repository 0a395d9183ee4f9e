#include "virtual_disk/store/directory/control_files.h"

#include <absl/strings/ascii.h>
#include <absl/strings/numbers.h>
#include <absl/strings/str_cat.h>
#include <absl/strings/str_split.h>
#include <errno.h>
#include <fcntl.h>
#include <sys/file.h>
#include <sys/stat.h>
#include <time.h>
#include <unistd.h>

#include <algorithm>
#include <filesystem>
#include <vector>

#include "runtime/base/checksum.h"
#include "runtime/base/log/log.h"
#include "runtime/base/number.h"
#include "runtime/os/loop/real_world.h"
#include "virtual_disk/disk/scrub_register.h"
#include "virtual_disk/store/directory/overflow_files.h"

namespace plumeria::stores {

namespace {

constexpr char first_line[] = "plumeria store";
constexpr std::uint64_t data_segment_bit = 1ull << 63;

std::string hex(std::uint64_t number) { return absl::StrCat(absl::Hex(number, absl::kZeroPad16)); }

std::string identity_text(std::uint64_t identity, std::uint32_t format) {
  std::string text =
      absl::StrCat(first_line, "\nformat ", format, "\nidentity ", hex(identity), "\n");
  absl::StrAppend(&text, "checksum ", hex(checksum(as_bytes(text))), "\n");
  return text;
}

Bytes encode_state(std::uint64_t incarnation, bool clean) {
  Writer writer;
  writer.put(incarnation);
  writer.put(static_cast<std::uint8_t>(clean));
  return writer.take();
}

// "process 123 (plumeria serve /srv/store) on alpha since 2026-11-21 01:02:03 UTC"
std::string describe_this_process() {
  std::string command = "?";
  if (const Result<os::FileDescriptor> file = os::open_file("/proc/self/cmdline", O_RDONLY)) {
    char text[256];
    const ssize_t length = ::read(file->get(), text, sizeof text);
    if (length > 0) command.assign(text, static_cast<std::size_t>(length));
  }
  while (!command.empty() && command.back() == '\0') command.pop_back();
  for (char& c : command) {
    if (absl::ascii_iscntrl(static_cast<unsigned char>(c))) c = ' ';
  }
  char host[256] = "?";
  (void)gethostname(host, sizeof host - 1);
  char when[64];
  const time_t now = ::time(nullptr);
  tm utc{};
  gmtime_r(&now, &utc);
  strftime(when, sizeof when, "%Y-%m-%d %H:%M:%S UTC", &utc);
  return absl::StrCat("process ", getpid(), " (", command, ") on ", host, " since ", when);
}

}  // namespace

std::string segment_directory(const std::string& store, int dir) {
  if (dir == regions_directory) return store + "/segments/regions";
  return absl::StrCat(store, "/segments/", absl::Hex(dir, absl::kZeroPad2));
}

int directory_of(disk::Segment segment) {
  if ((raw(segment) & data_segment_bit) == 0 && !is_stand_in(segment)) return regions_directory;
  return static_cast<int>(raw(segment) & 0xff);
}

std::string segment_path(const std::string& store, disk::Segment segment) {
  return absl::StrCat(segment_directory(store, directory_of(segment)), "/", hex(raw(segment)));
}

std::string register_file_name(std::string_view name) {
  std::string file_name;
  for (const char c : name) {
    if (absl::ascii_isalnum(static_cast<unsigned char>(c)) || c == '-' || c == '_') {
      file_name.push_back(c);
    } else {
      absl::StrAppend(&file_name, "%", absl::Hex(static_cast<unsigned char>(c), absl::kZeroPad2));
    }
  }
  return file_name;
}

std::string register_name(std::string_view file_name) {
  std::string name;
  for (std::size_t i = 0; i < file_name.size(); ++i) {
    int value = 0;
    if (file_name[i] == '%' &&
        absl::SimpleHexAtoi(std::string(file_name.substr(i + 1, 2)), &value)) {
      name.push_back(static_cast<char>(value));
      i += 2;
    } else {
      name.push_back(file_name[i]);
    }
  }
  return name;
}

namespace {

Status make_files(const std::string& path) {
  for (int dir = 0; dir < segment_directories; ++dir) {
    TRY_STATUS(os::make_directory(segment_directory(path, dir)));
  }
  TRY_STATUS(os::sync_directory(path + "/segments"));
  TRY_STATUS(os::make_directory(path + "/registers"));
  TRY_STATUS(os::replace_file(path, "lock", {}));
  TRY_STATUS(SlotFile::create(path, "leases", disk::Admission().encode(), 1));
  TRY_STATUS(SlotFile::create(path, "state", encode_state(0, true), 1));
  // The identity file comes last, because a directory without it is not a store.
  const std::string identity = identity_text(os::RealRandom().next(), store_format_plain);
  TRY_STATUS(os::replace_file(path, "store", as_bytes(identity)));
  return os::sync_directory(path + "/..");
}

Error directory_is_missing(const std::string& path) {
  return {Errc::corrupt, absl::StrCat(path, " (missing; if a copy has left out empty directories, ",
                                      "`plumeria fsck --repair` makes them)")};
}

// Recreates missing directories. A copy that left out the store's empty directories has left out
// those of the snapshots too. These are created first, so that they are not taken for damage if
// this function is interrupted.
Status make_anew(const std::string& store, std::vector<std::string> directories,
                 const Salvage& tell) {
  for (const std::string& id :
       os::names_in(store + "/snapshots").value_or(std::vector<std::string>())) {
    const std::string snapshot = absl::StrCat(store, "/snapshots/", id);
    if (os::names_in(snapshot) && !os::length_of(snapshot + "/segments")) {
      directories.insert(directories.begin(), snapshot + "/segments");
    }
  }
  tell(Salvaged::lost,
       absl::StrCat("whatever lay in ", directories.back(), " and ", directories.size() - 1,
                    " more missing directories; unless they were empty, large files lack data"));
  for (const std::string& dir : directories) {
    TRY_STATUS(os::make_directory(dir));
    TRY_STATUS(os::sync_directory(dir + "/.."));
  }
  return {};
}

// Closes a store that other users can enter, as they may in a copy or in one made by an earlier
// version. The modes of the files in a mount would protect nothing.
Status close_to_others(const std::string& path) {
  struct stat status{};
  for (const std::string& dir : {path + "/segments", path}) {
    if (::stat(dir.c_str(), &status) != 0 || (status.st_mode & S_IXOTH) == 0) return {};
  }
  if (::chmod(path.c_str(), status.st_mode & ALLPERMS & ~S_IRWXO) != 0) {
    return fail_because(
        Errc::access,
        absl::StrCat("other users may be able to read all files; run `chmod 700 ", path, "`"));
  }
  log_warning(absl::StrCat("other users could enter ", path, ", which is now closed to them"));
  return {};
}

}  // namespace

Status ControlFiles::make(const std::string& path) {
  const bool made = ::mkdir(path.c_str(), 0700) == 0;
  if (!made && errno != EEXIST) return fail(os::host_error(errno, "make directory", path));
  TRY(const std::vector<std::string> names, os::names_in(path));
  if (std::ranges::contains(names, "store")) {
    return fail(Errc::exist, absl::StrCat(path, ": a Plumeria store"));
  }
  for (const std::string& name : names) {
    if (name != "lost+found") return fail(Errc::not_empty, absl::StrCat(path, " (has ", name, ")"));
  }
  // Several processes may have found the directory empty at once, but only one can create
  // `segments`. The others fail here, and must not clean up, because the files belong to the
  // winner.
  Status status = os::make_directory(path + "/segments");
  if (status) {
    status = make_files(path);
    if (!status) unmake(path);
  }
  if (!status && made) (void)::rmdir(path.c_str());
  return status;
}

void ControlFiles::unmake(const std::string& path) {
  std::error_code ignored;
  for (const char* name :
       {"store", "store.new", "state", "state.new", "leases", "leases.new", "lock", "lock.new",
        "history", "history.new", "registers", "segments", "snapshots"}) {
    std::filesystem::remove_all(absl::StrCat(path, "/", name), ignored);
  }
}

Result<ControlFiles> ControlFiles::open(std::string path, bool read_only, const Salvage& salvage) {
  ControlFiles store;
  store.path_ = std::move(path);
  TRY_STATUS(store.read_identity());
  TRY_STATUS(store.lock(read_only));
  if (salvage && !read_only) TRY_STATUS(store.replace_damaged_state(salvage));
  for (const char* name : {"state", "leases", "registers"}) {
    const std::string file = absl::StrCat(store.path_, "/", name);
    if (::access(file.c_str(), F_OK) != 0 && errno == ENOENT) {
      return fail(Errc::corrupt, absl::StrCat(file, " (missing)"));
    }
  }
  TRY(const std::vector<std::string> missing, store.missing_directories());
  if (!missing.empty() && !salvage) return fail(directory_is_missing(missing.front()));
  if (!read_only) TRY_STATUS(close_to_others(store.path_));
  TRY_STATUS(store.read_state(read_only));
  TRY_STATUS(store.read_leases(read_only));
  TRY_STATUS(store.read_registers(read_only));
  if (!missing.empty()) TRY_STATUS(make_anew(store.path_, missing, salvage));
  return store;
}

Result<ControlFiles> ControlFiles::open_for_snapshots(std::string path) {
  ControlFiles store;
  store.path_ = std::move(path);
  TRY_STATUS(store.read_identity());
  TRY_STATUS(store.lock(/*read_only=*/true));
  // Snapshots share the segments that have not changed since. fsck and send find out whether a
  // missing directory had any, as they do for a missing file.
  TRY(const std::vector<std::string> missing, store.missing_directories());
  if (!missing.empty())
    log_warning(missing.front() +
                " is missing; `plumeria fsck --snapshot` names the files that lack data");
  if (!store.read_state(/*read_only=*/true)) store.was_clean_ = false;
  return store;
}

// Returns the missing directories of data segments, which may have been empty. That of the regions
// must be there.
Result<std::vector<std::string>> ControlFiles::missing_directories() const {
  std::vector<std::string> missing;
  for (int dir = 0; dir < segment_directories; ++dir) {
    const std::string path = segment_directory(path_, dir);
    struct stat status{};
    const bool is_there = ::stat(path.c_str(), &status) == 0;
    if (!is_there && errno != ENOENT && errno != ENOTDIR)
      return fail(os::host_error(errno, "stat", path));
    if (!is_there && dir != regions_directory) {
      missing.push_back(path);
    } else if (!is_there || !S_ISDIR(status.st_mode)) {
      return fail(Errc::corrupt, absl::StrCat(path, " (no directory)"));
    }
  }
  return missing;
}

Status ControlFiles::read_identity() {
  const std::string path = path_ + "/store";
  const Result<Bytes> content = os::read_file(path, 4096);
  if (!content) {
    if (content.error().code != Errc::no_entry) return fail(content.error());
    return fail(Errc::not_a_store, absl::StrCat(path_, " (has no file `store`)"));
  }
  const std::string text(as_text(*content));
  const std::vector<std::string> lines = absl::StrSplit(text, '\n');
  if (lines[0] != first_line) {
    return fail(Errc::not_a_store, absl::StrCat(path, " (not made by plumeria mkfs)"));
  }
  std::uint32_t format = 0;
  if (lines.size() < 2 || !lines[1].starts_with("format ") ||
      !absl::SimpleAtoi(lines[1].substr(7), &format)) {
    return fail(Errc::corrupt, path);
  }
  if (format > store_format) {
    return fail_because(Errc::version,
                        absl::StrCat(path_, " has format ", format, ", this program knows up to ",
                                     store_format, "; use a newer Plumeria"));
  }
  if (lines.size() < 3 || !lines[2].starts_with("identity ") ||
      !absl::SimpleHexAtoi(lines[2].substr(9), &identity_) ||
      text != identity_text(identity_, format)) {
    return fail(Errc::corrupt, path);
  }
  format_ = format;
  return {};
}

Status ControlFiles::set_format(std::uint32_t format) {
  if (format <= format_) return {};
  TRY_STATUS(os::replace_file(path_, "store", as_bytes(identity_text(identity_, format))));
  format_ = format;
  return {};
}

Status ControlFiles::rewrite_if_damaged() {
  const std::string path = path_ + "/store", text = identity_text(identity_, format_);
  os::drop_cached(path);
  const Result<Bytes> found = os::read_file(path, 4096);
  if (!found || as_text(*found) != text) {
    log_warning(path + " is damaged, and is written again; check the host's disk");
    TRY_STATUS(os::replace_file(path_, "store", as_bytes(text)));
  }
  return state_->rewrite_if_damaged(encode_state(incarnation_, false));
}

Status ControlFiles::lock(bool read_only) {
  const std::string path = path_ + "/lock";
  TRY(lock_, os::open_file(path, read_only ? O_RDONLY : O_RDWR | O_CREAT));
  if (::flock(lock_.get(), (read_only ? LOCK_SH : LOCK_EX) | LOCK_NB) != 0) {
    if (errno != EWOULDBLOCK) return fail(os::host_error(errno, "lock", path));
    const Result<Bytes> holder = os::read_file(path, 4096);
    std::string who = "another process";
    if (holder && !holder->empty()) {
      who = std::string(as_text(*holder).substr(0, holder->size() - 1));  // without newline
    }
    return fail(Errc::in_use, absl::StrCat(path_, " is held by ", who));
  }
  if (read_only) return {};
  const std::string holder = describe_this_process() + "\n";
  if (::ftruncate(lock_.get(), 0) != 0) return fail(os::host_error(errno, "write", path));
  // On a full disk the holder's name cannot be written, but the lock still works.
  (void)os::write_at(lock_.get(), path, 0, as_bytes(holder));
  return {};
}

constexpr const char* ending_mark = ", which is ending\n";

bool is_holder_ending(const std::string& path) {
  const Result<Bytes> holder = os::read_file(path + "/lock", 4096);
  return holder && as_text(*holder).ends_with(ending_mark);
}

void ControlFiles::say_ending() {
  const std::string holder = describe_this_process() + ending_mark;
  (void)os::write_at(lock_.get(), path_ + "/lock", 0, as_bytes(holder));
}

Status ControlFiles::read_state(bool read_only) {
  TRY(SlotFile state, SlotFile::open(path_, "state", read_only));
  const Bytes value = state.take_value();
  Reader reader(value);
  incarnation_ = reader.get<std::uint64_t>();
  // A torn slot means that its writer was interrupted.
  was_clean_ = reader.get<std::uint8_t>() == 1 && !state.one_slot_damaged();
  if (!reader.finished()) return fail(Errc::corrupt, state.path());
  if (state.one_slot_damaged()) half_damaged_ = state.path();
  state_ = std::move(state);
  return {};
}

// Creates the file `state` anew if it is damaged or missing. Its incarnation must be higher than
// all earlier ones, which are unknown. The time in seconds serves for that, assuming that the store
// was opened less than once a second on average. The new state says that the store was not shut
// down cleanly, which only causes the logs to be replayed.
Status ControlFiles::replace_damaged_state(const Salvage& tell) {
  const Status read = read_state(/*read_only=*/true);
  const Errc code = read ? Errc::exist : read.error().code;
  if (code != Errc::corrupt && code != Errc::no_entry && code != Errc::io) return {};
  tell(Salvaged::repaired, absl::StrCat(path_, "/state was damaged or missing, and is made anew"));
  const auto now = static_cast<std::uint64_t>(::time(nullptr));
  TRY_STATUS(SlotFile::create(path_, "state", encode_state(now, /*clean=*/false), 1));
  return {};
}

Status ControlFiles::begin_incarnation() {
  // A damaged slot may have held the latest incarnation, so skip that number.
  incarnation_ += state_->one_slot_damaged() ? 2 : 1;
  return state_->write(encode_state(incarnation_, false));
}

Status ControlFiles::mark_clean() {
  TRY_STATUS(state_->write(encode_state(incarnation_, true)));
  lock_.reset();
  return {};
}

void ControlFiles::close_files() {
  state_->close();
  leases_->close();
  for (auto& [name, stored] : registers) stored.file.close();
}

Status ControlFiles::still_there() const {
  struct stat named{}, held{};
  if (::stat((path_ + "/lock").c_str(), &named) == 0 && ::fstat(lock_.get(), &held) == 0 &&
      named.st_dev == held.st_dev && named.st_ino == held.st_ino) {
    return {};
  }
  return fail_because(Errc::io,
                      absl::StrCat(path_, " is not there any more (removed, moved or unmounted)"));
}

// Uses the descriptor of the lock file. A newly opened one would not report an error that another
// process has already seen.
Status ControlFiles::sync_host_file_system() const {
  if (::syncfs(lock_.get()) != 0) return fail(os::host_error(errno, "sync", path_));
  return {};
}

Status ControlFiles::check_slots(SlotFile& file, ByteView value, bool read_only) const {
  if (!file.one_slot_damaged()) return {};
  // After a clean shutdown no write was torn, so the damaged slot may have been the newer one.
  if (was_clean_) return fail(Errc::corrupt, file.path());
  if (read_only) return {};
  return file.write(value);
}

Status ControlFiles::read_leases(bool read_only) {
  TRY(SlotFile file, SlotFile::open(path_, "leases", read_only));
  const Bytes value = file.take_value();
  Result<disk::Admission> decoded = disk::Admission::decode(value);
  if (!decoded) return fail(Errc::corrupt, file.path());
  admission = *std::move(decoded);
  TRY_STATUS(check_slots(file, value, read_only));
  leases_ = std::move(file);
  return {};
}

Status ControlFiles::read_registers(bool read_only) {
  const std::string directory = path_ + "/registers";
  const auto read_one = [&](const std::string& name) -> Status {
    TRY(SlotFile file, SlotFile::open(directory, name, read_only));
    Bytes value = file.take_value();
    TRY_STATUS(check_slots(file, value, read_only));
    const std::uint64_t version = file.sequence();
    registers.emplace(register_name(name),
                      StoredRegister{std::move(file), disk::Register{version, std::move(value)}});
    return {};
  };
  TRY(const std::vector<std::string> names, os::names_in(directory));
  for (const std::string& name : names) {
    if (name.ends_with(".new")) continue;  // An interrupted creation or growth.
    Status done = read_one(name);
    if (!done && name != disk::scrub_register) return done;  // The next scrub replaces that one.
  }
  return {};
}

}  // namespace plumeria::stores
