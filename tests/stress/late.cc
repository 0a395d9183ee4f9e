// A process looks a new file up and gets no CPU to take the answer, while the other mount
// changes the file: the kernel cannot be made to forget what it does not know yet.
#include <fcntl.h>
#include <sched.h>
#include <sys/stat.h>
#include <unistd.h>

#include <atomic>

#include "tests/stress/parts.h"
#include "tests/stress/work.h"

namespace plumeria::stress {
namespace {

constexpr std::uint64_t kept_waiting_ms = 5;

// The number of the last file that has come so far.
struct Late {
  std::atomic<std::uint64_t> made, asked_for, let_go, changed, checked;
  std::atomic<pid_t> looker;
};

std::string late_path(int mount, std::uint64_t number) {
  return directories[mount] + "/late/" + std::to_string(number);
}

// False: the stress ends.
bool late_wait(const std::atomic<std::uint64_t>& step, std::uint64_t number) {
  while (step < number && !stopping()) usleep(50);
  return !stopping();
}

void schedule_as(pid_t process, int policy) {
  const sched_param none{};
  must(sched_setscheduler(process, policy, &none) == 0 || stopping(), "sched_setscheduler");
}

void late_look(Late* late, int cpu) {
  must(stay_on(cpu), "sched_setaffinity");
  late->looker = getpid();
  for (std::uint64_t number = 1; late_wait(late->made, number); ++number) {
    const std::string path = late_path(1, number);
    schedule_as(0, SCHED_IDLE);
    late->asked_for = number;
    const int fd = open_file(path, O_PATH);
    if (!late_wait(late->changed, number) || !late_wait(late->let_go, number)) return;
    // Not by its name: a lookup would bring new attributes.
    Call call("late fstat");
    struct stat status;
    must(fstat(fd, &status) == 0, "fstat");
    close(fd);
    ++shared->checks;
    if ((status.st_mode & 07777) != 0400) {
      violation("late: mount B: %lu has mode %o instead of 400", number, status.st_mode & 07777);
    }
    late->checked = number;
  }
}

void late_occupy(Late* late, int cpu) {
  must(stay_on(cpu), "sched_setaffinity");
  for (std::uint64_t number = 1; late_wait(late->asked_for, number); ++number) {
    for (const std::uint64_t end = now_ms() + kept_waiting_ms; now_ms() < end;) {
    }
    schedule_as(late->looker, SCHED_OTHER);  // Others could keep it waiting for seconds.
    late->let_go = number;
  }
}

void late_change(Late* late) {
  for (std::uint64_t number = 1;; ++number) {
    close(open_file(late_path(0, number), O_WRONLY | O_CREAT | O_EXCL));
    late->made = number;
    if (!late_wait(late->asked_for, number)) return;
    usleep(static_cast<useconds_t>(below(1000 * kept_waiting_ms)));
    {
      Call call("late chmod");
      must(chmod(late_path(0, number).c_str(), 0400) == 0, "chmod");
    }
    late->changed = number;
    if (!late_wait(late->checked, number)) return;
  }
}

}  // namespace

void add_late() {
  auto* late = share<Late>();
  must(mkdir((directories[0] + "/late").c_str(), 0755) == 0, "mkdir");
  const int cpu = sched_getcpu();
  add("late.look", [=] { late_look(late, cpu); });
  add("late.occupy", [=] { late_occupy(late, cpu); });
  add("late.change", [=] { late_change(late); });
}

}  // namespace plumeria::stress
