// The identity of this process, and what it has inherited: terminal, limits and environment.
//
// Threads     Any, except for the changes of the environment.
// Errors      None. A value that cannot be determined is replaced by a harmless one.
#pragma once

#include <cstddef>
#include <cstdint>
#include <cstdio>
#include <string>

namespace plumeria::os {

int process_id();
// The effective ids.
std::uint32_t user_id();
std::uint32_t group_id();
std::string host_name();
// The random text that the kernel draws at each boot; empty if it cannot be read.
std::string boot_id();
// A number that is the same for all processes of one network namespace, until the machine is
// restarted.
std::uint64_t network_stack_id();
// Returns "HOST:PID WHAT", by which people can find this process. `what` defaults to the name of
// the program.
std::string process_label(const std::string& what = {});

// A counter that grows in the child of every fork after the first call. An object created at
// another depth belongs to an ancestor: its threads do not exist here, and its mutexes may be
// locked for ever.
int fork_depth();

// Opens /dev/null for each closed standard descriptor. Otherwise a file of a store could get the
// number of standard error, and messages would be written into it.
void fill_standard_descriptors();
bool is_terminal(std::FILE* stream);
// Waits for a line of standard input, and returns it without its newline; empty at the end.
std::string read_line();

// The oom_score_adj that a daemon gives itself, so that the kernel kills other processes first when
// memory runs out.
constexpr int daemon_oom_score_adj = -999;
// Removes that protection from the process `child`, which has inherited it. For children that the
// store does not depend on.
void drop_oom_protection(int child);

// Raises the limit on open files as far as this process may.
void raise_open_files_max();
std::size_t open_files_max();

// Sets an environment variable for the programs that this process starts or executes. No other
// thread may read the environment meanwhile.
void pass_on_variable(const char* name, const std::string& value);
// Removes an environment variable. No other thread may read the environment meanwhile.
void withhold_variable(const char* name);

}  // namespace plumeria::os
