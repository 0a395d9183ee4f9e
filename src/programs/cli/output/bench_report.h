// What `plumeria bench` has measured: as JSON for programs, as a table for people.
#pragma once

#include <string>
#include <vector>

#include "programs/bench/directory_bench.h"
#include "programs/bench/lock_bench.h"
#include "runtime/json/json.h"

namespace plumeria::cli {

// The members are documented in plumeria-bench(1).
void put_bench(json::Coder to, const bench::BenchPlan& plan,
               const std::vector<bench::Figure>& figures);
std::string bench_table(const bench::BenchPlan& plan, const std::vector<bench::Figure>& figures);

void put_bench(json::Coder to, const std::vector<bench::LockFigure>& parts);
std::string bench_table(const std::vector<bench::LockFigure>& parts);

}  // namespace plumeria::cli
