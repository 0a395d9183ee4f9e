// One operation at a time, by whoever gets the turn, on either mount; every answer must be that of
// a plain array of bytes.
#include <errno.h>
#include <fcntl.h>
#include <signal.h>
#include <sys/mman.h>
#include <sys/stat.h>
#include <unistd.h>

#include <algorithm>
#include <atomic>
#include <cstdio>
#include <cstring>

#include "tests/stress/parts.h"
#include "tests/stress/work.h"

namespace plumeria::stress {
namespace {

constexpr std::size_t model_max = 24 * block_size;
struct Model {
  std::atomic<int> turn;
  struct Done {
    const char* what;
    char mount;
    std::size_t offset, length, size;
  };
  Done done[16];  // the last ones
  std::uint64_t count;
  std::size_t size;
  std::uint8_t bytes[model_max];
};

struct ModelFile {
  std::string path;
  int fd = -1, append_fd = -1, read_fd = -1;
  std::uint8_t* mapping = nullptr;

  void open() {
    fd = open_file(path, O_RDWR);
    // Three ways to append, of which the kernel makes different requests.
    const std::uint64_t way = below(3);
    append_fd = open_file(path, way == 0   ? O_WRONLY | O_APPEND
                                : way == 1 ? O_RDWR | O_APPEND
                                           : O_WRONLY);
    if (way == 2) must(fcntl(append_fd, F_SETFL, O_APPEND) == 0, "F_SETFL");
    read_fd = open_file(path, O_RDONLY);
    mapping = static_cast<std::uint8_t*>(
        mmap(nullptr, model_max, PROT_READ | PROT_WRITE, MAP_SHARED, fd, 0));
    must(mapping != MAP_FAILED, "mmap");
  }
  void close_all() {
    Call call("close");
    munmap(mapping, model_max);
    close(fd);
    close(append_fd);
    close(read_fd);
  }
};

thread_local char this_mount;

void note(Model* model, const char* what, std::size_t offset, std::size_t length) {
  model->done[model->count++ % 16] = {what, this_mount, offset, length, model->size};
}

// What led to a violation.
void tell(const Model* model) {
  for (std::uint64_t i = model->count < 16 ? 0 : model->count - 16; i < model->count; ++i) {
    const Model::Done& done = model->done[i % 16];
    std::fprintf(stderr, "  mount %c: %s %zu bytes at %zu, size then %zu\n", done.mount, done.what,
                 done.length, done.offset, done.size);
  }
}

void model_read(Model* model, ModelFile& file, char mount) {
  std::uint8_t buffer[model_max];
  const std::size_t offset = below(model->size + 100);
  const std::size_t length = 1 + below(below(2) == 0 ? 200 : 5 * block_size);
  note(model, "pread", offset, length);
  const std::size_t expected = offset >= model->size ? 0 : std::min(length, model->size - offset);
  ssize_t got;
  {
    Call call("model pread");
    got = pread(below(2) == 0 ? file.fd : file.read_fd, buffer, std::min(length, model_max),
                static_cast<off_t>(offset));
  }
  ++shared->checks;
  if (got != static_cast<ssize_t>(expected)) {
    violation("model: mount %c: pread(%zu, %zu) gives %zd bytes instead of %zu, size %zu", mount,
              offset, length, got, expected, model->size);
    return;
  }
  for (std::size_t i = 0; i < expected; ++i) {
    if (buffer[i] == model->bytes[offset + i]) continue;
    violation("model: mount %c: pread at %zu: byte %u instead of %u, size %zu", mount, offset + i,
              buffer[i], model->bytes[offset + i], model->size);
    tell(model);
    return;
  }
}

void model_load(Model* model, ModelFile& file, char mount) {
  if (model->size == 0) return;
  const std::size_t offset = below(model->size);
  const std::size_t length = std::min<std::size_t>(1 + below(2 * block_size), model->size - offset);
  std::uint8_t buffer[2 * block_size];
  note(model, "load", offset, length);
  bool done;
  {
    Call call("model load");
    done = survives_bus([&] { std::memcpy(buffer, file.mapping + offset, length); });
  }
  ++shared->checks;
  if (!done) {
    // The kernel believes in an older, smaller size until it is asked for the attributes.
    struct stat status;
    Call call("model fstat");
    fstat(file.fd, &status);
    done = survives_bus([&] { std::memcpy(buffer, file.mapping + offset, length); });
    if (!done) {
      violation("model: mount %c: SIGBUS at %zu, size %zu", mount, offset, model->size);
      return;
    }
  }
  for (std::size_t i = 0; i < length; ++i) {
    if (buffer[i] == model->bytes[offset + i]) continue;
    violation("model: mount %c: load at %zu: byte %u instead of %u, size %zu", mount, offset + i,
              buffer[i], model->bytes[offset + i], model->size);
    tell(model);
    return;
  }
}

void model_store(Model* model, ModelFile& file) {
  if (model->size == 0) return;
  const std::size_t offset = below(model->size);
  const std::size_t length = std::min<std::size_t>(1 + below(block_size), model->size - offset);
  const std::uint8_t value = static_cast<std::uint8_t>(below(256));
  note(model, "store", offset, length);
  // A store where the kernel does not yet know the file to reach is lost with a signal: ask first.
  struct stat status;
  Call call("model store");
  fstat(file.fd, &status);
  const bool done = survives_bus([&] { std::memset(file.mapping + offset, value, length); });
  if (!done) {
    violation("model: SIGBUS at a store at %zu, size %zu", offset, model->size);
    return;
  }
  std::memset(model->bytes + offset, value, length);
}

void model_write(Model* model, ModelFile& file, bool append) {
  std::uint8_t buffer[3 * block_size];
  std::size_t offset = append ? model->size : below(model->size + 300);
  std::size_t length = 1 + below(below(2) == 0 ? 300 : 3 * block_size);
  if (below(4) == 0 && !append) {
    offset &= ~(block_size - 1);
    length = std::max<std::size_t>(length & ~(block_size - 1), block_size);
  }
  if (offset + length > model_max) return;
  const std::uint8_t value = static_cast<std::uint8_t>(below(256));
  std::memset(buffer, value, length);
  note(model, append ? "append" : "pwrite", offset, length);
  Call call(append ? "model append" : "model pwrite");
  // Linux 6.18 loses a write(2) that makes the file longer if a page that a mapping made dirty, and
  // into which it goes, is written back at the same moment: docs/reference/linux.md.
  if (offset + length > model->size) fsync(file.fd);
  const ssize_t put = append ? write(file.append_fd, buffer, length)
                             : pwrite(file.fd, buffer, length, static_cast<off_t>(offset));
  must(put == static_cast<ssize_t>(length), "write");
  if (offset > model->size) std::memset(model->bytes + model->size, 0, offset - model->size);
  std::memset(model->bytes + offset, value, length);
  model->size = std::max(model->size, offset + length);
}

void model_truncate(Model* model, ModelFile& file) {
  const std::size_t size = below(model_max);
  note(model, "ftruncate", size, 0);
  Call call("model ftruncate");
  must(ftruncate(file.fd, static_cast<off_t>(size)) == 0, "ftruncate");
  if (size > model->size) std::memset(model->bytes + model->size, 0, size - model->size);
  model->size = size;
}

void model_size(Model* model, ModelFile& file, char mount) {
  struct stat status;
  Call call("model fstat");
  must((below(2) == 0 ? fstat(file.fd, &status) : stat(file.path.c_str(), &status)) == 0, "stat");
  ++shared->checks;
  if (static_cast<std::size_t>(status.st_size) == model->size) return;
  violation("model: mount %c: size %ld instead of %zu", mount, status.st_size, model->size);
}

void model_worker(std::string path, Model* model, char mount) {
  signal(SIGBUS, on_bus);
  this_mount = mount;
  ModelFile file;
  file.path = std::move(path);
  file.open();
  while (!stopping()) {
    int free = 0;
    if (!model->turn.compare_exchange_weak(free, 1)) {
      usleep(20);
      continue;
    }
    const std::uint64_t dice = below(100);
    if (dice < 30) {
      model_read(model, file, mount);
    } else if (dice < 45) {
      model_load(model, file, mount);
    } else if (dice < 55) {
      model_store(model, file);
    } else if (dice < 72) {
      model_write(model, file, false);
    } else if (dice < 82) {
      model_write(model, file, true);
    } else if (dice < 86) {
      model_truncate(model, file);
    } else if (dice < 96) {
      model_size(model, file, mount);
    } else if (dice < 98) {
      note(model, "fsync", 0, 0);
      Call call("model fsync");
      fsync(file.fd);
    } else {
      note(model, "close", 0, 0);
      file.close_all();
      file.open();
    }
    model->turn = 0;
    if (below(4) == 0) usleep(static_cast<useconds_t>(below(100)));
  }
}

}  // namespace

void add_model() {
  for (int group = 0; group < 2; ++group) {
    auto* model = share<Model>();
    const std::string name = "/model." + std::to_string(group);
    close(open_file(directories[group] + name, O_RDWR | O_CREAT | O_TRUNC));
    for (int i = 0; i < 4; ++i) {
      add("model",
          [=] { model_worker(directories[i % 2] + name, model, static_cast<char>('A' + i % 2)); });
    }
  }
}

}  // namespace plumeria::stress
