#include "programs/observe/dashboard/health.h"

#include <absl/strings/ascii.h>
#include <absl/strings/str_cat.h>

#include <algorithm>

#include "schema/stats/outage.h"

namespace plumeria::observe {
namespace {

using Level = Health::Level;
using Findings = std::vector<Health>;

constexpr Duration long_wait = 5s;
constexpr std::uint64_t full_below = 1u << 20;  // bytes

std::string counted(std::size_t count, const char* thing) {
  return absl::StrCat(count, " ", thing, count == 1 ? "" : "s");
}

void check_space(const disk::Space& space, Findings& findings) {
  if (space.total == 0) return;
  const auto percent = static_cast<std::uint64_t>(100 * static_cast<double>(space.available) /
                                                  static_cast<double>(space.total));
  if (space.available < full_below) {
    findings.push_back({Level::critical, "The store is full"});
  } else if (space.inodes && space.inodes->available == 0) {
    findings.push_back({Level::critical, "The store is full: its host has no free inodes"});
  } else if (space.lacks_inodes()) {
    findings.push_back(
        {Level::warning, absl::StrCat("The store is nearly full: its host has ",
                                      counted(space.inodes->available, "free inode"))});
  } else if (space.lacks_bytes()) {
    findings.push_back(
        {Level::warning, absl::StrCat("The store is nearly full: ", percent, " % is available")});
  }
}

void check_lease(const stats::ClientView& mount, Findings& findings) {
  if (mount.state == "live" || mount.is_silent_beyond_lease()) return;  // See outage_warnings().
  const char* const what = mount.state == "silent"    ? " does not answer"
                           : mount.state == "evicted" ? " is being evicted"
                                                      : " has died, and is being recovered";
  findings.push_back({Level::warning, absl::StrCat("Mount ", mount.label, what)});
}

// A wait for a file lock is the applications' own business, however long it lasts.
void check_waits(const stats::Summary& summary, Findings& findings) {
  const auto longest = std::ranges::find_if(summary.waiting, [](const auto& waiting) {
    return !waiting.call.wants_file_lock && waiting.call.waited > long_wait;
  });
  if (longest == summary.waiting.end()) return;
  findings.push_back(
      {Level::warning, absl::StrCat("A call on ", longest->mount, " has waited ",
                                    longest->call.waited / 1s, " s for ", longest->call.path)});
}

void check_losses(const stats::ClientView& mount, Findings& findings) {
  if (!mount.figures || mount.figures->state.losses_of_changes == 0) return;
  findings.push_back(
      {Level::warning, absl::StrCat("Mount ", mount.label, " has lost unsynced changes")});
}

void check_scrub(const admin::ScrubResult& scrub, Findings& findings) {
  if (scrub.unreadable + scrub.damaged == 0) return;
  findings.push_back({Level::critical, "The last scrub has found: " + scrub.verdict()});
}

// Causes come before their effects, so that the first of the worst findings explains the most.
Findings find_trouble(const stats::ClusterView& view, const std::optional<disk::Space>& space) {
  Findings findings;
  const Level of_outage = stats::is_store_down(view) ? Level::critical : Level::warning;
  for (std::string& text : stats::outage_warnings(view)) {
    text.front() = absl::ascii_toupper(static_cast<unsigned char>(text.front()));
    findings.push_back({of_outage, text});
  }
  if (!view.replay_error.empty()) {
    findings.push_back({Level::critical, "A dead mount cannot be recovered: " + view.replay_error});
  }
  for (const stats::ClientView& client : view.clients) {
    if (client.is_mount) check_lease(client, findings);
  }
  if (view.is_rebuilding) {
    findings.push_back({Level::warning, "A new coordinator is waiting to hear from all mounts"});
  }
  check_waits(stats::summarize(view.clients), findings);
  if (space) check_space(*space, findings);
  for (const stats::ClientView& client : view.clients) check_losses(client, findings);
  return findings;
}

}  // namespace

Health assess(const stats::ClusterView& view, const std::optional<disk::Space>& space,
              const std::optional<admin::ScrubResult>& scrub) {
  Findings findings = find_trouble(view, space);
  if (scrub) check_scrub(*scrub, findings);
  if (!findings.empty()) {
    Health worst = *std::ranges::max_element(findings, {}, &Health::level);
    if (findings.size() > 1) {
      absl::StrAppend(&worst.text, " (and ", counted(findings.size() - 1, "more problem"), ")");
    }
    return worst;
  }
  const auto mounts =
      static_cast<std::size_t>(std::ranges::count_if(view.clients, &stats::ClientView::is_mount));
  if (mounts == 0) return {Level::ok, "Healthy: nothing is mounted"};
  return {Level::ok, absl::StrCat("Healthy: ", counted(mounts, "mount"), ", every lease is live")};
}

}  // namespace plumeria::observe
