#include "sim/mixed/clients.h"

#include <absl/strings/str_cat.h>
#include <linux/falloc.h>

#include <algorithm>

#include "runtime/base/testing/rare.h"

namespace plumeria::sim::mixed {
namespace {

// A cell is the first sector of a page, because a crash may tear the rest.
constexpr std::uint64_t cell_stride = Kernel::page_size, cell_size = disk::sector;
constexpr std::uint64_t part_cells = 32;
constexpr std::uint64_t long_write_cells = 13;  // too much for a delta
constexpr std::uint64_t record_size = 1000;
constexpr std::uint32_t file_size_max = 1u << 20;
const std::string journal = "journal";
const std::vector<std::string> all_paths = {"inline", "small", "large", journal, "page0", "page1"};

bool is_page(const std::string& path) { return path.starts_with("page"); }
std::uint64_t span_of(std::uint64_t cells) { return (cells - 1) * cell_stride + cell_size; }

// A size for each place where a file can have its data.
std::uint64_t size_for(std::uint64_t number) {
  constexpr std::uint64_t sizes[] = {96, 6000, 30'000, 72'000};
  return sizes[number % std::size(sizes)];
}

Bytes filled_with(std::uint64_t number, std::uint64_t length) {
  Bytes bytes(length);
  for (std::uint64_t at = 0; at < length; at += sizeof number) store(bytes.data() + at, number);
  return bytes;
}

Task<Status> write_all(Kernel* kernel, Descriptor file, std::uint64_t offset, Bytes bytes) {
  const std::uint64_t length = bytes.size();
  CO_TRY(const std::uint64_t written, co_await kernel->pwrite(file, offset, std::move(bytes)));
  co_return written == length ? Status() : fail(Errc::no_space, "a short write");
}

Task<Status> then_close(Kernel* kernel, Descriptor file, Task<Status> work) {
  const Status done = co_await work;
  const Status closed = co_await kernel->close(file);
  co_return done ? closed : done;
}

Task<Status> write_anew(Kernel* kernel, std::string path, std::uint64_t number) {
  const OpenFlags flags{.writable = true, .create = true, .truncate = true};
  CO_TRY(const Descriptor file, co_await kernel->open(path, flags, 0644));
  Task<Status> writing = write_all(kernel, file, 0, filled_with(number, size_for(number)));
  co_return co_await then_close(kernel, file, std::move(writing));
}

// Changes a range of the file in a way that can leave its segment without any data.
Task<Status> make_sparse(Kernel* kernel, std::string path, RandomStream random) {
  constexpr std::uint32_t modes[] = {0, FALLOC_FL_KEEP_SIZE,
                                     FALLOC_FL_KEEP_SIZE | FALLOC_FL_PUNCH_HOLE};
  const OpenFlags flags{.writable = true, .create = true};
  CO_TRY(const Descriptor file, co_await kernel->open(path, flags, 0644));
  const std::uint64_t offset = random.below(150'000), length = size_for(random.next());
  const std::uint64_t kind = random.below(std::size(modes) + 2);
  Task<Status> work = kind < std::size(modes)
                          ? kernel->fallocate(file, offset, length, modes[kind])
                          : write_all(kernel, file, offset, filled_with(kind % 2, length));
  const Status done = co_await then_close(kernel, file, std::move(work));
  // A tree with a quota reserves nothing beyond the end of a file.
  const bool is_refused = !done && done.error().code == Errc::not_supported && kind == 1;
  co_return is_refused ? Status() : done;
}

}  // namespace

Clients::Clients(Cluster& cluster, RandomStream random, const Profile& profile)
    : Workload(cluster, random),
      profile_(profile),
      cell_counts_{{"inline", 1}, {"small", 8}, {"large", cluster.mounts() * part_cells}} {}

// ---- The beginning and the end ----

void Clients::prepare() {
  const Status made = cluster_.run(0, make_files(&cluster_.kernel(0)));
  if (!made) violate(absl::StrCat("cannot make the files: ", made.error().message()));
}

Task<Status> Clients::make_files(Kernel* kernel) {
  const Status is_new = co_await kernel->mkdir("scratch", 0755);
  for (const std::string& path : all_paths) {
    if (is_new) CO_TRY_STATUS(co_await write_anew(kernel, path, ++last_number_));
    if (path == journal || (is_new && !is_page(path))) {
      CO_TRY_STATUS(co_await kernel->truncate(path, 0));
    }
    if (is_new && cell_counts_.contains(path)) {
      CO_TRY_STATUS(co_await kernel->truncate(path, span_of(cell_counts_.at(path))));
    }
    CO_TRY(const Numbers found, co_await read_file(kernel, path));
    for (const auto& [cell, number] : found) {
      ledger_.holds(cell, number);
      last_number_ = std::max(last_number_, number);
    }
  }
  co_return co_await kernel->sync();
}

// No two clients of a mount use one file, so that none takes the report of another's loss.
void Clients::start_clients(std::size_t mount) {
  spawn_client(mount, [](Workload* self, Client* client) {
    return static_cast<Clients*>(self)->run(client, {"large"});
  });
  spawn_client(mount, [](Workload* self, Client* client) {
    return static_cast<Clients*>(self)->run(client, {"inline", "small", journal});
  });
  spawn_client(mount, [](Workload* self, Client* client) {
    return static_cast<Clients*>(self)->run(client, {"page0", "page1", "scratch"});
  });
}

void Clients::watch() {
  for (std::size_t mount = 0; mount < cluster_.mounts(); ++mount) {
    if (!cluster_.is_up(mount) || cluster_.node(mount).paused()) continue;
    const mount::MountStatus status = cluster_.mount(mount).status();
    const clerk::ClerkStatus& clerk = status.clerk;
    if (status.rejoining || clerk.lost || clerk.suspended || clerk.lease_left <= 0s) continue;
    leases_.insert(clerk.join_result.lease);
    ledger_.is_alive(clerk.join_result.lease, cluster_.simulation().now());
  }
}

std::string Clients::verify() {
  std::set<lock::LeaseNumber> survivors;
  for (std::size_t mount = 0; mount < cluster_.mounts(); ++mount) {
    Client client{.mount = mount, .life = cluster_.life(mount)};
    survivors.insert(cluster_.lease_of(mount));
    for (const std::string& path : all_paths) {
      if (is_page(path) || cluster_.is_read_only(mount)) continue;
      const Status whole = cluster_.run(mount, make_whole(&client, path));
      if (!whole) violate(absl::StrCat(path, " stays broken: ", whole.error().message()));
    }
    (void)cluster_.run(mount, cluster_.kernel(mount).sync());  // It reports earlier losses once.
    const Status synced = cluster_.run(mount, cluster_.kernel(mount).sync());
    if (!synced) violate(absl::StrCat("mount", mount, " cannot sync: ", synced.error().message()));
    cluster_.run(mount, read_all(cluster_.kernel(mount), ended(begin(client))));
  }
  watch();
  if (leases_ != survivors && !profile_.may_lose_leases) violate("a lease is lost without a cause");
  for (const Failure& failure : failures_) {
    if (survivors.contains(failure.lease)) violate(failure.text);
  }
  return violation().empty() ? ledger_.check() : violation();
}

// A loss is reported first. A write and an fsync then end it (docs/reference/crashes.md).
Task<Status> Clients::make_whole(Client* client, std::string path) {
  constexpr int attempts_max = 10;
  Kernel* const kernel = &cluster_.kernel(client->mount);
  const OpenFlags flags{.writable = true, .append = path == journal};
  for (int attempt = 1;; ++attempt) {
    const Call call = begin(*client);
    CO_TRY(const Descriptor descriptor, co_await kernel->open(path, flags, 0));
    const OpenFile file{path, descriptor, ++last_descriptor_};
    Status done;
    if (attempt > 1 && path == journal) done = co_await append(client, file);
    if (attempt > 1 && path != journal) done = co_await write_cells(client, file, 0, 1);
    if (done) done = co_await sync(client, file);
    (void)co_await kernel->close(descriptor);
    if (done || attempt == attempts_max) co_return done;
    note(path, call, done.error());
    // A pool's figure of free space is some seconds old.
    if (attempt > 2) co_await sleep_for(cluster_.node(client->mount).world(), 1s);
  }
}

// ---- Bookkeeping ----

Call Clients::begin(const Client& client, std::uint64_t descriptor) {
  ++calls_;
  return {absl::StrCat("mount", client.mount),
          cluster_.lease_of(client.mount),
          cluster_.simulation().now(),
          {},
          descriptor};
}

Call Clients::ended(Call call) const {
  call.ended = cluster_.simulation().now();
  return call;
}

Task<void> Clients::pause(const Client& client) {
  const bool is_long = random_.with_probability(1, 100);  // Write-back gets its turn then.
  const Duration time = random_.between(Duration{0}, is_long ? Duration(1s) : Duration(60ms));
  co_await sleep_for(cluster_.node(client.mount).world(), time);
  co_await pause_between_calls(client);
}

// The write of a client that has died takes effect before the next one, or never.
bool Clients::take(const Cell& cell, const Client& client) {
  const Client*& writer = writers_[cell];
  if (writer != nullptr && writer->life == cluster_.life(writer->mount) &&
      cluster_.is_up(writer->mount)) {
    return false;
  }
  writer = &client;
  return true;
}

void Clients::note(const std::string& path, const Call& call, const Error& error) {
  const Duration now = cluster_.simulation().now();
  const std::string text = absl::StrCat(call.who, " fails on ", path, " ",
                                        time_span(call.begun, now), ": ", error.message());
  cluster_.simulation().trace("application", text);
  ledger_.failed(path, now);
  if (error.code == Errc::no_space) rarely<"mixed: a call finds no space">();
  if (!profile_.expected.contains(error.code)) failures_.push_back({call.lease, text});
}

// ---- The calls ----

Task<void> Clients::run(Client* client, std::vector<std::string> paths) {
  while (goes_on(*client)) {
    const std::string path = paths[random_.below(paths.size())];
    client->doing = path;
    const Call call = begin(*client);
    Task<Status> work = path == "scratch" ? use_scratch(client)
                        : is_page(path)   ? use_page(client, path)
                                          : use_open(client, path);
    const Status done = co_await work;
    if (!done) note(path, call, done.error());
    co_await pause(*client);
  }
}

Task<Status> Clients::use_open(Client* client, std::string path) {
  Kernel& kernel = cluster_.kernel(client->mount);
  const bool writes = !cluster_.is_read_only(client->mount);
  const OpenFlags flags{.writable = writes, .append = writes && path == journal};
  CO_TRY(const Descriptor descriptor, co_await kernel.open(path, flags, 0));
  const OpenFile file{path, descriptor, ++last_descriptor_};
  Status done;
  for (auto left = random_.below(path == "large" ? 200 : 20); done && left > 0 && goes_on(*client);
       --left) {
    done = co_await one_call(client, file);
    if (!done) ledger_.failed(path, cluster_.simulation().now());
    co_await pause(*client);
  }
  const Status closed = co_await kernel.close(descriptor);
  co_return done ? closed : done;
}

Task<Status> Clients::one_call(Client* client, OpenFile file) {
  const bool is_reader = cluster_.is_read_only(client->mount);
  const bool in_parts = file.path == "large" && profile_.works_in_parts;
  if (!is_reader && random_.with_probability(1, in_parts ? 60 : 15)) {
    co_return co_await sync(client, file);
  }
  const bool writes = !is_reader && random_.with_probability(2, 3);
  Kernel* const kernel = &cluster_.kernel(client->mount);
  if (file.path == journal) {
    if (writes) co_return co_await append(client, file);
    if (random_.with_probability(1, 4)) CO_TRY_STATUS(co_await read_file(kernel, journal));
    co_return Status();
  }
  const bool in_own_part = in_parts && !random_.with_probability(1, 30);
  const std::uint64_t cells = in_own_part ? part_cells : cell_counts_.at(file.path);
  const std::uint64_t count =
      std::min(random_.with_probability(1, 6) ? long_write_cells : 1, cells);
  const std::uint64_t first =
      (in_own_part ? client->mount * part_cells : 0) + random_.between(0, cells - count);
  if (writes) co_return co_await write_cells(client, file, first, count);

  const Call call = begin(*client);
  const auto length = static_cast<std::uint32_t>(span_of(count));
  CO_TRY(const Bytes bytes, co_await kernel->pread(file.descriptor, first * cell_stride, length));
  if (bytes.size() != length) violate(file.path + " has shrunk");
  for (std::uint64_t i = 0; i < count && bytes.size() == length; ++i) {
    const ByteView sector = ByteView(bytes).subspan(i * cell_stride, cell_size);
    ledger_.read({file.path, first + i}, number_in(file.path, sector), ended(call));
  }
  co_return Status();
}

Task<Status> Clients::write_cells(Client* client, OpenFile file, std::uint64_t first,
                                  std::uint64_t count) {
  const Call call = begin(*client, file.number);
  const std::uint64_t number = ++last_number_;
  std::uint64_t end = first;
  while (end < first + count && take({file.path, end}, *client)) {
    ledger_.write_begins({file.path, end++}, number, call.begun);
  }
  if (end == first) co_return Status();
  Bytes bytes = filled_with(number, span_of(end - first));
  const Status written = co_await write_all(&cluster_.kernel(client->mount), file.descriptor,
                                            first * cell_stride, std::move(bytes));
  for (Cell cell{file.path, first}; cell.index < end; ++cell.index) {
    if (written) ledger_.wrote(cell, number, ended(call));
    writers_.erase(cell);
  }
  cluster_.simulation().trace("application", absl::StrCat(call.who, " has written ", number, " to ",
                                                          file.path, " ", first, "-", end - 1));
  co_return written;
}

Task<Status> Clients::append(Client* client, OpenFile file) {
  const Call call = begin(*client, file.number);
  const Cell cell{journal, ++last_number_};
  records_.insert(cell.index);
  ledger_.write_begins(cell, cell.index, call.begun);
  Bytes bytes = filled_with(cell.index, record_size);
  CO_TRY_STATUS(
      co_await write_all(&cluster_.kernel(client->mount), file.descriptor, 0, std::move(bytes)));
  ledger_.wrote(cell, cell.index, ended(call));
  cluster_.simulation().trace("application",
                              absl::StrCat(call.who, " has written ", cell.index, " to journal"));
  co_return Status();
}

Task<Status> Clients::sync(Client* client, OpenFile file) {
  const Call call = begin(*client, file.number);
  const bool data_only = random_.with_probability(1, 2);
  CO_TRY_STATUS(co_await cluster_.kernel(client->mount).fsync(file.descriptor, data_only));
  ledger_.synced(file.path, ended(call));
  cluster_.simulation().trace("application", absl::StrCat(call.who, " has synced ", file.path));
  co_return Status();
}

Task<Status> Clients::use_page(Client* client, std::string path) {
  Kernel* const kernel = &cluster_.kernel(client->mount);
  const Cell cell{path, 0};
  const Call call = begin(*client);
  if (cluster_.is_read_only(client->mount) || random_.with_probability(1, 2) ||
      !take(cell, *client)) {
    const Result<Numbers> found = co_await read_file(kernel, path);
    if (!found && found.error().code == Errc::no_entry) violate(path + " has vanished");
    if (!found) co_return fail(found.error());
    ledger_.read(cell, found->at(cell), ended(call));
    co_return Status();
  }
  const std::uint64_t number = ++last_number_;
  const std::string draft = absl::StrCat("draft", client->mount);
  ledger_.write_begins(cell, number, call.begun);
  Status done = co_await write_anew(kernel, draft, number);
  co_await pause(*client);
  if (done) done = co_await kernel->rename(draft, path, 0);
  writers_.erase(cell);
  CO_TRY_STATUS(done);
  ledger_.wrote(cell, number, ended(call));
  cluster_.simulation().trace("application",
                              absl::StrCat(call.who, " has written ", number, " to ", path));
  if (!random_.with_probability(1, 4)) co_return Status();
  const Call syncing = begin(*client);
  CO_TRY_STATUS(co_await kernel->fsync_directory(""));
  ledger_.synced(path, ended(syncing));
  co_return Status();
}

Task<Status> Clients::use_scratch(Client* client) {
  Kernel* const kernel = &cluster_.kernel(client->mount);
  const std::string path = absl::StrCat("scratch/", random_.below(12));
  if (cluster_.is_read_only(client->mount)) {
    const Status written = co_await write_anew(kernel, path, 0);
    if (written) violate("a read-only mount has written");
    co_return Status();
  }
  if (!profile_.uses_scratch) co_return Status();
  const std::uint64_t kind = random_.below(9), number = ++last_number_;
  Task<Status> work = kind < 2   ? kernel->unlink(path)
                      : kind < 4 ? kernel->truncate(path, size_for(number))
                      : kind < 6 ? write_anew(kernel, path, number)
                                 : make_sparse(kernel, path, RandomStream(random_.next()));
  const Status done = co_await work;
  if (done || done.error().code == Errc::no_entry) co_return Status();
  // A mount whose lease a full disk has ended fails every call so, until it has joined again.
  const bool has_lease = !cluster_.mount(client->mount).status().rejoining;
  if (kind < 2 && has_lease && done.error().code == Errc::no_space)
    violate("a removal needs space");
  co_return done;
}

// ---- Whole files ----

Task<void> Clients::read_all(Kernel& kernel, Call call) {
  for (const std::string& path : all_paths) {
    const Result<Numbers> found = co_await read_file(&kernel, path);
    if (!found) {
      co_return violate(
          absl::StrCat(call.who, " cannot read ", path, ": ", found.error().message()));
    }
    for (const auto& [cell, number] : *found) ledger_.read(cell, number, call);
  }
}

Task<Result<Clients::Numbers>> Clients::read_file(Kernel* kernel, std::string path) {
  const OpenFlags to_read;
  CO_TRY(const Descriptor file, co_await kernel->open(path, to_read, 0));
  const Result<Bytes> read = co_await kernel->pread(file, 0, file_size_max);
  CO_TRY_STATUS(co_await kernel->close(file));
  if (!read) co_return fail(read.error());
  const ByteView bytes = *read;
  Numbers found;
  std::uint64_t size = 0;
  if (is_page(path)) {
    size = size_for(found[{path, 0}] = number_in(path, bytes));
  } else if (path == journal) {
    for (const std::uint64_t number : records_) found[{path, number}] = 0;
    for (; size + record_size <= bytes.size(); size += record_size) {
      const std::uint64_t number = number_in(path, bytes.subspan(size, record_size));
      if (records_.contains(number) && std::exchange(found[{path, number}], number) == 0) continue;
      violate(absl::StrCat("the journal has a wrong record ", number, " at ", size));
    }
  } else {
    size = span_of(cell_counts_.at(path));
    for (std::uint64_t at = 0; at + cell_size <= bytes.size(); at += cell_stride) {
      found[{path, at / cell_stride}] = number_in(path, bytes.subspan(at, cell_size));
    }
  }
  if (size != bytes.size())
    violate(absl::StrCat(path, " has ", bytes.size(), " bytes, not ", size));
  co_return found;
}

std::uint64_t Clients::number_in(const std::string& path, ByteView bytes) {
  constexpr std::size_t width = sizeof(std::uint64_t);
  if (bytes.size() >= width && as_text(bytes).starts_with(as_text(bytes.subspan(width)))) {
    return load<std::uint64_t>(bytes.data());
  }
  violate(absl::StrCat(path, " has ", bytes.size(), " bytes that are not of one write"));
  return 0;
}

}  // namespace plumeria::sim::mixed
