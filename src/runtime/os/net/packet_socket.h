// A Unix socket that carries whole messages of any size, and descriptors with them.
//
// A packet is one byte, its kind, and a memfd with its body. So sending never waits, and the peer
// gets all of a packet or nothing.
//
// Threads     Any, but the tasks and the listener belong to their executor.
// Errors      Errc::unavailable: the peer is gone, or does not answer in time.
#pragma once

#include <functional>
#include <string>

#include "runtime/os/file/host_file.h"
#include "runtime/os/loop/real_world.h"

namespace plumeria::os {

struct Packet {
  char kind = 0;
  Bytes body;
  FileDescriptor attached;
};

class PacketSocket {
 public:
  explicit PacketSocket(FileDescriptor socket) : socket_(std::move(socket)) {}
  static Result<PacketSocket> connect(const std::string& path);

  int fd() const { return socket_.get(); }
  // The peer gets a copy of the descriptor `attached`, unless that is -1.
  Status send(char kind, ByteView body = {}, int attached = -1);
  // Whether receive() need not wait.
  bool is_readable() const { return wait({}); }
  // Ends a receive() that waits, and makes later calls fail. The descriptor stays open.
  void shut_down();
  // The first of these blocks the thread. With `peeks` the packet also stays in the socket, with
  // its descriptors, and the next call returns it again.
  Result<Packet> receive(Duration timeout, bool peeks = false);
  Task<Result<Packet>> receive(RealExecutor& executor, Duration timeout, bool peeks = false);

 private:
  bool wait(Duration timeout) const;

  FileDescriptor socket_;
};

// Only its own user and root can connect. It replaces any socket at its path, and removes its own.
class PacketListener {
 public:
  PacketListener(RealExecutor& executor, std::string path)
      : executor_(executor), path_(std::move(path)) {}
  ~PacketListener();

  Status listen(std::function<void(PacketSocket)> on_connection);

 private:
  RealExecutor& executor_;
  const std::string path_;
  FileDescriptor socket_;
  std::uint64_t inode_ = 0;  // of the socket's file
};

}  // namespace plumeria::os
