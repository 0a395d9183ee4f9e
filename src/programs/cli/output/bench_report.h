// What `plumeria bench` has measured: as JSON for programs, as a table for people.
#pragma once

#include <string>
#include <vector>

#include "programs/access/programs/lock_bench.h"
#include "runtime/json/json.h"
#include "runtime/os/bench/directory_bench.h"

namespace plumeria::cli {

// The members are documented in plumeria-bench(1).
void put_bench(json::Coder to, const os::BenchPlan& plan, const std::vector<os::Figure>& figures);
std::string bench_table(const os::BenchPlan& plan, const std::vector<os::Figure>& figures);

void put_bench(json::Coder to, const std::vector<access::LockFigure>& parts);
std::string bench_table(const std::vector<access::LockFigure>& parts);

}  // namespace plumeria::cli
