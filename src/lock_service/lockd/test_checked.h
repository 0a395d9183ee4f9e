// For tests: a table whose invariants are checked after every step.
#pragma once

#include <memory>

namespace plumeria::lockd {

template <class Table>
class Checked {
 public:
  template <class... Arguments>
  explicit Checked(Arguments... arguments) : table_(arguments...) {}

  // The check comes at the end of the expression that has the call.
  auto operator->() { return std::unique_ptr<Table, Check>(&table_); }

 private:
  struct Check {
    void operator()(const Table* table) const { table->check_invariants(); }
  };
  Table table_;
};

}  // namespace plumeria::lockd
