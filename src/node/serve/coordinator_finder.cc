#include "node/serve/coordinator_finder.h"

#include <absl/strings/str_cat.h>

#include <algorithm>
#include <array>
#include <utility>

#include "lock_service/lockd/election/election.h"
#include "lock_service/lockd/election/term.h"
#include "node/serve/ballot/voter.h"
#include "node/serve/candidate.h"
#include "node/serve/vacancy_watch.h"
#include "runtime/base/coro/alarm.h"
#include "runtime/base/coro/async.h"
#include "runtime/base/log/log.h"
#include "runtime/base/number.h"
#include "schema/lock/messages.h"
#include "schema/lock/store_history.h"
#include "virtual_disk/disk/prober.h"

namespace plumeria::serve {
namespace {

using net::Channel;
using net::PeerId;

// No transport counts its peers so far.
constexpr PeerId any_coordinator{~std::uint64_t{0}};
// Even while a mount hears from its coordinator, it reads the view once in this many lease
// durations. That lets it notice if the pool is later restored to a state from before that reading.
constexpr int leases_between_history_checks = 30;

class Finder final : public CoordinatorFinder {
 public:
  Finder(World world, disk::VirtualDisk& disk, net::Transport& transport, FinderOptions options)
      : world_(world),
        disk_(disk),
        transport_(transport),
        options_(std::move(options)),
        watch_(options_.lease_duration, world.random.next()) {
    intercept(Channel::lock);
    schedule();
    schedule_history_check();
  }
  ~Finder() override {
    for (std::size_t i = 0; i < net::channels; ++i) {
      if (!users_[i].is_intercepted) continue;
      transport_.on_message(static_cast<Channel>(i), {});
      transport_.on_connection(static_cast<Channel>(i), {});
    }
    if (peer_ != PeerId::none) transport_.forget(peer_);
  }

  PeerId coordinator() const override { return any_coordinator; }
  std::string address() const override { return followed_.address; }
  const lock::View& view() const override { return view_; }
  Task<void> leave() override {
    is_stopped_ = true;
    return voter_.leave(hand_over_timeout);
  }
  Task<void> stop() override {
    is_stopped_ = true;
    while (is_looking_) co_await looked_.next();
  }

  PeerId connect(std::string_view to) override { return transport_.connect(to); }
  void send(PeerId to, Channel channel, Bytes head, SharedBytes payload) override {
    if (to == any_coordinator && channel == Channel::lock) note_sent(head);
    if (is_there(to)) transport_.send(inner(to), channel, std::move(head), std::move(payload));
  }
  void on_message(Channel channel, MessageHandler handler) override {
    intercept(channel).on_message = std::make_shared<MessageHandler>(std::move(handler));
  }
  void on_connection(Channel channel, ConnectionHandler handler) override {
    intercept(channel).on_connection = std::make_shared<ConnectionHandler>(std::move(handler));
  }
  std::size_t queued(PeerId peer) const override {
    return is_there(peer) ? transport_.queued(inner(peer)) : 0;
  }
  const Identity& identity(PeerId peer) const override { return transport_.identity(inner(peer)); }
  std::optional<ReleaseNumber> release(PeerId peer) const override {
    return transport_.release(inner(peer));
  }
  void disconnect(PeerId peer, std::string_view reason) override {
    if (is_there(peer)) transport_.disconnect(inner(peer), reason);
  }
  void forget(PeerId peer) override {
    if (peer != any_coordinator) transport_.forget(peer);
  }
  std::string last_error(PeerId peer) const override {
    if (peer != any_coordinator) return transport_.last_error(peer);
    if (is_connected_) return "";
    if (is_looking_ && now() - look_begun_at_ > 1s) return "the store does not answer";
    if (!trouble_.empty() || peer_ == PeerId::none) return trouble_;
    const std::string why = transport_.last_error(peer_);
    return why.empty() ? why : absl::StrCat("the coordinator at ", followed_.address, ": ", why);
  }

 private:
  // The handlers of one channel. They are shared, because a handler may replace itself.
  struct User {
    bool is_intercepted = false;
    std::shared_ptr<MessageHandler> on_message;
    std::shared_ptr<ConnectionHandler> on_connection;
  };

  TimePoint now() const { return world_.clock.now(); }
  PeerId inner(PeerId peer) const { return peer == any_coordinator ? peer_ : peer; }
  PeerId outer(PeerId peer) const { return peer == peer_ ? any_coordinator : peer; }
  bool is_there(PeerId peer) const { return inner(peer) != PeerId::none; }

  User& intercept(Channel channel) {
    User& user = users_.at(raw(channel));
    if (std::exchange(user.is_intercepted, true)) return user;
    transport_.on_message(channel, [this, channel, &user](PeerId from, ByteView message) {
      if (from == peer_ && channel == Channel::lock) note_received(message);
      const auto handler = user.on_message;
      if (handler && *handler) (*handler)(outer(from), message);
    });
    transport_.on_connection(channel, [this, channel, &user](PeerId peer, bool connected) {
      if (peer == peer_ && channel == Channel::lock) {
        is_connected_ = connected;
        schedule();
      }
      tell(user, outer(peer), connected);
    });
    return user;
  }
  static void tell(const User& user, PeerId peer, bool connected) {
    const auto handler = user.on_connection;
    if (handler && *handler) (*handler)(peer, connected);
  }

  void note_sent(ByteView bytes) {
    const auto message = lock::decode_message(bytes, lock::Direction::from_clerk);
    if (!message) return;
    // Figures get no answer, so the silence after them is no reason to read the view.
    const auto is_figures = [](const lock::Item& item) {
      return std::holds_alternative<lock::Figures>(item);
    };
    if (std::ranges::all_of(message->items, is_figures)) return;
    if (lock::asks_about_lease(*message)) voter_.remind();
    watch_.sent(now(), message->header.lease, lock::asks_about_lease(*message));
    schedule();
  }
  void note_received(ByteView bytes) {
    bool is_about_lease = false;
    if (watch_.awaits_lease_answer()) {
      const auto message = lock::decode_message(bytes, lock::Direction::from_server);
      is_about_lease = message && lock::answers_about_lease(*message);
    }
    watch_.received(is_about_lease);
  }

  void polled(const lock::Poll& poll) {
    if (is_stopped_) return;
    report(watch_.polled(now(), poll, prober_.reached_at()), poll.is_invitation);
    if (!poll.misses_disk) return;
    prober_.start(view_.lease_duration / 2);
    schedule();
  }
  // The challengers that this clerk reaches get its vote, so one of its own would add little.
  void report(const std::optional<Vacancy>& vacancy, bool is_invited = false) {
    if (!vacancy || !options_.on_vacancy) return;
    const bool has_enough = voter_.challengers_reached() >= VacancyWatch::first_wave_size;
    if (!vacancy->challenged_term || is_invited || !has_enough) options_.on_vacancy(*vacancy);
  }
  bool can_read_view() const {
    return !unread_since_ || now() - *unread_since_ < view_.lease_duration / 2;
  }
  void look_now() {
    if (!is_looking_ && !is_stopped_) tasks_.spawn(look());
  }

  // A read that has failed is repeated even if the coordinator answers, to get the vote back.
  TimePoint next_look(TimePoint time) const {
    return watch_.next_look(time, is_connected_ && !unread_since_);
  }
  void schedule() {
    if (!is_looking_ && !is_stopped_) alarm_.set(next_look(now()));
  }
  void ring() {
    const TimePoint time = now();
    if (is_stopped_ || time < next_look(time)) return schedule();
    look_now();
  }

  void schedule_history_check() {
    next_history_check_.set(now() + leases_between_history_checks * options_.lease_duration);
  }

  // Reads the view, and fails if its version is lower than one that was seen before. The version
  // never falls, not even by a repair or a rollback to a snapshot. So a lower one means that the
  // pool itself has been restored to an earlier state.
  Task<Result<lockd::Sighting>> read_view() {
    Result<lockd::Sighting> seen = co_await lockd::read_view(disk_);
    if (seen && seen->version < newest_version_) {
      co_return fail_because(Errc::not_a_store, lock::rolled_back_text);
    }
    if (seen) newest_version_ = seen->version;
    co_return seen;
  }

  Task<void> look(bool is_for_history = false) {
    is_looking_ = true;
    look_begun_at_ = now();
    if (!unread_since_) unread_since_ = now();
    const Result<lockd::Sighting> seen = co_await read_view();
    if (seen) unread_since_.reset();
    if (!seen) {
      trouble_ = seen.error().message();
      watch_.could_not_read(now());
      const Errc code = seen.error().code;
      const bool is_gone = (code == Errc::not_a_store || code == Errc::version) && !is_stopped_;
      if (is_gone && options_.on_store_gone) options_.on_store_gone(seen.error());
    } else if (!is_stopped_ && !is_for_history) {
      view_ = seen->view;
      follow(*seen);
      const std::optional<Vacancy> vacancy = watch_.saw(now(), *seen, is_connected_);
      report(vacancy);
      if (watch_.is_out_of_reach()) co_await read_ballot();
    }
    is_looking_ = false;
    looked_.notify_all();
    schedule();
  }

  Task<void> read_ballot() {
    const Result<disk::Register> stored = co_await disk_.read_register(lock::ballot_register);
    if (!stored) co_return;
    voter_.try_challengers(lock::decode_ballot(stored->value, followed_.lease).challengers);
  }

  // A new term gets a new connection even at the old address, which makes the clerk speak up.
  void follow(const lockd::Sighting& seen) {
    const lock::Coordinator& found = seen.view.coordinator;
    trouble_.clear();
    if (!seen.has_coordinator()) {
      trouble_ = "the store has no coordinator";
    } else if (found.address.empty()) {
      const lock::LeaseRecord* holder = seen.view.find(found.lease);
      trouble_ = absl::StrCat("the store is held by ", holder ? holder->label : "a repair");
    }
    if (found.lease == followed_.lease) return;
    followed_ = found;
    if (peer_ != PeerId::none) transport_.forget(std::exchange(peer_, PeerId::none));
    if (std::exchange(is_connected_, false)) {
      for (const User& user : users_) tell(user, any_coordinator, /*connected=*/false);
    }
    if (!found.address.empty()) {
      log_info(absl::StrCat("the coordinator of epoch ", raw(seen.view.epoch), " is at ",
                            found.address));
      peer_ = transport_.connect(found.address);
    }
    voter_.follow(peer_, seen.view.lease_duration);
  }

  World world_;
  disk::VirtualDisk& disk_;
  net::Transport& transport_;
  const FinderOptions options_;
  VacancyWatch watch_;
  std::array<User, net::channels> users_;
  lock::View view_;
  lock::Coordinator followed_;
  PeerId peer_ = PeerId::none;  // of `followed_`, in `transport_`
  std::string trouble_;         // why the last reading of the view gave no address
  bool is_connected_ = false, is_looking_ = false, is_stopped_ = false;
  TimePoint look_begun_at_{};
  std::optional<TimePoint> unread_since_;  // when the first read began that has not succeeded
  Event looked_{world_.executor};
  Alarm alarm_{world_.executor, [this] { ring(); }};
  std::uint64_t newest_version_ = 0;  // of the view
  Alarm next_history_check_{world_.executor, [this] {
                              if (is_stopped_) return;
                              if (!is_looking_) tasks_.spawn(look(/*is_for_history=*/true));
                              schedule_history_check();
                            }};
  disk::Prober prober_{world_.clock, [this] { return disk_.probe_fence(); }};
  Voter voter_{world_,
               transport_,
               {options_.machine, options_.label},
               {.polled = [this](const lock::Poll& poll) { polled(poll); },
                .challenger_has_won = [this] { look_now(); },
                .can_read_view = [this] { return can_read_view(); }}};
  TaskScope tasks_;
};

}  // namespace

std::unique_ptr<CoordinatorFinder> CoordinatorFinder::start(World world, disk::VirtualDisk& disk,
                                                            net::Transport& transport,
                                                            FinderOptions options) {
  return std::make_unique<Finder>(world, disk, transport, std::move(options));
}

}  // namespace plumeria::serve
