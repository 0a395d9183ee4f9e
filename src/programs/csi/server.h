// The gRPC services of plumeria-csi(8). They check each request, and leave the work to
// csi/volumes.h and csi/target.h. Only server.cc compiles gRPC.
//
// Threads  Each call runs on a thread of gRPC's, and may block it. csi/call.h tells which calls
//          for one volume or target may run together, and what a late one may still do.
#pragma once

#include <string>

#include "runtime/base/result.h"

namespace plumeria::csi {

struct ServerOptions {
  // The paths of the directory in a mount that has the volumes, and of the socket to listen at.
  std::string root, socket;
  std::string name = "csi.plumeria";  // of the driver, as Kubernetes knows it
  std::string node;            // this node's name; empty: no node service, which publishes volumes
  bool is_controller = false;  // whether it also creates, expands and deletes volumes
};

// Returns only if it cannot listen. A termination signal ends the process without waiting for
// calls, which might never return. Call it before any thread is started.
Status serve_until_signal(const ServerOptions& options);

}  // namespace plumeria::csi
