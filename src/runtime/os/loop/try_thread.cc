#include "runtime/os/loop/try_thread.h"

#include <string>
#include <system_error>
#include <utility>

namespace plumeria::os {

Result<std::thread> try_thread(std::function<void()> run) {
  try {
    return std::thread(std::move(run));
  } catch (const std::system_error& error) {
    return fail(Errc::io, std::string("cannot make a thread: ") + error.what());
  }
}

}  // namespace plumeria::os
