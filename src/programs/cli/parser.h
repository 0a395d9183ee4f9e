// Declares and parses the command line. This is a narrow front of CLI11, which takes so long to
// compile that only parser.cc includes it.
//
// Ownership  Command and Option are handles into their Parser. A variable that an option fills in
//            outlives Parser::run().
#pragma once

#include <cstdint>
#include <functional>
#include <memory>
#include <optional>
#include <string>
#include <variant>
#include <vector>

#include "programs/cli/exit.h"
#include "runtime/base/time.h"

namespace CLI {
class App;
class Option;
}  // namespace CLI

namespace plumeria::cli {

struct Invocation;  // cli/command.h

// Both return what is wrong with a value, or an empty text.
using Check = std::function<std::string(const std::string&)>;
using Conversion = std::function<std::string(std::string&)>;

class Option {
 public:
  explicit Option(CLI::Option* option) : option_(option) {}

  Option required();
  Option excludes(Option other);
  Option one_at_a_time();  // for a list: each use of the option adds one value
  Option hidden();
  Option in_usage_as(const char* text);  // for a positional argument, instead of [NAME]
  Option shows_default();                // the variable's present value
  Option shows_default(const std::string& text);

  Option check(Check check);
  Option convert(Conversion conversion);
  Option not_empty();
  // The help does not show the range, so the option's text should tell a range that matters.
  Option between(int low, int high);
  Option between(std::uint64_t low, std::uint64_t high);
  // The help lists the choices in place of the option's type, if that is empty.
  Option one_of(const std::vector<std::string>& choices);

 private:
  CLI::Option* option_;
};

class Parser;

class Command {
 public:
  using Setter = std::function<void(const std::string&)>;

  Command(Parser& parser, CLI::App* app) : parser_(&parser), app_(app) {}

  // Both add a subcommand, whose help ends with `details` and the exit codes.
  Command add(const char* name, const char* summary, const std::string& details);
  Command add_group(const char* name, const char* summary, const std::string& details);
  void footer(const std::string& text);  // replaces that end; see Help::details in cli/help.h
  // Returns a handle whose new subcommands the help lists under this heading.
  Command under(const char* heading) const;

  // Has `run` called if this is the command that was given. An error is printed, and decides the
  // exit code. Returns the arguments for the options to fill in.
  template <class Arguments>
  Arguments& runs(Result<Exit> (*run)(Arguments&, Invocation&)) {
    const auto arguments = std::make_shared<Arguments>();
    on_run([run, arguments, &shared = invocation()] { return run(*arguments, shared); });
    return *arguments;
  }
  void on_run(std::function<Result<Exit>()> run);
  // `wrong` is called before the command's arguments are parsed, and returns what a Check does.
  void check_environment(const char* variable, std::function<std::string()> wrong);
  Invocation& invocation();

  // `type` stands for the value in the help. A Duration needs the conversion seconds_between().
  template <class T>
  Option option(const char* name, const char* type, T& variable, const char* help) {
    return declare(name, type, &variable, help);
  }
  // An option whose value goes to a function. That may be empty.
  Option setting(const std::string& name, const char* type, const Setter& set, const char* help);
  // A positional argument that must be given.
  Option argument(const char* name, std::string& variable, const char* help);
  Option flag(const char* name, bool& variable, const char* help);
  Option flag(const char* name, const std::function<void()>& act, const char* help);
  bool has_option(const char* name) const;
  // Whether the command line has this option, or one that excludes it.
  bool is_decided(const std::string& name) const;
  // For the command that is running: acts as if this option had been given, in place of any former
  // value. Returns what is wrong, or an empty text. Requires: has_option(name).
  std::string set_option(const std::string& name, const std::optional<std::string>& value);

 private:
  using Variable = std::variant<std::string*, std::vector<std::string>*, int*, std::uint64_t*,
                                Duration*, std::optional<int>*, std::optional<std::uint32_t>*,
                                std::optional<std::uint64_t>*, std::optional<Duration>*>;
  Option declare(const char* name, const char* type, Variable variable, const char* help);

  Parser* parser_;
  CLI::App* app_;
  const char* heading_ = "Commands";
};

class Parser {
 public:
  Parser(const char* summary, const std::string& version, Invocation& invocation);
  ~Parser();

  Command root() { return {*this, app_.get()}; }
  // Runs the command, or prints the help that is asked for, or what is wrong. `prepare` is called
  // first. Like the command it may let an exception of the standard library through.
  Exit run(int argc, char** argv, void (*prepare)());

 private:
  friend class Command;
  Exit print_help(const std::vector<std::string>& words) const;

  const std::unique_ptr<CLI::App> app_;
  Invocation& invocation_;
  Exit exit_ = Exit::ok;
};

// Converts what seconds_between() has made of a duration.
Duration duration_of(const std::string& seconds);

}  // namespace plumeria::cli
