#include "programs/cli/command.h"

#include <absl/strings/ascii.h>
#include <absl/strings/numbers.h>
#include <absl/strings/str_cat.h>
#include <absl/strings/str_format.h>

#include <cstdio>

#include "programs/access/pool/ceph_access.h"
#include "programs/cli/output/short_bytes.h"
#include "runtime/base/number.h"
#include "runtime/os/http/http_server.h"
#include "runtime/os/net/address.h"

namespace plumeria::cli {
namespace {

std::optional<double> seconds_of_unit(std::string_view unit) {
  constexpr std::pair<std::string_view, double> units[] = {
      {"ms", 0.001}, {"s", 1}, {"m", 60}, {"min", 60}, {"h", 3600}, {"d", 86400}};
  for (const auto& [name, seconds] : units) {
    if (name == unit) return seconds;
  }
  return std::nullopt;
}

// Parses a plain number of seconds, or the sum of numbers that each have a unit.
std::optional<double> parse_seconds(const std::string& text) {
  double sum = 0;
  if (absl::SimpleAtod(text, &sum)) return sum;
  constexpr const char* of_number = "0123456789.";
  sum = 0;
  for (std::size_t at = 0;;) {
    const std::size_t unit_at = text.find_first_not_of(of_number, at);
    if (unit_at == text.npos) return std::nullopt;
    const std::size_t next = text.find_first_of(of_number, unit_at);
    const std::optional<double> unit = seconds_of_unit(text.substr(unit_at, next - unit_at));
    double number = 0;
    if (!unit || !absl::SimpleAtod(text.substr(at, unit_at - at), &number)) return std::nullopt;
    sum += number * *unit;
    if (next == text.npos) return sum;
    at = next;
  }
}

constexpr std::string_view unit_letters = "KMGTPE";

// 64M may also be written as 64MB, 64Mi, 64MiB or, as this program prints it, "64.0 MiB". 512 may
// be written as 512B.
std::optional<std::uint64_t> parse_size(const std::string& text) {
  std::string bare = absl::AsciiStrToUpper(text);
  if (bare.ends_with('B')) bare.pop_back();
  if (bare.size() > 1 && bare.back() == 'I' && unit_letters.find(bare.end()[-2]) != bare.npos) {
    bare.pop_back();
    if (bare.size() > 1 && bare.end()[-2] == ' ') bare.erase(bare.size() - 2, 1);
  }
  return parse_amount(bare, 1024);
}

// An odd limit is not rounded, or a size that is refused could seem to be within it.
std::string limit_text(std::uint64_t limit) {
  return limit % 1024 == 0 ? short_bytes(static_cast<double>(limit))
                           : absl::StrCat(limit, " bytes");
}

std::string what_is_wrong(const Status& status) { return status ? "" : status.error().what; }

}  // namespace

Exit Invocation::show(const std::string& text, json::Visit describe) const {
  return print(wants_json ? json::write(describe, json::Layout::indented) : text);
}

Exit print(std::string_view text) {
  std::fwrite(text.data(), 1, text.size(), stdout);
  return Exit::ok;
}

// ---- Options ----

void add_json_flag(Command command, const char* help) {
  command.flag("--json", command.invocation().wants_json, help);
}

void add_ceph_options(Command command) {
  access::Context& context = command.invocation().context;
  const auto add = [&](const std::string& name, const char* type, const char* help) {
    const auto set = [name, &context](const std::string& text) {
      access::set_ceph_option(name, text, context.ceph);
    };
    command.setting("--ceph-" + name, type, set, help).not_empty();
  };
  add("conf", "FILE",
      "for rados://: Ceph's configuration (default: CEPH_CONF, or /etc/ceph/ceph.conf)");
  add("user", "NAME", "for rados://: the Ceph user (default: as in CEPH_ARGS, or admin)");
  add("keyring", "FILE",
      "for rados://: the file with that user's key (default: as Ceph's configuration says)");
  if (command.has_option("--timeout")) return;
  const auto set = [&context](const std::string& text) { context.set_timeout(duration_of(text)); };
  command
      .setting("--timeout", "DURATION", set, "for rados://: how long to wait for the Ceph cluster")
      .convert(seconds_between(0.1, 86400))
      .shows_default("30s");
}

void add_data_pool_option(Command command) {
  command
      .option("--data-pool", "POOL", command.invocation().context.data_pool,
              "for a new store on rados://: a second pool for the data of large files, which may "
              "be erasure-coded")
      .not_empty();
}

void add_cleartext_options(Command command) {
  command
      .setting("--server-user", "USER", {},
               "without TLS, also trust this user's server on this machine, besides root's and "
               "your own")
      .check([](const std::string& user) { return what_is_wrong(access::trust_server_of(user)); });
  if (command.has_option("--insecure")) return;  // That of a daemon is for listening too.
  command.flag(
      "--insecure", [] { access::allow_insecure(os::all_servers); },
      "use a server on the network without TLS: anybody there can pass for it");
}

void add_tls_option(Command command) {
  access::Context& context = command.invocation().context;
  // If the variable is set but unusable, the command fails rather than connect without TLS.
  command.check_environment(access::tls_variable, [&context] {
    return what_is_wrong(context.identity.load_from_environment(context.tell));
  });
  command
      .setting("--tls", "DIRECTORY", {},
               "directory with this machine's certificate (see plumeria cert)")
      .check([&context](const std::string& directory) {
        return what_is_wrong(context.identity.load_named(directory, context.tell));
      });
}

void add_access_options(Command command) {
  add_ceph_options(command);
  add_tls_option(command);
  add_cleartext_options(command);
}

void add_launch_options(Command command, daemon::LaunchOptions& options, bool raises_priority) {
  options.raises_priority = raises_priority;
  options.complain = complain;
  options.exit_code_of = [](const Error& error) { return raw(exit_of(error)); };
  const Option foreground =
      command.flag("-f,--foreground", options.foreground,
                   "stay in the foreground and print messages to the terminal");
  command
      .option("--log", "FILE", options.log,
              "file that gets the daemon's messages, or \"syslog\" (not with --foreground); "
              "without it plumeria.log in /var/log, or for a user in ~/.local/state")
      .excludes(foreground);
  command.option("--pid-file", "FILE", options.pid_file,
                 "file that gets the number of the process");
  command
      .option("--nice", "N", options.nice,
              raises_priority
                  ? "priority, -20 (first) to 19; without it -10, or what nice(1) has set"
                  : "priority, -20 (first) to 19")
      .between(-20, 19);
}

void add_metrics_option(Command command, daemon::LaunchOptions& options) {
  command
      .option("--metrics", "ADDR:PORT", options.metrics,
              "offer metrics to Prometheus at this address; see plumeria-metrics(7)")
      .check(an_http_address);
  command.flag("--metrics-paths", options.metrics_have_paths,
               "label quotas by their paths too, for everybody who reaches that address");
}

void add_lock_options(Command command, std::string& store, std::string& table) {
  table = "default";
  command.option("--store", "STORE|HOST:PORT", store,
                 "its directory, a mount of it, rados://POOL/NAME, or HOST:PORT of `plumeria "
                 "serve` (default: the environment's PLUMERIA_STORE)");
  command.option("--table", "TABLE", table, "the table (namespace) of the lock")
      .not_empty()
      .shows_default();
}

void add_any_store(Command command, const char* name, std::string& store) {
  command.argument(name, store,
                   "a store, any path in a mount of one, or HOST[:PORT] of `plumeria serve`");
}

// ---- Values ----

Conversion seconds_between(double low, double high) {
  return [low, high](std::string& text) -> std::string {
    const std::optional<double> seconds = parse_seconds(text);
    if (!seconds) {
      return absl::StrCat("\"", text, "\" is not a duration (such as 30, 500ms, 3s, 5m, 2h or 1d)");
    }
    if (!(*seconds >= low && *seconds <= high)) {  // It may be NaN.
      return absl::StrCat("\"", text, "\" is not between ", low, " and ",
                          static_cast<std::uint64_t>(high), " seconds");
    }
    text = absl::StrFormat("%.3f", *seconds);
    return {};
  };
}

std::optional<std::uint64_t> parse_amount(std::string_view text, std::uint64_t base) {
  std::uint64_t unit = 1;
  const std::size_t letter =
      text.empty()
          ? text.npos
          : unit_letters.find(absl::ascii_toupper(static_cast<unsigned char>(text.back())));
  if (letter != text.npos) {
    for (std::size_t power = 0; power <= letter; ++power) unit *= base;
    text.remove_suffix(1);
  }
  const std::size_t point = text.find('.');
  const std::string whole(text.substr(0, point));
  const std::string decimals(point == text.npos ? "" : text.substr(point + 1));
  const std::string digits = whole + decimals;
  if (digits.empty() || digits.find_first_not_of("0123456789") != text.npos) return std::nullopt;
  if (point != text.npos && (unit == 1 || decimals.empty())) return std::nullopt;
  // Long multiplication from the last decimal on is exact, which a double is not. No step exceeds
  // ten units, which fit into 64 bits.
  std::uint64_t fraction = 0;
  for (auto digit = decimals.rbegin(); digit != decimals.rend(); ++digit) {
    fraction = (static_cast<std::uint64_t>(*digit - '0') * unit + fraction) / 10;
  }
  constexpr std::uint64_t most = ~std::uint64_t{0};
  std::uint64_t units = 0;
  if (!absl::SimpleAtoi("0" + whole, &units) || units > (most - fraction) / unit) return most;
  const std::uint64_t amount = units * unit + fraction;
  // Zero can mean "no limit", so nothing else is rounded down to it.
  if (amount == 0 && digits.find_first_not_of('0') != text.npos) return std::nullopt;
  return amount;
}

Conversion size_between(std::uint64_t low, std::uint64_t high, std::uint64_t multiple_of) {
  return [=](std::string& text) -> std::string {
    const std::optional<std::uint64_t> size = parse_size(text);
    const std::string it_is = absl::StrCat("\"", text, "\" is ");
    if (!size) return it_is + "not a size (such as 4096, 512K, 64M, 1.5G, 2T or 1P)";
    if (*size < low) return it_is + "too small; the least is " + limit_text(low);
    if (*size > high) return it_is + "too large; the most is " + limit_text(high);
    if (*size % multiple_of != 0) {
      return absl::StrCat(it_is, "not a multiple of ", multiple_of, " bytes");
    }
    text = absl::StrCat(*size);
    return {};
  };
}

std::string an_address(std::string& text) {
  const Result<std::string> absolute = os::absolute_address(text);
  if (!absolute) return absolute.error().what;
  text = *absolute;
  return {};
}

std::string an_http_address(const std::string& text) {
  return what_is_wrong(os::check_http_address(text));
}

Status check_lock_name(const lock::ProgramName& name) {
  if (lock::is_valid(name)) return {};
  return fail(Errc::invalid, "a name has 1 to 4096 bytes, the name of a table 1 to 255");
}

}  // namespace plumeria::cli
