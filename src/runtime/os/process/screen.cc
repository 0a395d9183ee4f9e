#include "runtime/os/process/screen.h"

#include <poll.h>
#include <sys/ioctl.h>
#include <termios.h>
#include <unistd.h>

#include <csignal>
#include <cstdint>
#include <cstdio>
#include <cstdlib>
#include <string>

namespace plumeria::os {
namespace {

constexpr std::size_t usual_rows = 24;
constexpr int signals_that_restore[] = {SIGINT, SIGTERM, SIGQUIT};

termios modes_before_screen;  // A signal handler can reach nothing else.

void restore_modes() { ::tcsetattr(STDIN_FILENO, TCSANOW, &modes_before_screen); }

void restore_modes_and_end(int signal) {
  restore_modes();
  std::signal(signal, SIG_DFL);
  std::raise(signal);
}

}  // namespace

std::size_t output_columns() {
  winsize size{};
  if (::ioctl(STDOUT_FILENO, TIOCGWINSZ, &size) == 0 && size.ws_col > 0) return size.ws_col;
  const char* const text = std::getenv("COLUMNS");
  const std::size_t columns = text == nullptr ? 0 : std::strtoul(text, nullptr, 10);
  return columns > 0 ? columns : SIZE_MAX;
}

// A process in the background would be stopped if it read its terminal or changed the modes.
Screen::Screen()
    : reads_keys_(::tcgetpgrp(STDIN_FILENO) == ::getpgrp() &&
                  ::tcgetattr(STDIN_FILENO, &modes_before_screen) == 0) {
  if (!reads_keys_) return;
  for (const int signal : signals_that_restore) std::signal(signal, restore_modes_and_end);
  termios modes = modes_before_screen;
  modes.c_lflag &= ~static_cast<tcflag_t>(ICANON | ECHO);
  modes.c_cc[VMIN] = 1;
  modes.c_cc[VTIME] = 0;
  ::tcsetattr(STDIN_FILENO, TCSANOW, &modes);
}

Screen::~Screen() {
  if (!reads_keys_) return;
  restore_modes();
  for (const int signal : signals_that_restore) std::signal(signal, SIG_DFL);
}

std::size_t Screen::rows() const {
  winsize size{};
  return ::ioctl(STDOUT_FILENO, TIOCGWINSZ, &size) == 0 && size.ws_row > 0 ? size.ws_row
                                                                           : usual_rows;
}

// See console_codes(4). Each line is erased by itself, because clearing the screen would flicker.
void Screen::show(std::string_view lines) {
  constexpr std::string_view home = "\x1b[H", erase_line = "\x1b[K", erase_below = "\x1b[J";
  constexpr std::string_view stop_wrapping = "\x1b[?7l", wrap = "\x1b[?7h";
  std::string text;
  text.append(stop_wrapping).append(home).append(erase_line);
  for (const char c : lines) {
    text += c;
    if (c == '\n') text += erase_line;
  }
  text.append(erase_below).append(wrap);
  std::fwrite(text.data(), 1, text.size(), stdout);
  std::fflush(stdout);
}

bool Screen::pause(Duration duration) {
  pollfd keys{.fd = reads_keys_ ? STDIN_FILENO : -1, .events = POLLIN};
  if (::poll(&keys, 1, static_cast<int>(whole_milliseconds(duration))) <= 0) return true;
  char key = 0;
  return ::read(STDIN_FILENO, &key, 1) == 1 && key != 'q';
}

}  // namespace plumeria::os
