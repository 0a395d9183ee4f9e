// Blocks all signals in the calling thread for as long as it lives. A thread that is started
// meanwhile keeps them blocked, and so never takes a signal that is meant for another one.
#pragma once

#include <pthread.h>

#include <csignal>

#include "runtime/base/check.h"

namespace plumeria::os {

class BlockedSignals {
 public:
  BlockedSignals() {
    sigset_t all;
    sigfillset(&all);
    CHECK(pthread_sigmask(SIG_SETMASK, &all, &before_) == 0);
  }
  ~BlockedSignals() { CHECK(pthread_sigmask(SIG_SETMASK, &before_, nullptr) == 0); }
  BlockedSignals(const BlockedSignals&) = delete;
  BlockedSignals& operator=(const BlockedSignals&) = delete;

 private:
  sigset_t before_{};
};

}  // namespace plumeria::os
