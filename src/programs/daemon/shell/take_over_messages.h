// What two daemons of one mount say to each other (docs/design/take-over.md, "The conversation").
// Each message is an os::Packet. Its kind is the message's `letter`, and base/sections.h encodes
// its body. The two daemons may be of different versions, so no letter and no section ever changes.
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

// What a watchdog tells of the dead daemon for which it stands in (docs/design/survival.md).
struct Death {
  std::string label;  // This and the next field are the daemon's DaemonName.
  std::uint32_t daemon_id = 0;
  Duration age{};                // of the death, when the offer is sent
  std::string ceph;              // admin::AskCeph::Answer as JSON, since nobody can be asked for it
  lock::StorePosition position;  // as in mount::Risks
  std::vector<fs::InodeNumber> open_files;
  void fields(auto& wire) { wire(label, daemon_id, age, ceph, position, open_files); }
};

// How the old daemon was started. It sends this to every process that could succeed it. Most fields
// are settings of the same names in MountSettings, LaunchOptions and the structs within them.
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
  bool fails_after_loss = false, survives = false;
  std::uint64_t deaths = 0;  // that the mount has survived
  // When its daemons have died or have failed to start, as far as that is recent.
  std::vector<TimePoint> failures;
  std::optional<Death> death;  // Only a watchdog sets it.
  bool raises_events = false, syncs_close = false;
  std::optional<std::uint32_t> server_user;
  std::string journal;  // the path of its access::JournalFile, if any
  // -o nosurvive. Daemons of 1.3 do not send it, so their mounts get the default.
  bool declines_survival = false;
  bool declines_syncclose = false;  // -o nosyncclose or nosyncfs, which 1.3 does not send either
  bool wants_local_locks = false, metrics_have_paths = false;

  void sections(auto&& section) {
    section(2, pid, device, store, directory, snapshot, snapshot_id);
    section(4, allows_others, wants_idmap, has_snapshot_directory, syncs_names, transfers);
    section(5, cache_size, coordinator_listen, log, pid_file, metrics, nice);
    // These sections are written only if they have something to say.
    if (fails_after_loss || codec::is_decoding(section)) section(50, fails_after_loss);
    if (survives || deaths > 0 || codec::is_decoding(section)) {
      section(53, survives, deaths, failures);
    }
    if (death || codec::is_decoding(section)) section(54, death);
    if (raises_events || codec::is_decoding(section)) section(55, raises_events);
    if (syncs_close || codec::is_decoding(section)) section(58, syncs_close);
    if (server_user || codec::is_decoding(section)) section(61, server_user);
    // A daemon that does not know the journal must not succeed a dead one.
    if (codec::is_decoding(section)) section(63, journal), section(64, journal);
    if (!journal.empty() && !codec::is_decoding(section)) section(death ? 64 : 63, journal);
    if (declines_survival || codec::is_decoding(section)) section(69, declines_survival);
    if (declines_syncclose || codec::is_decoding(section)) section(81, declines_syncclose);
    if (device.has_sync_page || codec::is_decoding(section)) section(82, device.has_sync_page);
    if (wants_local_locks || codec::is_decoding(section)) section(83, wants_local_locks);
    if (metrics_have_paths || codec::is_decoding(section)) section(91, metrics_have_paths);
  }
};

// From the new daemon: it has joined the store, under this DaemonName.
struct Hello {
  static constexpr char letter = 'h';
  std::string label;
  std::uint32_t daemon_id = 0;
  void sections(auto&& section) { section(2, label, daemon_id); }
};

// From the old daemon, once it has paused the calls: all that the new one needs to go on. The
// descriptor of its fuse::SpillFile is attached, if that has data.
struct State : fuse::SavedSession {
  static constexpr char letter = 's';
};

// A message without contents.
template <char its_letter>
struct Step {
  static constexpr char letter = its_letter;
  void sections(auto&&) {}
};
// From the old daemon after Hello, if the mount has a sync page: the packets of fuse::SyncLoop.
using Loop = Step<'l'>;
// From the new daemon: it has restored the State.
using Ready = Step<'r'>;
// From the old daemon, with the descriptor of /dev/fuse attached. This is the point of no return.
using Go = Step<'g'>;
// From the old daemon: it has dropped its file locks.
using Freed = Step<'f'>;
// From the new daemon: it now keeps other mounts from freeing the inodes that the kernel holds.
using Protected = Step<'p'>;

// The old daemon's last message. It lists the directories that other mounts have renamed since Go,
// which the new daemon has to make the kernel follow.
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

// How long to wait for a message that the other daemon can send at once.
constexpr Duration answer_timeout = 5s;
// How long the old daemon may take to write back, before it pauses calls.
constexpr Duration preparation_timeout = 60s;

// `attached` is a file descriptor to pass along, or -1.
template <class Message>
Status send(os::PacketSocket& socket, const Message& message, int attached = -1) {
  return socket.send(Message::letter, codec::encode_sections(message), attached);
}

inline void refuse(os::PacketSocket& socket, const Error& why) {
  (void)send(socket, Decline{why.code == Errc::busy, why.message()});
}

// Decodes a packet that should be a `Message`. A Decline becomes Errc::busy or Errc::io with its
// reason, and any other message Errc::corrupt.
template <class Message>
Result<Message> expect(const Result<os::Packet>& packet) {
  if (!packet) return fail(packet.error());
  if (packet->kind == Message::letter) return codec::decode_sections<Message>(packet->body);
  if (packet->kind != Decline::letter) return fail(Errc::corrupt, "a message out of turn");
  TRY(const Decline decline, codec::decode_sections<Decline>(packet->body));
  return fail_because(decline.is_busy ? Errc::busy : Errc::io, decline.reason);
}

}  // namespace plumeria::daemon::take_over
