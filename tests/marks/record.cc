// Linked to every program of the tests. If PLUMERIA_MARKS names a file, the program writes there at
// its end how often it has reached each mark of base/testing/rare.h. check.py reads those files.
#include <cstdlib>
#include <fstream>

#include "runtime/base/testing/rare.h"

namespace plumeria {
namespace {

struct MarkRecorder {
  ~MarkRecorder() {
    const char* const path = std::getenv("PLUMERIA_MARKS");
    if (path == nullptr) return;
    std::ofstream file(path);
    for (const RareMark* mark = rare_marks(); mark != nullptr; mark = mark->next()) {
      file << mark->times() << ' ' << mark->text() << '\n';
    }
  }
};
const MarkRecorder mark_recorder;

}  // namespace
}  // namespace plumeria
