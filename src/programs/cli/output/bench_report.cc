#include "programs/cli/output/bench_report.h"

#include <absl/strings/str_cat.h>
#include <absl/strings/str_format.h>

namespace plumeria::cli {
namespace {

// Formats 1234567 as 1,234,567. Small rates get decimal places.
std::string rate_text(double rate) {
  if (rate < 100) return absl::StrFormat("%.1f", rate);
  std::string digits = absl::StrFormat("%.0f", rate);
  for (std::size_t at = digits.size(); at > 3; at -= 3) digits.insert(at - 3, 1, ',');
  return digits;
}

std::string time_text(double microseconds) {
  if (microseconds < 10'000) {
    return absl::StrFormat("%.*f us", microseconds < 100 ? 1 : 0, microseconds);
  }
  return microseconds < 10e6 ? absl::StrFormat("%.1f ms", microseconds / 1e3)
                             : absl::StrFormat("%.1f s", microseconds / 1e6);
}

void put_figure(json::Coder to, const bench::Figure& figure) {
  to.put("group", figure.group);
  to.put("name", figure.name);
  to.put("unit", figure.unit + "/s");
  to.put("rate", figure.rate);
  to.put("calls", figure.calls);
  to.put("seconds", figure.seconds);
  to.put("median_us", figure.median_us);
  to.put("p99_us", figure.p99_us);
  to.put("max_us", figure.max_us);
}

void put_part(json::Coder to, bench::LockFigure part) {
  to.put("name", part.name);
  to.put("count", part.count);
  to.put("per_second", part.per_second);
  to.sparse("p50_us", part.p50_us);
  to.sparse("p99_us", part.p99_us);
}

}  // namespace

void put_bench(json::Coder to, const bench::BenchPlan& plan,
               const std::vector<bench::Figure>& figures) {
  to.put("directory", plan.directory);
  to.put("threads", plan.threads);
  to.put("files", plan.files);
  to.put("size", plan.size);
  to.member("figures").put_each(figures, put_figure);
}

std::string bench_table(const bench::BenchPlan& plan, const std::vector<bench::Figure>& figures) {
  std::string text =
      absl::StrFormat("%s: %d thread%s, %d files, large files of %d MiB\n", plan.directory,
                      plan.threads, plan.threads == 1 ? "" : "s", plan.files, plan.size >> 20);
  std::string group;
  for (const bench::Figure& figure : figures) {
    if (figure.group != group) {
      absl::StrAppendFormat(&text, "\n%-22s %12s %-12s %10s %10s %10s\n", figure.group, "rate", "",
                            "median", "99 %", "slowest");
      group = figure.group;
    }
    absl::StrAppendFormat(&text, "  %-20s %12s %-12s %10s %10s %10s\n", figure.name,
                          rate_text(figure.rate), absl::StrCat(figure.unit, "/s"),
                          time_text(figure.median_us), time_text(figure.p99_us),
                          time_text(figure.max_us));
  }
  return text;
}

void put_bench(json::Coder to, const std::vector<bench::LockFigure>& parts) {
  to.member("parts").put_each(parts, put_part);
}

std::string bench_table(const std::vector<bench::LockFigure>& parts) {
  std::string text = absl::StrFormat("%-36s%12s%10s%10s\n", "", "a second", "p50 us", "p99 us");
  for (const bench::LockFigure& part : parts) {
    absl::StrAppendFormat(&text, "%-36s%12.0f", part.name, part.per_second);
    if (part.p50_us) absl::StrAppendFormat(&text, "%10.1f%10.1f", *part.p50_us, *part.p99_us);
    text += "\n";
  }
  return text;
}

}  // namespace plumeria::cli
