// Records what a check finds in a Report (fsck/scan/check.h). A *problem* is an inconsistency of
// the store. A *leak* is space without an owner, which is wasted but harmless. Every finding is
// counted, but only the first `max` descriptions of each kind are kept.
//
// Ownership  Borrows the report.
#pragma once

#include <string>
#include <utility>

#include "file_system/fsck/scan/check.h"

namespace plumeria::fsck {

class Findings {
 public:
  Findings(Report& report, std::size_t max) : report_(report), max_(max) {}

  void problem(std::string what) {
    ++report_.problem_count;
    if (report_.problems.size() < max_) report_.problems.push_back(std::move(what));
  }
  // For a problem that explains others. It goes before them, so that they cannot crowd it out.
  void cause(std::string what) {
    ++report_.problem_count;
    std::vector<std::string>& problems = report_.problems;
    if (causes_ < max_) problems.insert(problems.begin() + causes_++, std::move(what));
    if (problems.size() > max_) problems.pop_back();
  }
  void leak(std::string what) {
    ++report_.leak_count;
    if (report_.leaks.size() < max_) report_.leaks.push_back(std::move(what));
  }
  Report& report() { return report_; }

 private:
  Report& report_;
  const std::size_t max_;
  std::uint32_t causes_ = 0;  // at the front of the problems
};

}  // namespace plumeria::fsck
