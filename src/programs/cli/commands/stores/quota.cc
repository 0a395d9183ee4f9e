// plumeria quota set|show|list|remove
#include "schema/format/quota.h"

#include <absl/strings/str_cat.h>
#include <absl/strings/str_format.h>
#include <fcntl.h>

#include "programs/access/local/mounts.h"
#include "programs/access/local/quotas.h"
#include "programs/access/runtime.h"
#include "programs/cli/command.h"
#include "programs/cli/commands/commands.h"
#include "programs/cli/output/check_report.h"
#include "programs/cli/output/short_bytes.h"
#include "runtime/base/visible.h"
#include "runtime/os/file/host_file.h"

namespace plumeria::cli {
namespace {

constexpr std::uint64_t quota_limit_max = format::no_limit - 1;

struct QuotaArguments {
  Result<os::FileDescriptor> open_path() const { return os::open_file(path, O_PATH); }

  std::string path;
  admin::QuotaLimits limits;
};

std::string a_byte_limit(std::string& text) {
  if (text == "none") text = "0";
  return size_between(0, quota_limit_max, 1)(text);
}

// The units are powers of 1,000, as in setquota(8).
std::string an_inode_limit(std::string& text) {
  const std::optional<std::uint64_t> count = text == "none" ? 0 : parse_amount(text, 1000);
  if (!count || *count > quota_limit_max) {
    return absl::StrCat("\"", text, "\" is not a number of inodes (such as 5000, 200k or 1.5M)");
  }
  text = absl::StrCat(*count);
  return {};
}

std::string quota_columns(const stats::Quota::Resource& of, std::string (*text_of)(double)) {
  const std::string percent = absl::StrFormat("%.0f%%", 100 * of.fraction_used());
  return absl::StrFormat("%10s %11s %5s", text_of(static_cast<double>(of.used)),
                         of.limit ? text_of(static_cast<double>(*of.limit)) : "none",
                         of.limit ? percent : "-");
}

const char* state_of_walk(const stats::Quota& quota) {
  if (quota.is_removed) return " (partly removed; `plumeria quota remove` finishes)";
  return quota.is_unfinished ? " (partly counted; `plumeria quota set` finishes)" : "";
}

std::string quota_table(const std::vector<stats::Quota>& quotas) {
  const auto count = [](double number) { return absl::StrFormat("%.0f", number); };
  std::string text = "     bytes       limit  used      inodes       limit  used  directory\n";
  for (const stats::Quota& one : quotas) {
    absl::StrAppend(&text, quota_columns(one.bytes, short_bytes), "  ",
                    quota_columns(one.inodes, count), "  ",
                    one.path.empty() ? "-" : visible(one.path), state_of_walk(one), "\n");
  }
  return quotas.empty() ? "" : text;
}

// Shows how far a walk is, and stops it at a signal. A daemon that does not stop it within two
// seconds goes on without the command.
class WalkWatch {
 public:
  ~WalkWatch() { runtime_.signals.let_through(); }

  // Until the first call a signal has its ordinary effect, which ends a wait in the mount itself.
  bool operator()(std::uint64_t visited) {
    if (!is_stopped_) runtime_.signals.hold();
    if (visited > 0) shown_.progress("files visited", visited);
    if (const std::optional<int> signal = runtime_.signals.take()) {
      runtime_.end_soon(*signal);
      is_stopped_ = true;
    }
    return !is_stopped_;
  }

 private:
  access::Runtime runtime_;
  CheckProgress shown_{runtime_.executor};
  bool is_stopped_ = false;
};

Result<Exit> run_quota_set(QuotaArguments& arguments, Invocation& invocation) {
  if (!arguments.limits.bytes && !arguments.limits.inodes) {
    return fail(Errc::invalid, "--bytes or --inodes is required; `--bytes none` only counts");
  }
  TRY(const os::FileDescriptor directory, arguments.open_path());
  std::optional<WalkWatch> watch(std::in_place);
  TRY(const stats::Quota quota, access::set_quota(directory.get(), arguments.path, arguments.limits,
                                                  access::quota_timeout, std::ref(*watch)));
  watch.reset();
  if (quota.fraction_used() > 1) {
    complain("warning: " + arguments.path +
             " is above its limit, and cannot grow until it is below");
  }
  return invocation.show_value(quota_table({quota}), quota);
}

Result<Exit> run_quota_show(QuotaArguments& arguments, Invocation& invocation) {
  TRY(const os::FileDescriptor file, arguments.open_path());
  TRY(const stats::Quota quota, access::quota_of(file.get(), arguments.path));
  return invocation.show_value(quota_table({quota}), quota);
}

Result<Exit> run_quota_list(QuotaArguments& arguments, Invocation& invocation) {
  if (arguments.path.empty()) arguments.path = access::default_target().value_or(".");
  if (!access::may_be_path(arguments.path) || access::looks_like_address(arguments.path)) {
    return fail(Errc::invalid, arguments.path + " is no path; name a mount of that store");
  }
  TRY(const os::FileDescriptor file, arguments.open_path());
  TRY(const std::vector<stats::Quota> quotas, access::list_quotas(file.get(), arguments.path));
  return invocation.show_value(quota_table(quotas), quotas);
}

Result<Exit> run_quota_remove(QuotaArguments& arguments, Invocation& invocation) {
  TRY(const os::FileDescriptor directory, arguments.open_path());
  std::optional<WalkWatch> watch(std::in_place);
  TRY_STATUS(access::remove_quota(directory.get(), arguments.path, std::ref(*watch)));
  watch.reset();
  return invocation.show("", [&arguments](json::Coder to) { to.put("removed", arguments.path); });
}

void add_quota_set(Command parent) {
  Command command = parent.add(
      "set", "Give a directory a quota, or change its limits",
      "The first time it counts what is there, while the tree stays in use. A limit that is not\n"
      "given stays as it is.\n"
      "  plumeria quota set /mnt/project --bytes 10G --inodes 1M\n"
      "  plumeria quota set /mnt/project --inodes none\n");
  auto& arguments = command.runs(run_quota_set);
  command.argument("DIR", arguments.path, "a directory in a mount");
  command
      .option("--bytes", "SIZE", arguments.limits.bytes,
              "limit of the files' sizes, such as 500M or 1.5T; none or 0 for no limit")
      .convert(a_byte_limit);
  command
      .option("--inodes", "N", arguments.limits.inodes,
              "limit of their number, such as 200k or 1M; none or 0 for no limit")
      .convert(an_inode_limit);
  command.flag("--detach", arguments.limits.detaches,
               "take DIR out of the limit of a quota around it");
  add_json_flag(command);
}

void add_quota_show(Command parent) {
  Command command = parent.add("show", "Show the limits and the usage of a tree, without a walk",
                               "  plumeria quota show /mnt/project\n");
  command.argument("PATH", command.runs(run_quota_show).path,
                   "the directory, or anything below it");
  add_json_flag(command);
}

void add_quota_list(Command parent) {
  Command command =
      parent.add("list", "Show all quotas of a store", "  plumeria quota list /mnt\n");
  command.option("PATH", "", command.runs(run_quota_list).path,
                 "any path in a mount (default: the working directory's mount, or the only one)");
  add_json_flag(command);
}

void add_quota_remove(Command parent) {
  Command command = parent.add("remove", "Remove the quota of a directory, and keep its files",
                               "  plumeria quota remove /mnt/project\n");
  command.argument("DIR", command.runs(run_quota_remove).path, "the directory that has the quota");
  add_json_flag(command);
}

}  // namespace

void add_quota(Command parent) {
  Command group = parent.add_group(
      "quota", "Limit the bytes and inodes of directory trees",
      "All mounts together never exceed a limit: the call that would do so fails with EDQUOT.\n"
      "  plumeria quota set /mnt/project --bytes 10G --inodes 1M\n"
      "  plumeria quota show /mnt/project\n");
  for (const auto add : {add_quota_set, add_quota_show, add_quota_list, add_quota_remove})
    add(group);
}

}  // namespace plumeria::cli
