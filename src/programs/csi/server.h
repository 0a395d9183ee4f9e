// The gRPC services of plumeria-csi(8). They check each request, and leave the work to
// csi/volumes.h and csi/target.h. Only server.cc compiles gRPC.
//
// Threads  Each call runs on a thread of gRPC's, and may block it. A second call for the same
//          volume or target is refused meanwhile, so retries do not pile up during an outage.
#pragma once

#include <string>

#include "runtime/base/result.h"

namespace plumeria::csi {

struct ServerOptions {
  std::string root, socket;  // paths
  std::string name = "csi.plumeria.example";
  std::string node;  // empty: no node service
  bool is_controller = false;
};

// Returns only if it cannot listen. A termination signal ends the process without waiting for
// calls, which might never return. Call it before any thread is started.
Status serve_until_signal(const ServerOptions& options);

}  // namespace plumeria::csi
