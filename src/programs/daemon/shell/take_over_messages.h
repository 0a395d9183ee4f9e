// What two daemons of one mount say to each other (docs/design/take-over.md, "The conversation").
// Each message is an os::Packet, whose body base/sections.h encodes. The two may be of different
// versions, so no letter and no section ever changes.
#pragma once

#include <cstdint>
#include <optional>
#include <string>
#include <vector>

#include "node/fuse/connection/device.h"
#include "node/fuse/takeover/saved_session.h"
#include "runtime/base/sections.h"
#include "runtime/os/net/packet_socket.h"
#include "virtual_disk/disk/disk.h"

namespace plumeria::daemon::take_over {

// How the old daemon was started. It sends this to every process that could succeed it.
struct Offer {
  static constexpr char letter = 'o';
  int pid = 0;
  fuse::SavedDevice device;
  std::string store, directory, snapshot;
  disk::SnapshotId snapshot_id{};
  bool allows_others = false, wants_idmap = false, has_snapshot_directory = false;
  bool syncs_names = false, transfers = false;
  std::uint64_t cache_size = 0;
  std::string coordinator_listen, log, pid_file, metrics;
  std::optional<int> nice;
  bool fails_after_loss = false;

  void sections(auto&& section) {
    section(2, pid, device, store, directory, snapshot, snapshot_id);
    section(4, allows_others, wants_idmap, has_snapshot_directory, syncs_names, transfers);
    section(5, cache_size, coordinator_listen, log, pid_file, metrics, nice);
    // This section is written only if the option is set. A successor that is too old to know it
    // then refuses the take-over, but can still take over any other mount.
    if (fails_after_loss || codec::is_decoding(section)) section(50, fails_after_loss);
  }
};

// The new daemon has joined, under this DaemonName.
struct Hello {
  static constexpr char letter = 'h';
  std::string label;
  std::uint32_t daemon_id = 0;
  void sections(auto&& section) { section(2, label, daemon_id); }
};

struct State : fuse::SavedSession {
  static constexpr char letter = 's';
};

template <char its_letter>
struct Step {
  static constexpr char letter = its_letter;
  void sections(auto&&) {}
};
using Ready = Step<'r'>;
using Go = Step<'g'>;  // The device is attached.
using Freed = Step<'f'>;
using Protected = Step<'p'>;

struct Bye {
  static constexpr char letter = 'b';
  std::vector<fs::InodeNumber> missed_renames;
  void sections(auto&& section) { section(1, missed_renames); }
};

// Either daemon may send this in place of any message before Go.
struct Decline {
  static constexpr char letter = 'n';
  bool is_busy = false;  // A later attempt may succeed.
  std::string reason;
  void sections(auto&& section) { section(2, is_busy, reason); }
};

// For a message that the other daemon has to do nothing for.
constexpr Duration answer_timeout = 5s;
// For the old daemon to write back, before it pauses calls.
constexpr Duration preparation_timeout = 60s;

template <class Message>
Status send(os::PacketSocket& socket, const Message& message, int attached = -1) {
  return socket.send(Message::letter, codec::encode_sections(message), attached);
}

inline void refuse(os::PacketSocket& socket, const Error& why) {
  (void)send(socket, Decline{why.code == Errc::busy, why.message()});
}

// A Decline becomes the error.
template <class Message>
Result<Message> expect(const Result<os::Packet>& packet) {
  if (!packet) return fail(packet.error());
  if (packet->kind == Message::letter) return codec::decode_sections<Message>(packet->body);
  if (packet->kind != Decline::letter) return fail(Errc::corrupt, "a message out of turn");
  TRY(const Decline decline, codec::decode_sections<Decline>(packet->body));
  return fail_because(decline.is_busy ? Errc::busy : Errc::io, decline.reason);
}

}  // namespace plumeria::daemon::take_over
