// plumeria-csi: the driver for Kubernetes. It is a program of its own, so that plumeria does not
// load gRPC.
#include <absl/strings/strip.h>
#include <getopt.h>

#include <algorithm>
#include <cstdio>

#include "programs/csi/server.h"
#include "runtime/base/log/log.h"
#include "runtime/base/version.h"
#include "runtime/json/json.h"
#include "runtime/os/process/signals.h"
#include "runtime/os/process/this_process.h"

namespace plumeria::csi {
namespace {

constexpr const char* help = R"(Offer directories of a Plumeria mount as Kubernetes volumes
Usage: plumeria-csi --root DIR --socket PATH [--controller] [--node NAME] [--name DRIVER] [--json]

  --root DIR      where the store is mounted, or will be
  --socket PATH   the Unix socket to listen at
  --controller    create, expand and delete volumes
  --node NAME     publish volumes on this node, and answer kubelet's registration
  --name DRIVER   the name of the driver, one for each store (default: csi.plumeria)
  --json          write each line of the log as a JSON object
  --version       print the version and exit
  --help          print this and exit
)";

constexpr option known_options[] = {{"root", required_argument, nullptr, 'r'},
                                    {"socket", required_argument, nullptr, 's'},
                                    {"node", required_argument, nullptr, 'n'},
                                    {"name", required_argument, nullptr, 'd'},
                                    {"controller", no_argument, nullptr, 'c'},
                                    {"version", no_argument, nullptr, 'v'},
                                    {"help", no_argument, nullptr, 'h'},
                                    {"json", no_argument, nullptr, 'j'},
                                    {}};

void print_message(Severity severity, std::string_view text) {
  if (severity == Severity::debug) return;
  std::fprintf(stderr, "plumeria-csi: %s\n", std::string(text).c_str());
}

void print_json_message(Severity severity, std::string_view text) {
  if (severity == Severity::debug) return;
  constexpr const char* levels[] = {"debug", "info", "warning", "error"};
  const std::string line = json::write([&](json::Coder coder) {
    coder.put("level", levels[static_cast<int>(severity)]);
    coder.put("message", std::string(text));
  });
  std::fprintf(stderr, "%s\n", line.c_str());
}

int wrong_usage(const std::string& what) {
  log_error(what + " (see plumeria-csi --help)");
  return 2;
}

int run_program(int argc, char** argv) {
  os::fill_standard_descriptors();
  os::ignore_signals_of_writes();
  set_log_sink(print_message);
  ServerOptions options;
  for (int found; (found = ::getopt_long(argc, argv, ":h", known_options, nullptr)) != -1;) {
    const std::string word = argv[optind - 1];
    if (found == '?') return wrong_usage("unknown option " + word);
    if (found == ':') return wrong_usage(word + " needs a value");
    if (found == 'h' || found == 'v') {
      const std::string version = "plumeria-csi " + to_string(program_version()) + "\n";
      std::fputs(found == 'h' ? help : version.c_str(), stdout);
      return std::fflush(stdout) == 0 ? 0 : 1;
    }
    if (found == 'r') options.root = optarg;
    if (found == 's') options.socket = std::string(absl::StripPrefix(optarg, "unix://"));
    if (found == 'n') options.node = optarg;
    if (found == 'd') options.name = optarg;
    if (found == 'c') options.is_controller = true;
    if (found == 'j') set_log_sink(print_json_message);
  }
  if (optind < argc) return wrong_usage(std::string("unexpected argument ") + argv[optind]);
  if (options.root.empty()) return wrong_usage("--root is required");
  if (options.socket.empty()) return wrong_usage("--socket is required");
  if (options.name.empty()) return wrong_usage("--name is empty");
  if (options.node.empty() && !options.is_controller) {
    return wrong_usage("--controller or --node is required");
  }
  log_error(serve_until_signal(options).error().message());
  return 1;
}

}  // namespace
}  // namespace plumeria::csi

int main(int argc, char** argv) { return plumeria::csi::run_program(argc, argv); }
