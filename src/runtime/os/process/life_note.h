// A file by which a process learns that its predecessor on this machine is dead. Each process
// writes a short text, its *note*, into the file, and removes the file when it ends in order. So a
// note that is found was left by a process that died.
//
// The writer keeps the file locked with flock(2), so whoever gets the lock knows that the writer
// has ended. That holds across PID namespaces. A note counts only in the file and the boot in
// which it was written, because the writer of a copied note may be alive.
//
// Threads     Any.
// Errors      None. If the file cannot be had, or its writer lives, no note is read or written.
#pragma once

#include <string>

#include "runtime/os/file/host_file.h"

namespace plumeria::os {

class LifeNote {
 public:
  // Replaces the note of a dead process with `text`, which has a few bytes.
  LifeNote(std::string path, const std::string& text);
  ~LifeNote();  // removes it
  LifeNote(const LifeNote&) = delete;
  LifeNote& operator=(const LifeNote&) = delete;

  // The text that a dead process has left; empty if there was none.
  const std::string& of_predecessor() const { return of_predecessor_; }

 private:
  const std::string path_;
  FileDescriptor file_;
  std::string of_predecessor_;
};

}  // namespace plumeria::os
