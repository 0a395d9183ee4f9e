#include "runtime/base/log/log.h"

#include <atomic>
#include <cstdio>

#include "runtime/base/log/muted_log.h"
#include "runtime/base/visible.h"

namespace plumeria {
namespace {

void to_stderr(Severity severity, std::string_view text) {
  if (severity < Severity::warning) return;
  std::fprintf(stderr, "plumeria: %.*s\n", static_cast<int>(text.size()), text.data());
}

std::atomic<LogSink> current_sink = to_stderr;

}  // namespace

LogSink set_log_sink(LogSink sink) { return current_sink.exchange(sink); }
void log_line(Severity severity, std::string_view text) {
  if (!MutedLog::is_muted()) current_sink.load()(severity, visible(text));
}

}  // namespace plumeria
