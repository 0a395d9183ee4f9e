// Who this process is, and what it has got from whoever started it: terminal, limits, environment.
//
// Threads  Any, but for pass_on_variable().
// Errors   None: what cannot be found out has a harmless answer.
#pragma once

#include <cstddef>
#include <cstdio>
#include <string>

namespace plumeria::os {

int process_id();
std::string host_name();
// "HOST:PID WHAT", by which people find this process; without `what`, the name of the program.
std::string process_label(const std::string& what = {});

// Grows in the child of each fork that follows the first call. What was made at another depth is
// an ancestor's: its threads do not exist here, and its mutexes may be locked for ever.
int fork_depth();

// Opens /dev/null in place of those of the three that are closed. Else a file of a store could get
// the number of standard error, and all messages with it.
void fill_standard_descriptors();
bool is_terminal(std::FILE* stream);

// Allows this process as many open files as it may have.
void raise_open_files_max();
std::size_t open_files_max();

// Puts it into the environment, for the programs that this process starts or becomes. No other
// thread may read the environment meanwhile.
void pass_on_variable(const char* name, const std::string& value);

}  // namespace plumeria::os
