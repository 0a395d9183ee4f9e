#include "cli/command.h"

#include <absl/strings/ascii.h>
#include <absl/strings/numbers.h>
#include <absl/strings/str_cat.h>
#include <absl/strings/str_format.h>

#include <cstdio>
#include <optional>
#include <utility>

#include "os/http/http_server.h"
#include "os/net/address.h"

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

}  // namespace

Exit exit_of(const Error& error) {
  switch (error.code) {
    case Errc::in_use:
    case Errc::busy:
      return Exit::in_use;
    case Errc::corrupt:
    case Errc::not_a_store:
    case Errc::version:
      return Exit::damaged;
    case Errc::unavailable:
      return Exit::unreachable;
    case Errc::invalid:
      return Exit::usage;
    default:
      return Exit::failed;
  }
}

std::string exit_codes() {
  return "Exit codes: 0 done; 1 failed; 2 wrong arguments; 3 in use; 4 damaged, foreign or of\n"
         "another version; 5 nobody answers; 6 repaired; 7 lease lost; 8 data seem to be missing.";
}

CLI::Validator seconds_between(double low, double high) {
  const auto convert = [low, high](std::string& text) -> std::string {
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
  return CLI::Validator(convert, "");
}

Duration duration_of(double seconds) {
  return std::chrono::round<std::chrono::milliseconds>(std::chrono::duration<double>(seconds));
}

CLI::Validator size_between(std::uint64_t low, std::uint64_t high, std::uint64_t multiple_of) {
  const auto convert = [=](std::string& text) -> std::string {
    const std::size_t digits = text.find_first_not_of("0123456789");
    const std::string unit = digits == text.npos ? "" : absl::AsciiStrToUpper(text.substr(digits));
    const std::size_t power = unit.empty() ? 0 : std::string_view("KMGT").find(unit[0]) + 1;
    std::uint64_t number = 0;
    const bool known =
        unit.empty() ||
        (power > 0 && (unit.size() == 1 || unit.substr(1) == "B" || unit.substr(1) == "IB"));
    if (!known || !absl::SimpleAtoi(text.substr(0, digits), &number) ||
        number > (~std::uint64_t{0} >> 10 * power)) {
      return absl::StrCat("\"", text, "\" is not a size (such as 4194304, 512K, 64M or 2G)");
    }
    number <<= 10 * power;
    if (number < low || number > high || number % multiple_of != 0) {
      return absl::StrCat("\"", text, "\" is not between ", low, " and ", high, " bytes",
                          multiple_of > 1 ? absl::StrCat(", in multiples of ", multiple_of) : "");
    }
    text = absl::StrCat(number);
    return {};
  };
  return CLI::Validator(convert, "");
}

CLI::Validator not_empty() {
  return CLI::Validator(
      [](const std::string& text) { return text.empty() ? "is empty" : std::string(); }, "");
}

CLI::Validator an_address() {
  const auto check = [](const std::string& text) {
    const Status is_address = os::check_address(text);
    return is_address ? std::string() : is_address.error().what;
  };
  return CLI::Validator(check, "");
}

CLI::Validator an_http_address() {
  const auto check = [](const std::string& text) {
    const Status is_address = os::check_http_address(text);
    return is_address ? std::string() : is_address.error().what;
  };
  return CLI::Validator(check, "");
}

void complain(std::string_view text) {
  std::fprintf(stderr, "plumeria: %.*s\n", static_cast<int>(text.size()), text.data());
}

Exit complain(const Error& error) {
  complain(error.message());
  return exit_of(error);
}

}  // namespace plumeria::cli
