// A library for LD_PRELOAD that shifts the wall clock, by as many seconds as the 64-bit number in
// the file $CLOCK_FILE says at the moment. Time namespaces cannot shift that clock, and libfaketime
// also shifts the timers of CLOCK_BOOTTIME, which no real jump does.
#define _GNU_SOURCE
#include <fcntl.h>
#include <pthread.h>
#include <stdint.h>
#include <stdlib.h>
#include <sys/mman.h>
#include <sys/syscall.h>
#include <sys/time.h>
#include <unistd.h>

static int64_t shift_seconds(void) {
  static const volatile int64_t* _Atomic shift;
  if (!shift) {
    const int file = open(getenv("CLOCK_FILE"), O_RDONLY | O_CLOEXEC);
    shift = mmap(NULL, sizeof *shift, PROT_READ, MAP_SHARED, file, 0);
    if (shift == MAP_FAILED) abort();
    close(file);
  }
  return *shift;
}

int clock_gettime(clockid_t clock, struct timespec* now) {
  const int code = syscall(SYS_clock_gettime, clock, now);
  if (clock == CLOCK_REALTIME || clock == CLOCK_REALTIME_COARSE) now->tv_sec += shift_seconds();
  return code;
}

int gettimeofday(struct timeval* now, void* zone) {
  const int code = syscall(SYS_gettimeofday, now, zone);
  now->tv_sec += shift_seconds();
  return code;
}

time_t time(time_t* result) {
  struct timespec now;
  clock_gettime(CLOCK_REALTIME, &now);
  if (result) *result = now.tv_sec;
  return now.tv_sec;
}

// The kernel compares deadlines with the true clock.
int pthread_cond_timedwait(pthread_cond_t* condition, pthread_mutex_t* mutex,
                           const struct timespec* deadline) {
  // A condition variable does not tell which clock it uses, but no machine is up for 30 years.
  const clockid_t clock = deadline->tv_sec > 1000000000 ? CLOCK_REALTIME : CLOCK_MONOTONIC;
  struct timespec unshifted = *deadline;
  if (clock == CLOCK_REALTIME) unshifted.tv_sec -= shift_seconds();
  return pthread_cond_clockwait(condition, mutex, clock, &unshifted);
}
