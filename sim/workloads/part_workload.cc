// One file, of which each mount mostly reads and writes a part of its own, so that the mounts lock
// byte ranges. Behind the parts the file grows, mostly through mount 0, and is cut back. Now and
// then a client does what disturbs the ranges: it goes into another part, or makes a call that
// needs the whole lock.
//
// Each write fills its pages with a number that no other write has. The first sector of a page is
// a register, because a crash may tear the rest.
#include <absl/strings/str_cat.h>

#include <algorithm>
#include <optional>
#include <vector>

#include "sim/workloads/workload.h"

namespace plumeria::sim {
namespace {

class PartWorkload final : public Workload {
 public:
  PartWorkload(Cluster& cluster, RandomStream random)
      : Workload(cluster, random),
        fixed_pages_(cluster.mounts() * part_pages),
        disturbs_one_in_(std::uint64_t{40} << random_.below(4)),
        sizes_(cluster.simulation()),
        busy_(cluster.mounts()),
        end_page_(fixed_pages_) {}

  std::string name() const override { return "parts"; }

  void prepare() override {
    const Status made = cluster_.run(0, make_file(this));
    if (!made) violate(absl::StrCat("cannot make the file: ", made.error().message()));
    sizes_.seen(size_key, identity(0), Action::write, fixed_pages_, cluster_.simulation().now());
  }

  void start_clients(std::size_t mount) override {
    busy_[mount].assign(fixed_pages_ + 1, false);
    for (int i = 0; i < 2; ++i) spawn_client(mount, run_part_client);
  }

  std::string verify() override {
    for (std::size_t mount = 0; mount < cluster_.mounts(); ++mount) {
      if (!cluster_.run(mount, look_at_all(this, mount))) violate("at the end a call fails");
    }
    if (!violation().empty()) return violation();
    std::string wrong = recorder_.check(/*of_files=*/true);
    if (wrong.empty()) wrong = recorder_.check_size_of(path, sizes_);
    if (!wrong.empty() || !losers_.empty()) return wrong;  // A loss may take time stamps back.
    return wrong_time_;
  }

 private:
  static constexpr std::uint64_t page_bytes = Kernel::page_size, sector_bytes = 512;
  static constexpr std::uint64_t part_pages = 32, growing_pages = 48;
  static constexpr std::uint64_t long_write_pages = 13;  // too much for a delta
  static constexpr const char* path = "parts";
  static constexpr const char* size_key = "the size in whole pages";

  struct Pages {
    std::uint64_t first = 0, count = 0;
    std::uint64_t end() const { return first + count; }
  };
  enum class Call { write, read, store, truncate, append, stat, sync, close };

  static std::string key_of(std::uint64_t page) { return absl::StrCat(path, "/page", page); }
  static Bytes bytes_of(std::uint64_t number, std::uint64_t length) {
    Bytes bytes(length);
    for (std::uint64_t at = 0; at < length; at += sizeof number) store(bytes.data() + at, number);
    return bytes;
  }
  std::uint64_t all_pages() const { return fixed_pages_ + growing_pages; }

  // Neither a truncation nor an append ends the file with a whole page: see check_last_page().
  static Task<Status> make_file(PartWorkload* self) {
    Kernel& kernel = self->cluster_.kernel(0);
    OpenFlags flags;
    flags.writable = flags.create = true;
    CO_TRY(const Descriptor file, co_await kernel.open(path, flags, 0644));
    Bytes zeros(self->fixed_pages_ * page_bytes + sector_bytes);
    CO_TRY_STATUS(co_await kernel.pwrite(file, 0, std::move(zeros)));
    CO_TRY_STATUS(co_await kernel.fsync(file));
    co_return co_await kernel.close(file);
  }

  static Task<void> run_part_client(Workload* workload, Client* client) {
    auto* self = static_cast<PartWorkload*>(workload);
    Kernel& kernel = self->cluster_.kernel(client->mount);
    OpenFlags flags;
    flags.writable = true;
    while (self->goes_on(*client)) {
      client->doing = "open";
      const Result<Descriptor> file = co_await kernel.open(path, flags, 0);
      for (bool stays_open = file.has_value(); stays_open && self->goes_on(*client);) {
        stays_open = co_await self->one_call(client, *file);
        co_await self->pause(client);
      }
      client->doing = "close";
      if (file) (void)co_await kernel.close(*file);
      co_await self->pause(client);
    }
  }

  Task<void> pause(const Client* client) {
    const Duration time = random_.between(Duration{0}, Duration(12ms));
    co_await sleep_for(cluster_.node(client->mount).world(), time);
    co_await pause_between_calls(*client);
  }

  // ---- What is done next ----

  Pages some_pages(std::uint64_t first, std::uint64_t end) {
    const std::uint64_t wanted =
        random_.with_probability(1, 5) ? long_write_pages : random_.between(1, 2);
    const std::uint64_t count = std::min(wanted, end - first);
    return {random_.between(first, end - count), count};
  }
  Pages pages_of_part(std::size_t mount) {
    return some_pages(mount * part_pages, (mount + 1) * part_pages);
  }
  Pages pages_near_the_end() {
    return some_pages(std::max(end_page_ - 2, fixed_pages_), std::min(end_page_ + 4, all_pages()));
  }

  std::pair<Call, Pages> draw_call(std::size_t mount) {
    const Call usual = random_.with_probability(2, 3) ? Call::write : Call::read;
    const Pages growing{fixed_pages_, growing_pages};
    if (!random_.with_probability(1, disturbs_one_in_)) {
      if (mount != 0 || !random_.with_probability(1, 10)) return {usual, pages_of_part(mount)};
      if (end_page_ == all_pages()) return {Call::truncate, growing};
      return {usual, pages_near_the_end()};
    }
    const std::uint64_t kind = random_.below(16);
    if (kind < 4) return {usual, pages_of_part(random_.below(cluster_.mounts()))};
    if (kind < 9) return {usual, pages_near_the_end()};
    if (kind == 9) return {Call::store, Pages{random_.below(fixed_pages_), 1}};
    if (kind == 10) return {Call::truncate, growing};
    if (kind == 11) return {Call::append, growing};
    return {kind < 14 ? Call::stat : kind == 14 ? Call::sync : Call::close, Pages()};
  }

  // The clients of one mount keep out of each other's pages, because those of the kernel show a
  // change before it is ordered against other mounts. All growing pages count as one.
  bool take(std::size_t mount, Pages pages, bool is_busy) {
    std::vector<bool>& busy = busy_[mount];
    const std::uint64_t first = std::min(pages.first, fixed_pages_);
    const std::uint64_t end = std::min(pages.end(), fixed_pages_ + 1);
    for (std::uint64_t page = first; page < end; ++page) {
      if (is_busy && busy[page]) return false;
    }
    for (std::uint64_t page = first; page < end; ++page) busy[page] = is_busy;
    return true;
  }

  // False: the descriptor is to be closed, as after a lost lease.
  Task<bool> one_call(Client* client, Descriptor file) {
    const std::pair<Call, Pages> drawn = draw_call(client->mount);
    if (!take(client->mount, drawn.second, true)) co_return true;
    ++calls_;
    client->doing = absl::StrCat("call ", raw(drawn.first), " at page ", drawn.second.first);
    const Status done = co_await make_call(client->mount, file, drawn.first, drawn.second);
    take(client->mount, drawn.second, false);
    co_return done.has_value() && drawn.first != Call::close;
  }

  Task<Status> make_call(std::size_t mount, Descriptor file, Call call, Pages pages) {
    switch (call) {
      case Call::write:
        return write_pages(mount, file, pages);
      case Call::read:
        return read_pages(mount, file, pages);
      case Call::store:
        return store_page(mount, file, pages.first);
      case Call::truncate:
        return truncate_file(mount, file);
      case Call::append:
        return append_zero(mount);
      case Call::stat:
        return stat_file(mount, file);
      case Call::sync:
        return sync_file(mount, file);
      case Call::close:
        break;
    }
    return Task<Status>::ready();
  }

  // ---- The calls ----

  std::vector<Recorder::Ticket> changing(std::size_t mount, Pages pages, std::uint64_t number) {
    std::vector<Recorder::Ticket> tickets;
    for (std::uint64_t page = pages.first; page < pages.end(); ++page) {
      tickets.push_back(recorder_.called(key_of(page), identity(mount), Action::write, number));
    }
    return tickets;
  }

  Task<Status> write_pages(std::size_t mount, Descriptor file, Pages pages) {
    const std::uint64_t number = ++last_number_;
    const std::vector<Recorder::Ticket> tickets = changing(mount, pages, number);
    std::optional<Recorder::Ticket> size;
    if (pages.end() > fixed_pages_) {
      size = sizes_.called(size_key, identity(mount), Action::extend, pages.end());
    }
    end_page_ = std::max(end_page_, pages.end());
    const WallTime seen_before = newest_seen_;
    Bytes bytes = bytes_of(number, pages.count * page_bytes);
    const auto written =
        co_await cluster_.kernel(mount).pwrite(file, pages.first * page_bytes, std::move(bytes));
    if (!written && size) sizes_.failed(*size);
    CO_TRY_STATUS(written);
    for (const Recorder::Ticket& ticket : tickets) recorder_.returned(ticket);
    if (size) sizes_.returned(*size);
    outdated_ = std::max(outdated_, seen_before);
    co_return Status();
  }

  Task<Status> store_page(std::size_t mount, Descriptor file, std::uint64_t page) {
    const std::uint64_t number = ++last_number_;
    const auto ticket = recorder_.called(key_of(page), identity(mount), Action::write, number);
    Bytes bytes = bytes_of(number, sector_bytes);
    CO_TRY_STATUS(co_await cluster_.kernel(mount).store(file, page * page_bytes, std::move(bytes)));
    recorder_.returned(ticket);
    co_return Status();
  }

  Task<Status> truncate_file(std::size_t mount, Descriptor file) {
    const std::uint64_t last = fixed_pages_ + random_.below(growing_pages / 2);
    const Pages cut{last + 1, all_pages() - last - 1};
    const std::vector<Recorder::Ticket> tickets = changing(mount, cut, 0);
    const auto size = sizes_.called(size_key, identity(mount), Action::write, last);
    end_page_ = last;
    const Status done =
        co_await cluster_.kernel(mount).ftruncate(file, last * page_bytes + sector_bytes);
    if (!done) sizes_.failed(size);
    CO_TRY_STATUS(done);
    for (const Recorder::Ticket& ticket : tickets) recorder_.returned(ticket);
    sizes_.returned(size);
    co_return Status();
  }

  // A zero changes no register, unless it is put anywhere but at the end.
  Task<Status> append_zero(std::size_t mount) {
    Kernel& kernel = cluster_.kernel(mount);
    OpenFlags flags;
    flags.writable = flags.append = true;
    CO_TRY(const Descriptor file, co_await kernel.open(path, flags, 0));
    Bytes zero(1);
    (void)co_await kernel.pwrite(file, 0, std::move(zero));
    co_return co_await kernel.close(file);
  }

  Task<Status> sync_file(std::size_t mount, Descriptor file) {
    const Duration begin = cluster_.simulation().now();
    const bool data_only = random_.with_probability(1, 2);
    CO_TRY_STATUS(co_await cluster_.kernel(mount).fsync(file, data_only));
    recorder_.synced(path, identity(mount), begin);
    co_return Status();
  }

  Task<Status> stat_file(std::size_t mount, Descriptor file) {
    const Duration begin = cluster_.simulation().now();
    const WallTime outdated = outdated_;
    CO_TRY(const Attributes seen, co_await cluster_.kernel(mount).fstat(file));
    sizes_.seen(size_key, identity(mount), Action::read, seen.size / page_bytes, begin);
    if (seen.mtime <= outdated && wrong_time_.empty()) {
      wrong_time_ =
          absl::StrCat("at ", begin / 1us, " us mount", mount, " sees the mtime ", raw(seen.mtime),
                       ", but a write began after ", raw(outdated), " was seen");
    }
    newest_seen_ = std::max(newest_seen_, seen.mtime);
    co_return Status();
  }

  Task<Status> read_pages(std::size_t mount, Descriptor file, Pages pages) {
    const Duration begin = cluster_.simulation().now();
    const auto length = static_cast<std::uint32_t>(pages.count * page_bytes);
    CO_TRY(Bytes bytes,
           co_await cluster_.kernel(mount).pread(file, pages.first * page_bytes, length));
    if (bytes.size() < length) check_last_page(pages, bytes);
    bytes.resize(length);
    for (std::uint64_t i = 0; i < pages.count; ++i) {
      const ByteView sector = ByteView(bytes).subspan(i * page_bytes, sector_bytes);
      const auto number = load<std::uint64_t>(sector.data());
      // A crash can keep a write's bytes up to the end that an append has made, and lose the rest.
      const bool may_be_cut = pages.first + i >= fixed_pages_ && !losers_.empty();
      if (may_be_cut && number != 0 && all_zero(sector.last(sizeof number))) continue;
      if (number > last_number_ || !std::ranges::equal(sector, bytes_of(number, sector_bytes))) {
        violate(absl::StrCat(key_of(pages.first + i), " holds what nobody wrote"));
        break;
      }
      recorder_.seen(key_of(pages.first + i), identity(mount), Action::read, number, begin);
    }
    co_return Status();
  }

  // A size that a write has made is never seen without the bytes of that write, whoever has died.
  void check_last_page(Pages pages, const Bytes& to_the_end) {
    const std::uint64_t end = pages.first + to_the_end.size() / page_bytes;
    if (end < fixed_pages_) violate(absl::StrCat("the file ends at page ", end));
    if (to_the_end.empty() || to_the_end.size() % page_bytes != 0) return;
    if (load<std::uint64_t>(to_the_end.data() + to_the_end.size() - page_bytes) == 0) {
      violate(absl::StrCat("the file has grown to ", end, " pages, but the last one is empty"));
    }
  }

  static Task<Status> look_at_all(PartWorkload* self, std::size_t mount) {
    Kernel& kernel = self->cluster_.kernel(mount);
    const OpenFlags to_read;
    const Pages all{0, self->all_pages()};
    CO_TRY(const Descriptor file, co_await kernel.open(path, to_read, 0));
    CO_TRY_STATUS(co_await self->stat_file(mount, file));
    CO_TRY_STATUS(co_await self->read_pages(mount, file, all));
    co_return co_await kernel.close(file);
  }

  const std::uint64_t fixed_pages_;  // of all parts
  const std::uint64_t disturbs_one_in_;
  Recorder sizes_;
  std::vector<std::vector<bool>> busy_;  // by mount and page
  std::uint64_t end_page_;               // where the file probably ends
  std::uint64_t last_number_ = 0;
  // The newest mtime that was seen, and the newest that a finished write must have passed.
  WallTime newest_seen_{}, outdated_{};
  std::string wrong_time_;
};

}  // namespace

std::unique_ptr<Workload> make_part_workload(Cluster& cluster, RandomStream random) {
  return std::make_unique<PartWorkload>(cluster, random);
}

}  // namespace plumeria::sim
