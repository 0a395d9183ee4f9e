#include "programs/cli/parser.h"

#include <CLI/CLI.hpp>
#include <chrono>
#include <cstdio>

#include "programs/cli/command.h"

namespace plumeria::cli {
namespace {

const CLI::App* find_subcommand(const CLI::App& app, const std::string& name) {
  const auto found =
      app.get_subcommands([&name](const CLI::App* one) { return one->get_name() == name; });
  return found.empty() ? nullptr : found.front();
}

template <class T>
CLI::Option* bind_option(CLI::App& app, const char* name, T* variable, const char* help) {
  if constexpr (std::is_assignable_v<T&, Duration>) {
    const auto set = [variable](const std::string& text) { *variable = duration_of(text); };
    const auto seconds = std::optional<Duration>(*variable).value_or(0s) / 1s;
    return app.add_option_function<std::string>(name, set, help)->default_function([seconds] {
      return std::to_string(seconds);
    });
  } else {
    return app.add_option(name, *variable, help);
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
Option Option::between(int low, int high) { return Option(option_->check(CLI::Range(low, high))); }

Option Option::between(std::uint64_t low, std::uint64_t high) {
  return Option(option_->check(CLI::Range(low, high)));
}

Option Option::convert(Conversion conversion) {
  return Option(option_->transform(CLI::Validator(std::move(conversion), "")));
}

Option Option::not_empty() {
  return check([](const std::string& text) { return text.empty() ? "is empty" : ""; });
}

Option Option::not_negative() {
  return Option(option_->check(CLI::NonNegativeNumber.description("")));
}

Option Option::one_of(const std::vector<std::string>& choices, bool is_listed) {
  CLI::IsMember is_member(choices);
  if (!is_listed) is_member.description("");
  return Option(option_->check(is_member));
}

Command Command::add(const char* name, const char* summary, const std::string& details) {
  return {*parser_, app_->add_subcommand(name, summary)->footer(details + exit_codes())};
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

bool Command::has_option(const char* name) const {
  return app_->get_option_no_throw(name) != nullptr;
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
  app_->set_version_flag("--version", version, "Print the versions and exit");
  // Otherwise an argument that is named like a command, such as a snapshot, would start that one.
  app_->require_subcommand(0, 1);
#if CLI11_VERSION_MAJOR * 100 + CLI11_VERSION_MINOR >= 206
  // These versions would wrap the footers anew, and so break the examples in them.
  app_->get_formatter()->enable_footer_formatting(false);
#endif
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
    return static_cast<Exit>(app_->exit(asked));
  } catch (const CLI::ParseError& wrong) {
    if (find_subcommand(*app_, command)) return wrong_usage(wrong.what(), "plumeria " + command);
    const bool is_word = !command.empty() && command[0] != '-';
    return wrong_usage(is_word ? "unknown command " + command : wrong.what(), "plumeria");
  } catch (const std::exception& error) {  // Out of memory and the like, thrown by libraries.
    complain(error.what());
    return Exit::failed;
  }
}

Exit Parser::print_help(const std::vector<std::string>& words) const {
  const CLI::App* command = app_.get();
  std::string above, called = command->get_name();
  for (const std::string& word : words) {
    command = find_subcommand(*command, word);
    if (command == nullptr) return wrong_usage("unknown command " + word, called);
    above = called;
    called.append(" ").append(word);
  }
  std::fputs(command->help(above).c_str(), stdout);
  return Exit::ok;
}

}  // namespace plumeria::cli
