// While one of these lives, the lines that its thread logs are dropped. Other threads log as usual.
#pragma once

namespace plumeria {

class MutedLog {
 public:
  MutedLog() { ++depth_; }
  ~MutedLog() { --depth_; }
  MutedLog(const MutedLog&) = delete;
  MutedLog& operator=(const MutedLog&) = delete;

  static bool is_muted() { return depth_ > 0; }

 private:
  static inline thread_local int depth_ = 0;
};

}  // namespace plumeria
