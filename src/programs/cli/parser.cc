#include "programs/cli/parser.h"

#include <absl/strings/numbers.h>
#include <absl/strings/str_cat.h>
#include <absl/strings/str_join.h>

#include <CLI/CLI.hpp>
#include <algorithm>
#include <chrono>
#include <cstdio>
#include <limits>

#include "programs/cli/command.h"
#include "programs/cli/help.h"

namespace plumeria::cli {
namespace {

// ---- What is declared ----

// CLI11 has nothing but an empty group to say that an option is hidden.
std::vector<const CLI::Option*> visible_options(const CLI::App& app) {
  return app.get_options([](const CLI::Option* one) { return !one->get_group().empty(); });
}

std::vector<const CLI::App*> declared_subcommands(const CLI::App& app) {
  return app.get_subcommands([](const CLI::App*) { return true; });
}

const CLI::App* find_subcommand(const CLI::App& app, const std::string& name) {
  const auto found =
      app.get_subcommands([&name](const CLI::App* one) { return one->get_name() == name; });
  return found.empty() ? nullptr : found.front();
}

// Whether the command does nothing by itself, as `plumeria` and `plumeria snapshot`.
bool is_group(const CLI::App& app) {
  return app.get_parent() == nullptr || app.get_require_subcommand_min() > 0;
}

// Such as "plumeria snapshot list".
std::string full_name(const CLI::App& app) {
  const CLI::App* const parent = app.get_parent();
  return parent == nullptr ? app.get_name() : full_name(*parent) + " " + app.get_name();
}

// ---- Help ----

std::string argument_in_usage(const CLI::Option& argument) {
  if (!argument.get_option_text().empty()) return argument.get_option_text();
  const std::string name =
      argument.get_name(/*positional=*/true) + (argument.get_expected_max() > 1 ? "..." : "");
  return argument.get_required() ? name : "[" + name + "]";
}

HelpRow row_of_option(const CLI::Option& option) {
  std::vector<std::string> names;
  for (const std::string& name : option.get_snames()) names.push_back("-" + name);
  for (const std::string& name : option.get_lnames()) names.push_back("--" + name);
  HelpRow row{"Options", absl::StrJoin(names, ", "), option.get_description()};
  if (option.get_expected_max() == 0) return row;  // a flag
  const bool is_also_argument = option.get_positional();
  row.term += " " + (is_also_argument ? option.get_name(true) : option.get_type_name());
  if (option.get_expected_max() > 1) row.meaning += "; it can be repeated";
  if (!option.get_default_str().empty()) {
    row.meaning += " (default: " + option.get_default_str() + ")";
  }
  return row;
}

Help help_of(const CLI::App& app) {
  Help help{.summary = app.get_description(), .details = app.get_footer()};
  for (const CLI::App* one : declared_subcommands(app)) {
    help.rows.push_back({one->get_group(), one->get_name(), one->get_description()});
  }
  const bool has_subcommands = !help.rows.empty();
  std::string usage = full_name(app) + " [OPTIONS]";
  for (const CLI::Option* one : visible_options(app)) {
    if (!one->get_positional()) continue;
    usage += " " + argument_in_usage(*one);
    help.rows.push_back({"Arguments", one->get_name(/*positional=*/true), one->get_description()});
  }
  for (const CLI::Option* one : visible_options(app)) {
    if (one->nonpositional()) help.rows.push_back(row_of_option(*one));
  }
  if (!is_group(app)) help.usages.push_back(usage);
  if (has_subcommands) help.usages.push_back(full_name(app) + " COMMAND ...");
  return help;
}

// ---- Mistakes ----

std::string with_suggestion(const std::string& text, const std::string& word,
                            const std::vector<std::string>& names) {
  const std::string meant = nearest_name(word, names);
  return meant.empty() ? text : absl::StrCat(text, "; did you mean ", meant, "?");
}

// Prints `text`, and the subcommands that `app` has. `word` has been given instead of one.
Exit wrong_command(const CLI::App& app, const std::string& text, const std::string& word = "") {
  std::vector<std::string> names;
  for (const CLI::App* one : declared_subcommands(app)) names.push_back(one->get_name());
  complain(with_suggestion(text, word, names));
  if (!names.empty()) {
    const std::string list =
        absl::StrCat("the commands of ", full_name(app), " are: ", absl::StrJoin(names, ", "));
    for (const std::string& line : wrap(list, help_width - sizeof("plumeria:"))) complain(line);
  }
  complain(absl::StrCat("see ", full_name(app), " --help"));
  return Exit::usage;
}

Exit unknown_option(const CLI::App& app, const std::string& word) {
  const std::string given = word.substr(0, word.find('='));
  std::vector<std::string> names;
  for (const CLI::Option* one : visible_options(app)) {
    for (const std::string& name : one->get_lnames()) names.push_back("--" + name);
  }
  std::string text = "unknown option " + given;
  if (is_group(app)) text += " (the options of a command stand after it)";
  return wrong_usage(with_suggestion(text, given, names), full_name(app));
}

// The first word of the command line that no command has a use for, or else the innermost command.
struct Leftover {
  const CLI::App* command = nullptr;
  std::optional<std::string> word;

  bool is_option() const { return word && word->starts_with('-'); }
  bool is_unknown_command() const { return word && !is_option() && is_group(*command); }
};

Leftover find_leftover(const CLI::App& app) {
  for (const std::string& word : app.remaining()) {
    if (word != "--") return {&app, word};
  }
  const std::vector<CLI::App*> given = app.get_subcommands();
  return given.empty() ? Leftover{&app, {}} : find_leftover(*given.front());
}

// A word that is left over comes first, because it is often the reason why another is missing.
Exit missing_or_unknown(const Leftover& left, const std::string& what_is_missing) {
  const CLI::App& command = *left.command;
  if (left.is_option()) return unknown_option(command, *left.word);
  if (left.word) {
    const char* const what = is_group(command) ? "unknown command " : "unexpected argument ";
    return wrong_command(command, what + *left.word, *left.word);
  }
  if (is_group(command)) return wrong_command(command, "a command is required");
  return wrong_usage(what_is_missing, full_name(command));
}

// ---- Values ----

// By itself, CLI11 would read 010 as eight.
template <class Number>
std::string to_decimal(std::string& text) {
  Number number = 0;
  if (!absl::SimpleAtoi(text, &number)) {
    using Limits = std::numeric_limits<Number>;
    const bool is_too_large = !text.empty() && text.find_first_not_of("0123456789") == text.npos;
    return absl::StrCat("\"", text, "\" is ",
                        is_too_large        ? "too large"
                        : Limits::is_signed ? "not a whole number"
                                            : "not a whole number of 0 or more");
  }
  text = absl::StrCat(number);
  return {};
}

template <class Number>
Check a_number_between(Number low, Number high) {
  return [low, high](const std::string& text) {
    Number number = 0;
    if (absl::SimpleAtoi(text, &number) && number >= low && number <= high) return std::string();
    return absl::StrCat("\"", text, "\" is not between ", low, " and ", high);
  };
}

template <class T>
CLI::Option* bind_option(CLI::App& app, const char* name, T* variable, const char* help) {
  if constexpr (std::is_assignable_v<T&, Duration>) {
    const auto set = [variable](const std::string& text) { *variable = duration_of(text); };
    const auto seconds = std::optional<Duration>(*variable).value_or(0s) / 1s;
    return app.add_option_function<std::string>(name, set, help)->default_function([seconds] {
      return absl::StrCat(seconds, "s");
    });
  } else {
    CLI::Option* const option = app.add_option(name, *variable, help);
    using Value = typename decltype(std::optional(*variable))::value_type;
    // A conversion that is added later runs earlier, so a size has lost its unit by now.
    if constexpr (std::is_integral_v<Value>) Option(option).convert(to_decimal<Value>);
    return option;
  }
}

}  // namespace

Duration duration_of(const std::string& seconds) {
  const std::chrono::duration<double> exact(std::strtod(seconds.c_str(), nullptr));
  return std::chrono::round<std::chrono::milliseconds>(exact);
}

Option Option::required() { return Option(option_->required()); }
Option Option::excludes(Option other) { return Option(option_->excludes(other.option_)); }
Option Option::one_at_a_time() { return Option(option_->allow_extra_args(false)); }
Option Option::hidden() { return Option(option_->group("")); }
Option Option::shows_default() { return Option(option_->capture_default_str()); }
Option Option::shows_default(const std::string& text) { return Option(option_->default_str(text)); }
Option Option::check(Check check) { return Option(option_->check(std::move(check))); }
Option Option::in_usage_as(const char* text) { return Option(option_->option_text(text)); }
Option Option::between(int low, int high) { return check(a_number_between(low, high)); }

Option Option::between(std::uint64_t low, std::uint64_t high) {
  return check(a_number_between(low, high));
}

Option Option::convert(Conversion conversion) {
  return Option(option_->transform(CLI::Validator(std::move(conversion), "")));
}

Option Option::not_empty() {
  return check([](const std::string& text) { return text.empty() ? "is empty" : ""; });
}

Option Option::one_of(const std::vector<std::string>& choices) {
  if (option_->get_type_name().empty()) option_->type_name(absl::StrJoin(choices, "|"));
  return check([choices](const std::string& text) {
    if (std::ranges::count(choices, text) > 0) return std::string();
    return absl::StrCat("\"", text, "\" is not one of ", absl::StrJoin(choices, ", "));
  });
}

Command Command::add(const char* name, const char* summary, const std::string& details) {
  const std::string footer = absl::StrCat(details, "\n", exit_codes());
  return {*parser_, app_->add_subcommand(name, summary)->group(heading_)->footer(footer)};
}

Command Command::under(const char* heading) const {
  Command handle = *this;
  handle.heading_ = heading;
  return handle;
}

Command Command::add_group(const char* name, const char* summary, const std::string& details) {
  return {*parser_, add(name, summary, details).app_->require_subcommand(1)};
}

void Command::footer(const std::string& text) { app_->footer(text); }

void Command::on_run(std::function<Result<Exit>()> run) {
  app_->callback([*this, run = std::move(run)] {
    if (!app_->get_subcommands().empty()) return;
    const Result<Exit> exit = run();
    parser_->exit_ = exit ? *exit : complain(exit.error());
  });
}

void Command::check_environment(const char* variable, std::function<std::string()> wrong) {
  app_->preparse_callback([variable, check = std::move(wrong)](std::size_t) {
    if (const std::string why = check(); !why.empty()) throw CLI::ValidationError(variable, why);
  });
}

Invocation& Command::invocation() { return parser_->invocation_; }

Option Command::declare(const char* name, const char* type, Variable variable, const char* help) {
  const auto bind = [&](auto* typed) { return bind_option(*app_, name, typed, help); };
  return Option(std::visit(bind, variable)->type_name(type));
}

Option Command::setting(const std::string& name, const char* type, const Setter& set,
                        const char* help) {
  CLI::Option* const option = set ? app_->add_option_function<std::string>(name, set, help)
                                  : app_->add_option(name)->description(help);
  return Option(option->type_name(type));
}

Option Command::argument(const char* name, std::string& variable, const char* help) {
  return option(name, "", variable, help).required().not_empty();
}

Option Command::flag(const char* name, bool& variable, const char* help) {
  return Option(app_->add_flag(name, variable, help));
}

Option Command::flag(const char* name, const std::function<void()>& act, const char* help) {
  return Option(app_->add_flag_callback(name, act, help));
}

bool Command::has_option(const char* name) const {
  return app_->get_option_no_throw(name) != nullptr;
}

bool Command::is_decided(const std::string& name) const {
  const CLI::Option* const option = app_->get_option_no_throw(name);
  const auto is_given = [](const CLI::Option* one) { return !one->empty(); };
  return option != nullptr &&
         (is_given(option) || std::ranges::any_of(option->get_excludes(), is_given));
}

std::string Command::set_option(const std::string& name, const std::optional<std::string>& value) {
  CLI::Option& option = *app_->get_option(name);
  const bool is_flag = option.get_expected_max() == 0;
  if (is_flag && value) return name + " takes no value";
  if (!is_flag && value.value_or("").empty()) return name + " needs a value";
  for (const CLI::Option* other : option.get_excludes()) {
    if (!other->empty()) return name + " excludes " + other->get_name();
  }
  try {
    option.clear();
    option.add_result(value.value_or("true"))->run_callback();
    return {};
  } catch (const CLI::ParseError& wrong) {
    return wrong.what();
  }
}

Parser::Parser(const char* summary, const std::string& version, Invocation& invocation)
    : app_(std::make_unique<CLI::App>(summary, "plumeria")), invocation_(invocation) {
  app_->set_help_flag("-h,--help", "print this help and exit");
  app_->set_version_flag("--version", version, "print the versions and exit");
  // Otherwise an argument that is named like a command, such as a snapshot, would start that one.
  app_->require_subcommand(0, 1);
  app_->formatter_fn([](const CLI::App* app, const std::string&, CLI::AppFormatMode) {
    return help_text(help_of(*app));
  });
}

Parser::~Parser() = default;

Exit Parser::run(int argc, char** argv, void (*prepare)()) {
  const std::string command = argc > 1 ? argv[1] : "";
  // CLI11 would take the words after `help` for commands to run. It gets only `help --help`.
  if (command == "help" && (argc == 2 || argv[2][0] != '-'))
    return print_help({argv + 2, argv + argc});
  try {
    prepare();
    app_->parse(argc, argv);
    if (app_->get_subcommands().empty()) throw CLI::RequiredError("a command");
    return exit_;
  } catch (const CLI::Success& asked) {  // --help, --version
    const Leftover left = find_leftover(*app_);
    if (left.is_unknown_command()) return missing_or_unknown(left, "");
    return static_cast<Exit>(app_->exit(asked));
  } catch (const CLI::RequiredError& missing) {
    return missing_or_unknown(find_leftover(*app_), missing.what());
  } catch (const CLI::ExtrasError& extra) {
    return missing_or_unknown(find_leftover(*app_), extra.what());
  } catch (const CLI::ParseError& wrong) {
    const Leftover left = find_leftover(*app_);
    if (left.is_unknown_command()) return missing_or_unknown(left, "");
    return wrong_usage(wrong.what(), full_name(*left.command));
  } catch (const std::exception& error) {  // Out of memory and the like, thrown by libraries.
    complain(error.what());
    return Exit::failed;
  }
}

Exit Parser::print_help(const std::vector<std::string>& words) const {
  const CLI::App* command = app_.get();
  for (const std::string& word : words) {
    const CLI::App* const below = find_subcommand(*command, word);
    if (below == nullptr) return wrong_command(*command, "unknown command " + word, word);
    command = below;
  }
  std::fputs(help_text(help_of(*command)).c_str(), stdout);
  return Exit::ok;
}

}  // namespace plumeria::cli
