#include "programs/access/local/sockets.h"

#include <absl/strings/numbers.h>
#include <absl/strings/str_cat.h>
#include <absl/strings/str_format.h>

#include "node/fuse/mounting/mount_table.h"
#include "runtime/base/checksum.h"
#include "runtime/base/log/log.h"

namespace plumeria::access {

std::string admin_address(std::string_view path) {
  return absl::StrFormat("unix:%s/%016x.sock", os::socket_directory(), checksum(as_bytes(path)));
}

std::string admin_address(std::uint32_t connection) {
  return admin_address(absl::StrCat("connection ", connection));
}

std::string admin_address_of_mount(const std::string& path) {
  const auto mount = fuse::find_mount(path);
  return admin_address(mount ? mount->connection : 0);
}

std::string take_over_socket(std::uint32_t connection) {
  const std::string path = socket_path_of(admin_address(connection));
  return path.substr(0, path.rfind('.')) + ".next";
}

std::unique_ptr<os::SocketNote> publish_daemon_id(const std::string& address, std::uint32_t id) {
  return std::make_unique<os::SocketNote>(socket_path_of(address) + ".id", absl::StrCat(id));
}

std::optional<std::uint32_t> published_daemon_id(const std::string& address) {
  const auto text = os::SocketNote::read(socket_path_of(address) + ".id");
  std::uint32_t id = 0;
  if (text && os::is_socket_directory_trusted() && absl::SimpleAtoi(*text, &id)) return id;
  return std::nullopt;
}

bool may_ask(const std::string& address) {
  return os::probe_socket(socket_path_of(address)).has_value();
}

void listen_for(os::AsioTransport& transport, const std::string& path, const std::string& address) {
  os::make_socket_directory();
  if (!os::is_socket_directory_trusted()) {
    return log_warning(absl::StrCat("`plumeria status ", path,
                                    "` will not work: ", os::socket_directory(),
                                    " is missing, or other users can change it; set PLUMERIA_RUN"));
  }
  os::remove_socket(socket_path_of(address));
  auto listening = transport.listen(address);
  if (!listening) {
    log_warning(
        absl::StrCat("`plumeria status ", path, "` will not work: ", listening.error().message()));
  }
}

}  // namespace plumeria::access
