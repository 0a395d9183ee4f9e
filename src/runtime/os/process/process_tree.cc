#include "runtime/os/process/process_tree.h"

#include <sys/prctl.h>
#include <unistd.h>

#include <algorithm>
#include <charconv>
#include <csignal>
#include <filesystem>
#include <fstream>
#include <map>
#include <set>
#include <sstream>
#include <string>

namespace plumeria::os {

void adopt_orphans() { ::prctl(PR_SET_CHILD_SUBREAPER, 1); }

std::vector<pid_t> descendants(const std::vector<pid_t>& spared, pid_t guard) {
  std::multimap<pid_t, pid_t> children;
  std::error_code error;
  for (const auto& entry : std::filesystem::directory_iterator("/proc", error)) {
    const std::string name = entry.path().filename();
    pid_t pid = 0;
    if (std::from_chars(name.data(), name.data() + name.size(), pid).ec != std::errc{}) continue;
    if (std::ranges::count(spared, pid) > 0) continue;
    std::ifstream file(entry.path() / "stat");
    std::string text;
    std::getline(file, text, '\0');
    // "pid (name) state parent …"; a name may have anything in it.
    const std::size_t end = text.rfind(')');
    if (end == std::string::npos) continue;
    std::istringstream rest(text.substr(end + 1));
    char state = 0;
    pid_t parent = 0;
    if (!(rest >> state >> parent) || state == 'X') continue;
    // A process whose first thread has ended looks like a zombie, but has further threads.
    if (state != 'Z' || std::filesystem::hard_link_count(entry.path() / "task", error) > 3) {
      children.emplace(parent, pid);
    }
  }
  std::vector<pid_t> all = {::getpid()};
  for (std::size_t i = 0; i < all.size(); ++i) {
    const auto [from, to] = children.equal_range(all[i]);
    for (auto child = from; child != to; ++child) all.push_back(child->second);
  }
  all.erase(all.begin());
  std::erase(all, guard);
  return all;
}

void signal_descendants(int number, const std::vector<pid_t>& spared, pid_t guard) {
  // After any other signal a process may keep forking faster than its children can be found.
  const bool halts = number == SIGSTOP || number == SIGKILL;
  std::set<pid_t> told;
  for (bool found = true; found;) {
    found = false;
    for (const pid_t pid : descendants(spared, guard)) {
      if (!told.insert(pid).second) continue;
      ::kill(pid, number);
      found = halts;
    }
  }
}

}  // namespace plumeria::os
