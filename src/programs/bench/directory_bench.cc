#include "programs/bench/directory_bench.h"

#include <absl/strings/str_cat.h>
#include <dirent.h>
#include <fcntl.h>
#include <stdlib.h>
#include <sys/stat.h>
#include <unistd.h>

#include <algorithm>
#include <atomic>
#include <barrier>
#include <cerrno>
#include <chrono>
#include <condition_variable>
#include <cstdio>
#include <deque>
#include <filesystem>
#include <future>
#include <mutex>
#include <optional>
#include <thread>
#include <utility>

#include "runtime/base/bytes.h"
#include "runtime/os/file/host_file.h"
#include "runtime/os/loop/real_world.h"

namespace plumeria::bench {
namespace {

using SteadyClock = std::chrono::steady_clock;
using Seconds = std::chrono::duration<double>;
using Microseconds = std::chrono::duration<double, std::micro>;

constexpr std::uint64_t small_size = 4096;       // bytes
constexpr std::uint64_t large_chunk = 1u << 20;  // bytes of one sequential call
constexpr std::uint64_t listings = 5;            // of each thread's directory
constexpr auto watch_interval = std::chrono::milliseconds(100);

// The number of items of each kind that one thread creates.
struct Share {
  std::uint64_t files = 0, directories = 0, synced = 0, chunks = 0;

  explicit Share(const BenchPlan& plan) {
    const auto part = [&plan](std::uint64_t all) {
      return std::max<std::uint64_t>(1, all / plan.threads);
    };
    files = part(plan.files);
    directories = part(plan.files / 4);
    synced = part(plan.files / 10);
    chunks = part(plan.size / large_chunk);
  }
};

// One thread's directory, and the calls that are measured. `i` counts them from 0 on.
class Worker {
 public:
  Worker(std::string dir, Share share)
      : directory_(std::move(dir)), share_(share), bytes_(large_chunk) {
    // Not zeros, which a file system could store for nothing.
    for (std::size_t at = 0; at < bytes_.size(); at += sizeof(std::uint64_t)) {
      store(bytes_.data() + at, random_.next());
    }
  }

  Status make_directory(std::uint64_t i) {
    const std::string path = name("d", i);
    return check(::mkdir(path.c_str(), 0755), "make directory", path);
  }
  Status create(std::uint64_t i) {
    const std::string path = name("f", i);
    TRY(const os::FileDescriptor file, os::open_file(path, O_WRONLY | O_CREAT | O_EXCL));
    return {};
  }
  Status stat(std::uint64_t i) {
    const std::string path = name("f", i);
    struct stat what{};
    return check(::stat(path.c_str(), &what), "stat", path);
  }
  Status list(std::uint64_t) {
    DIR* directory = ::opendir(directory_.c_str());
    if (directory == nullptr) return check(-1, "list", directory_);
    std::uint64_t entries = 0;
    while (const dirent* entry = ::readdir(directory)) entries += entry->d_name[0] != '.';
    ::closedir(directory);
    if (entries == this->entries()) return {};
    return fail(Errc::io, absl::StrCat(directory_, ": the listing has ", entries,
                                       " entries instead ", "of ", this->entries()));
  }
  Status rename(std::uint64_t i) {
    const std::string path = name("f", i), to = name("g", i);
    return check(std::rename(path.c_str(), to.c_str()), "rename", path);
  }
  Status unlink(std::uint64_t i) {
    const std::string path = name("g", i);
    return check(::unlink(path.c_str()), "unlink", path);
  }
  Status remove_directory(std::uint64_t i) {
    const std::string path = name("d", i);
    return check(::rmdir(path.c_str()), "remove directory", path);
  }

  Status write_small(std::uint64_t i) { return write_whole(name("s", i), /*sync=*/false); }
  Status write_synced(std::uint64_t i) { return write_whole(name("y", i), /*sync=*/true); }
  Status read_small(std::uint64_t i) {
    const std::string path = name("s", i);
    TRY(const os::FileDescriptor file, os::open_file(path, O_RDONLY));
    return read_all(file.get(), path, 0, small_size);
  }

  Status write_chunk(std::uint64_t i) {
    if (i == 0) {
      TRY(large_, os::open_file(large_path(), O_RDWR | O_CREAT | O_EXCL));
    }
    TRY_STATUS(os::write_at(large_.get(), large_path(), i * large_chunk, bytes_));
    if (i + 1 < share_.chunks) return {};
    return check(::fsync(large_.get()), "fsync", large_path());
  }
  Status read_chunk(std::uint64_t i) {
    return read_all(large_.get(), large_path(), i * large_chunk, large_chunk);
  }
  Status write_anywhere(std::uint64_t) {
    const ByteView bytes = ByteView(bytes_).first(small_size);
    TRY_STATUS(os::write_at(large_.get(), large_path(), anywhere(), bytes));
    return check(::fdatasync(large_.get()), "fdatasync", large_path());
  }
  Status read_anywhere(std::uint64_t) {
    return read_all(large_.get(), large_path(), anywhere(), small_size);
  }

  std::uint64_t entries() const { return share_.files + share_.directories; }

 private:
  static Status check(int result, const char* action, const std::string& path) {
    if (result == 0) return {};
    return fail(os::host_error(errno, action, path));
  }
  std::string name(const char* kind, std::uint64_t i) const {
    return absl::StrCat(directory_, "/", kind, i);
  }
  std::string large_path() const { return directory_ + "/large"; }
  std::uint64_t anywhere() {
    return random_.next() % (share_.chunks * large_chunk / small_size) * small_size;
  }

  Status write_whole(const std::string& path, bool sync) {
    TRY(const os::FileDescriptor file, os::open_file(path, O_WRONLY | O_CREAT | O_EXCL));
    TRY_STATUS(os::write_at(file.get(), path, 0, ByteView(bytes_).first(small_size)));
    return sync ? check(::fsync(file.get()), "fsync", path) : Status{};
  }
  // Unlike read_at(), reports a file that ends early. Makes one call unless the read is short.
  Status read_all(int file, const std::string& path, std::uint64_t offset, std::uint64_t length) {
    for (std::uint64_t got = 0; got < length;) {
      const ssize_t now =
          ::pread(file, bytes_.data() + got, length - got, static_cast<off_t>(offset + got));
      if (now < 0 && errno == EINTR) continue;
      if (now < 0) return check(-1, "read", path);
      if (now == 0) return fail(Errc::io, absl::StrCat(path, ": ends at ", offset + got));
      got += static_cast<std::uint64_t>(now);
    }
    return {};
  }

  const std::string directory_;
  const Share share_;
  os::RealRandom random_;
  Bytes bytes_;
  os::FileDescriptor large_;
};

struct Step {
  const char *group, *name, *unit;
  double units = 1;         // that one call counts
  std::uint64_t calls = 0;  // of each thread
  Status (Worker::*call)(std::uint64_t) = nullptr;
};

std::vector<Step> steps(const Share& share) {
  constexpr const char *metadata = "metadata", *small = "small files, 4 KiB",
                       *sequential = "sequential, 1 MiB", *random = "random, 4 KiB";
  constexpr const char *operations = "operations", *entries = "entries", *mebibytes = "MiB";
  const double all = static_cast<double>(share.files + share.directories);
  return {
      {metadata, "mkdir", operations, 1, share.directories, &Worker::make_directory},
      {metadata, "create", operations, 1, share.files, &Worker::create},
      {metadata, "stat", operations, 1, share.files, &Worker::stat},
      {metadata, "readdir", entries, all, listings, &Worker::list},
      {metadata, "rename", operations, 1, share.files, &Worker::rename},
      {metadata, "unlink", operations, 1, share.files, &Worker::unlink},
      {metadata, "rmdir", operations, 1, share.directories, &Worker::remove_directory},
      {small, "create+write", operations, 1, share.files, &Worker::write_small},
      {small, "open+read", operations, 1, share.files, &Worker::read_small},
      {small, "create+write+fsync", operations, 1, share.synced, &Worker::write_synced},
      {sequential, "write, one fsync", mebibytes, 1, share.chunks, &Worker::write_chunk},
      {sequential, "read, warm", mebibytes, 1, share.chunks, &Worker::read_chunk},
      {random, "write+fdatasync", operations, 1, share.synced, &Worker::write_anywhere},
      {random, "read, warm", operations, 1, share.files, &Worker::read_anywhere},
  };
}

// One step, done by all threads at once.
class Round {
 public:
  Round(const Step& step, std::deque<Worker>& workers)
      : step_(step), workers_(workers), ready_(static_cast<std::ptrdiff_t>(workers.size())) {}

  Result<Figure> run(const BenchWatch& watch) {
    std::vector<Timing> timings(workers_.size());
    std::vector<std::thread> threads;
    for (std::size_t i = 0; i < workers_.size(); ++i) {
      try {
        threads.emplace_back([this, i, &timings] { work(workers_[i], timings[i]); });
      } catch (const std::system_error&) {
        note_error(Error{Errc::io, "cannot make so many threads; ask for fewer"});
        ready_.arrive_and_drop();
        finish();
      }
    }
    const bool wanted = watch_until_done(watch);
    for (std::thread& thread : threads) thread.join();
    if (error_) return fail(*std::move(error_));
    if (!wanted) return fail(Errc::interrupted);
    return figure(timings);
  }

 private:
  struct Timing {
    SteadyClock::time_point begin, end;
    std::vector<float> calls_us;
  };

  void work(Worker& worker, Timing& timing) {
    timing.calls_us.reserve(step_.calls);
    ready_.arrive_and_wait();
    SteadyClock::time_point last = timing.begin = SteadyClock::now();
    for (std::uint64_t i = 0; i < step_.calls && !stop_; ++i) {
      const Status status = (worker.*step_.call)(i);
      if (!status) {
        note_error(status.error());
        break;
      }
      const SteadyClock::time_point now = SteadyClock::now();
      timing.calls_us.push_back(static_cast<float>(Microseconds(now - last).count()));
      last = now;
      done_.fetch_add(1, std::memory_order_relaxed);
    }
    timing.end = last;
    finish();
  }

  void finish() {
    const std::lock_guard lock(mutex_);
    ++finished_;
    changed_.notify_all();
  }

  void note_error(const Error& error) {
    const std::lock_guard lock(mutex_);
    if (!error_) error_ = error;
    stop_ = true;
  }

  // Returns false if `watch` asked to stop.
  bool watch_until_done(const BenchWatch& watch) {
    std::unique_lock lock(mutex_);
    bool wanted = true;
    while (
        !changed_.wait_for(lock, watch_interval, [this] { return finished_ == workers_.size(); })) {
      lock.unlock();
      const std::uint64_t all = step_.calls * workers_.size();
      if (!watch(BenchProgress{step_.group, step_.name, done_, all})) wanted = false;
      if (!wanted) stop_ = true;
      lock.lock();
    }
    return wanted;
  }

  Figure figure(const std::vector<Timing>& timings) const {
    std::vector<float> calls;
    SteadyClock::time_point begin = timings[0].begin, end = timings[0].end;
    for (const Timing& timing : timings) {
      begin = std::min(begin, timing.begin);
      end = std::max(end, timing.end);
      calls.insert(calls.end(), timing.calls_us.begin(), timing.calls_us.end());
    }
    std::sort(calls.begin(), calls.end());
    Figure figure{step_.group, step_.name, step_.unit};
    figure.calls = calls.size();
    figure.seconds = Seconds(end - begin).count();
    figure.rate = static_cast<double>(calls.size()) * step_.units / figure.seconds;
    figure.median_us = calls[calls.size() / 2];
    figure.p99_us = calls[calls.size() * 99 / 100];
    figure.max_us = calls.back();
    return figure;
  }

  const Step& step_;
  std::deque<Worker>& workers_;
  std::barrier<> ready_;
  std::atomic<bool> stop_ = false;
  std::atomic<std::uint64_t> done_ = 0;
  std::mutex mutex_;
  std::condition_variable changed_;
  std::size_t finished_ = 0;    // guarded by mutex_
  std::optional<Error> error_;  // guarded by mutex_
};

// Runs `work(done)` on another thread, so that `watch` is called even if the file system hangs.
// The work counts its progress in `done`, and cannot be stopped.
template <class Work>
auto watched(const BenchWatch& watch, const char* name, Work work) {
  std::atomic<std::uint64_t> done = 0;
  auto result = std::async(std::launch::async | std::launch::deferred, work, std::ref(done));
  while (result.wait_for(watch_interval) == std::future_status::timeout) {
    watch(BenchProgress{"directory", name, done, 0});
  }
  return result.get();
}

// Makes a directory in `parent` with one subdirectory for each thread, and sets `dir` to it.
Status make_directories(const std::string& parent, std::uint64_t threads, std::string& dir) {
  std::string made = parent + "/plumeria-bench-XXXXXX";
  if (::mkdtemp(made.data()) == nullptr) {
    return fail(os::host_error(errno, "make a directory in it", parent));
  }
  dir = made;
  for (std::uint64_t i = 0; i < threads; ++i)
    TRY_STATUS(os::make_directory(absl::StrCat(dir, "/", i)));
  return {};
}

std::error_code remove_tree(const std::filesystem::path& path, std::atomic<std::uint64_t>& done) {
  std::error_code error;
  for (std::filesystem::directory_iterator entry(path, error), end; !error && entry != end;) {
    if (entry->is_directory(error)) {
      error = remove_tree(entry->path(), done);
    } else {
      std::filesystem::remove(entry->path(), error);
    }
    ++done;
    if (!error) entry.increment(error);
  }
  if (!error) std::filesystem::remove(path, error);
  return error;
}

Result<std::vector<Figure>> measure(const BenchPlan& plan, const std::string& dir,
                                    const BenchWatch& watch) {
  const Share share(plan);
  std::deque<Worker> workers;
  for (std::uint64_t i = 0; i < plan.threads; ++i) {
    workers.emplace_back(absl::StrCat(dir, "/", i), share);
  }
  std::vector<Figure> figures;
  for (const Step& step : steps(share)) {
    // Call `watch` here too, because a short step can finish before its first periodic call.
    if (!watch(BenchProgress{step.group, step.name, 0, step.calls})) return fail(Errc::interrupted);
    TRY(const Figure figure, Round(step, workers).run(watch));
    figures.push_back(figure);
  }
  return figures;
}

}  // namespace

Result<std::vector<Figure>> bench_directory(const BenchPlan& plan, const BenchWatch& watch) {
  std::string dir;
  const Status made = watched(watch, "make", [&](std::atomic<std::uint64_t>&) {
    return make_directories(plan.directory, plan.threads, dir);
  });
  if (dir.empty()) return fail(made.error());
  Result<std::vector<Figure>> figures = made ? measure(plan, dir, watch) : fail(made.error());
  const std::error_code error = watched(
      watch, "remove", [&dir](std::atomic<std::uint64_t>& done) { return remove_tree(dir, done); });
  if (error && figures) return fail(os::host_error(error.value(), "remove it", dir));
  if (error) absl::StrAppend(&figures.error().what, "; ", dir, " could not be removed");
  return figures;
}

}  // namespace plumeria::bench
