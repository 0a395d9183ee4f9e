// The workloads that move file data: large files that are read or written, and one shared file.
#include <absl/strings/str_cat.h>

#include <algorithm>
#include <string>
#include <vector>

#include "sim/scale/testbed.h"
#include "sim/scale/workloads.h"

namespace plumeria::sim::scale {
namespace {

constexpr std::size_t files_read = 2, readers_per_file = 8;
constexpr char shared_file[] = "shared";
constexpr std::uint64_t rewritten_size = mebibyte, disjoint_write_size = 8 * kibibyte;

void note_rate(Testbed& testbed, const char* metric, std::uint64_t bytes, Duration took) {
  testbed.note(metric, static_cast<double>(bytes) / 1e6 / in_seconds(took), "MB/s");
}

// The most that the links and disks can move, if the load is spread evenly over them. Each byte
// passes `copies` disks, or all of them if there are fewer.
void note_limit(Testbed& testbed, const Experiment& experiment, std::uint32_t copies) {
  const HardwareModel& model = experiment.hardware;
  const std::uint32_t disks = std::max(model.osds, 1u);
  const double of_all_disks = std::min(model.disk_rate, model.link_rate) * disks;
  const double of_mounts = model.link_rate * static_cast<double>(experiment.mounts);
  testbed.note("limit", std::min(of_all_disks / std::min(copies, disks), of_mounts) / 1e6, "MB/s");
}

// Runs a job that moves `bytes` in all. Objects are not spread evenly, so on a pool it also notes
// the rate at which the busiest OSD would never have been idle.
Status measure_throughput(Testbed& testbed, std::uint64_t bytes, const Testbed::Job& job) {
  testbed.hardware().take_time_of_busiest_osd();
  TRY(const Duration took, testbed.measure_job(job));
  note_rate(testbed, "throughput", bytes, took);
  if (testbed.is_on_pool()) {
    note_rate(testbed, "busiest_osd", bytes, testbed.hardware().take_time_of_busiest_osd());
  }
  return {};
}

std::string large_file(std::size_t number) { return absl::StrCat("large", number); }

Task<Status> write_large_files(Application* application, std::size_t files, std::uint64_t size) {
  for (std::size_t file = 0; file < files; ++file) {
    CO_TRY_STATUS(co_await application->write_file(large_file(file), size, /*syncs=*/true));
  }
  co_return Status();
}

Task<Status> read_large_files(Application* application, std::size_t files, std::uint64_t size) {
  for (std::size_t i = 0; i < files_read; ++i) {
    const std::size_t file = (application->index() + i) % files;
    CO_TRY_STATUS(co_await application->read_file(large_file(file), size));
    application->kernel().drop_caches();  // The model would keep the pages without a limit.
  }
  co_return Status();
}

// What the mounts have done to the shared file. They stop at a deadline, or earlier when they have
// moved so much that the simulation would take too long.
struct Progress {
  static constexpr std::uint64_t bytes_max = 16 * kibibyte * mebibyte;

  bool is_over(Duration now) const { return now >= deadline || read + written >= bytes_max; }

  Duration deadline{};
  std::uint64_t read = 0, written = 0;  // bytes
};

// The bytes that one mount writes again and again, in calls of `step` bytes.
struct Part {
  std::uint64_t offset = 0, size = 0, step = 0;
};

Task<Status> open_shared_file(Application* application, bool writes, Descriptor* file) {
  Task<Result<Descriptor>> opening =
      writes ? application->open_to_write(shared_file) : application->open_to_read(shared_file);
  CO_TRY(*file, co_await opening);
  co_return Status();
}

Task<Status> keep_writing(Application* application, Descriptor file, Part part,
                          Progress* progress) {
  for (std::uint64_t done = 0; !progress->is_over(application->now()); done += part.step) {
    CO_TRY_STATUS(co_await application->write(file, part.offset + done % part.size, part.step));
    progress->written += part.step;
  }
  co_return Status();
}

// A mount reads ahead only for a reader that goes forwards.
Task<Status> keep_reading(Application* application, Descriptor file, bool goes_forwards,
                          Progress* progress) {
  constexpr std::uint64_t step = Application::read_size;
  for (std::uint64_t done = 0; !progress->is_over(application->now()); done += step) {
    const std::uint64_t distance = done % rewritten_size;
    const std::uint64_t offset = goes_forwards ? distance : rewritten_size - step - distance;
    CO_TRY_STATUS(co_await application->read(file, offset, step));
    progress->read += step;
  }
  co_return Status();
}

// Has the last mount make the shared file, and every mount open it. Those from `first_writer` on
// open it for writing. Returns the descriptors by mount.
Result<std::vector<Descriptor>> share_file(Testbed& testbed, std::uint64_t size,
                                           std::size_t first_writer) {
  std::vector<Descriptor> files(testbed.cluster().mounts());
  const auto make = [size](Application* one) {
    return one->write_file(shared_file, size, /*syncs=*/true);
  };
  const auto open_it = [&](Application* one) {
    return open_shared_file(one, one->index() >= first_writer, &files[one->index()]);
  };
  TRY_STATUS(testbed.run_on(files.size() - 1, make));
  TRY_STATUS(testbed.prepare(open_it));
  return files;
}

Task<Status> write_part(Application* application, Descriptor file, std::uint64_t size) {
  for (std::uint64_t done = 0; done < size; done += mebibyte) {
    CO_TRY_STATUS(co_await application->write(file, application->index() * size + done, mebibyte));
  }
  CO_TRY_STATUS(co_await application->kernel().fsync(file));
  co_return co_await application->kernel().close(file);
}

}  // namespace

Figures run_checkpoint(const Experiment& experiment) {
  const std::uint64_t part = experiment.size_of_files(), size = experiment.mounts * part;
  Testbed testbed(experiment, experiment.mounts);
  TRY_STATUS(testbed.start());
  TRY(const std::vector<Descriptor> files, share_file(testbed, 0, /*first_writer=*/0));
  if (experiment.sets_size) {
    const auto set_size = [&](Application* one) { return one->kernel().ftruncate(files[0], size); };
    TRY_STATUS(testbed.run_on(0, set_size));
  }
  const auto job = [&](Application* one) { return write_part(one, files[one->index()], part); };
  TRY_STATUS(measure_throughput(testbed, size, job));
  note_limit(testbed, experiment, experiment.hardware.copies);
  return testbed.finish();
}

Figures run_read(const Experiment& experiment) {
  const std::uint64_t size = experiment.size_of_files();
  const std::size_t files = std::max(files_read, experiment.mounts * files_read / readers_per_file);
  Testbed testbed(experiment, experiment.mounts);
  TRY_STATUS(testbed.start());
  const Duration begun = testbed.now();
  const auto make = [&](Application* one) { return write_large_files(one, files, size); };
  TRY_STATUS(testbed.run_on(0, make));
  TRY_STATUS(testbed.remount());  // Nothing is cached, and no lock has to be revoked.
  testbed.note("prepare", in_seconds(testbed.now() - begun), "s");
  const auto job = [&](Application* one) { return read_large_files(one, files, size); };
  TRY_STATUS(measure_throughput(testbed, experiment.mounts * files_read * size, job));
  note_limit(testbed, experiment, /*copies=*/1);
  return testbed.finish();
}

Figures run_write(const Experiment& experiment) {
  const std::uint64_t size = experiment.size_of_files();
  Testbed testbed(experiment, experiment.mounts);
  TRY_STATUS(testbed.start());
  TRY_STATUS(testbed.prepare(&Application::make_directory));
  // Creating the file takes the root directory's lock from the mount that has changed it last.
  TRY_STATUS(testbed.run([](Application* one) { return one->write_file(one->own("large"), 0); }));
  const auto job = [size](Application* one) {
    return one->write_file(one->own("large"), size, /*syncs=*/true);
  };
  TRY_STATUS(measure_throughput(testbed, experiment.mounts * size, job));
  note_limit(testbed, experiment, experiment.hardware.copies);
  return testbed.finish();
}

Figures run_readers(const Experiment& experiment) {
  const std::size_t writer = experiment.mounts;
  Testbed testbed(experiment, experiment.mounts + 1);
  TRY_STATUS(testbed.start());
  TRY(const std::vector<Descriptor> files, share_file(testbed, rewritten_size, writer));
  Progress progress{.deadline = testbed.now() + experiment.duration};
  const auto job = [&](Application* one) {
    const Descriptor file = files[one->index()];
    if (one->index() != writer) return keep_reading(one, file, experiment.reads_ahead, &progress);
    return keep_writing(one, file, Part{0, rewritten_size, rewritten_size}, &progress);
  };
  TRY(const Duration took, testbed.measure_job(job));
  note_rate(testbed, "readers", progress.read, took);
  note_rate(testbed, "writer", progress.written, took);
  return testbed.finish();
}

Figures run_writers(const Experiment& experiment) {
  const std::uint64_t shared = experiment.shared_size, own = experiment.size_of_files();
  const std::uint64_t size = shared > 0 ? std::max(shared, mebibyte) : experiment.mounts * own;
  Testbed testbed(experiment, experiment.mounts);
  TRY_STATUS(testbed.start());
  TRY(const std::vector<Descriptor> files, share_file(testbed, size, /*first_writer=*/0));
  Progress progress{.deadline = testbed.now() + experiment.duration};
  const auto job = [&](Application* one) {
    const Part part =
        shared > 0 ? Part{0, shared, shared} : Part{one->index() * own, own, disjoint_write_size};
    return keep_writing(one, files[one->index()], part, &progress);
  };
  TRY(const Duration took, testbed.measure_job(job));
  note_rate(testbed, "throughput", progress.written, took);
  return testbed.finish();
}

}  // namespace plumeria::sim::scale
