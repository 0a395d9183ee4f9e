// The workloads of plumeria-scale. docs/design/scaling.md, "The simulator's model", says what each
// does. They follow figures 5 to 9 of the Frangipani paper, and add what the coordinator has to do.
//
// Each builds a cluster of its own, and returns its figures. Equal experiments give equal figures,
// but for the memory. An error means that a call failed, or that a mount lost its lease.
#pragma once

#include <vector>

#include "runtime/base/coro/task.h"
#include "runtime/base/result.h"
#include "sim/scale/application.h"
#include "sim/scale/experiment.h"

namespace plumeria::sim::scale {

using Figures = Result<std::vector<Figure>>;

// andrew.cc
Figures run_andrew(const Experiment& experiment);
// The first phase of that workload: makes a tree of sources in the mount's own directory.
Task<Status> unpack_tree(Application* application, const Experiment* experiment);

// throughput.cc
Figures run_read(const Experiment& experiment);
Figures run_write(const Experiment& experiment);
Figures run_readers(const Experiment& experiment);
Figures run_writers(const Experiment& experiment);
// All mounts have opened one new file. Each writes a part of its own once, syncs and closes.
Figures run_checkpoint(const Experiment& experiment);

// coordination.cc
Figures run_idle(const Experiment& experiment);
Figures run_recovery(const Experiment& experiment);
Figures run_failover(const Experiment& experiment);
// tests/e2e/pool/many_mounts_test.py has real mounts do the same, and compares the counts.
Figures run_lifecycle(const Experiment& experiment);

}  // namespace plumeria::sim::scale
