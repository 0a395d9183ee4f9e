// Three clients use one lock: a reader, a writer and another reader. A holder that is in the way is
// notified, releases or downgrades the lock, and keeps running.
//
//   c++ -std=c++20 lock.cc $(pkg-config --cflags --libs plumeria-lock) -o lock
//   PLUMERIA_STORE=192.0.2.1:7411 ./lock
#include <cstdio>
#include <exception>
#include <future>
#include <plumeria/lock.hpp>

namespace locks = plumeria::locks;
using locks::Event;
using locks::Mode;

namespace {

// A minimal coroutine type that runs detached.
struct Detached {
  struct promise_type {
    Detached get_return_object() { return {}; }
    std::suspend_never initial_suspend() { return {}; }
    std::suspend_never final_suspend() noexcept { return {}; }
    void return_void() {}
    void unhandled_exception() { std::terminate(); }
  };
};

// A handler that yields the lock as soon as another client asks, and keeps as much as it may.
locks::Handler obliging(const char* who) {
  return [who](locks::LockInUse lock, Event event) {
    if (event == Event::downgrade) {
      std::printf("%s is asked to share the lock\n", who);
      lock.downgrade();
    } else if (event == Event::revoke) {
      std::printf("%s is asked to give it up\n", who);
      lock.release();
    } else if (event == Event::lost) {
      std::printf("%s has lost it\n", who);
    }
  };
}

Detached read_later(locks::Client& client, std::promise<void>& done) {
  const locks::Lock lock = co_await client.later("demo", Mode::shared);
  std::puts("the second reader has it, beside the writer that was");
  done.set_value();
}

}  // namespace

int main() try {
  locks::Client first("", "first reader"), writer("", "writer"), second("", "second reader");

  locks::Lock read = first.acquire("demo", Mode::shared, obliging("the first reader"));
  std::puts("the first reader has it");
  locks::Lock write = writer.acquire("demo", Mode::exclusive, obliging("the writer"));
  std::puts("the writer has it");

  std::promise<void> done;
  read_later(second, done);
  done.get_future().wait();
  std::printf("the writer %s it; the first reader does not\n",
              write.is_held() ? "still holds" : "lost");
  return write.is_held() && !read.is_held() ? 0 : 1;
} catch (const std::exception& error) {
  std::fprintf(stderr, "%s\n", error.what());
  return 1;
}
