#include "virtual_disk/store/rados/rados_store.h"

#include <absl/strings/str_cat.h>
#include <fcntl.h>
#include <unistd.h>

#include <algorithm>
#include <cerrno>
#include <future>
#include <limits>
#include <mutex>
#include <nlohmann/json.hpp>
#include <utility>

#include "runtime/base/coro/run_all.h"
#include "runtime/base/coro/shared_sync.h"
#include "virtual_disk/store/rados/ceph_link.h"
#include "virtual_disk/store/rados/group_names.h"
#include "virtual_disk/store/rados/monitor_requests.h"
#include "virtual_disk/store/rados/object_watch.h"
#include "virtual_disk/store/rados/operations.h"

namespace plumeria::stores {
namespace {

using disk::Extent;
using disk::ObjectName;
using disk::Pool;
using disk::PoolSnapshot;

// The object on which capabilities are tried. It need not exist. Every use of a store needs this
// one, so the trial does not wait for a placement group that the caller could do without.
constexpr const char* trial_object = "control";
// librados can map extents only by a blocking call, so each call in flight takes a thread.
constexpr std::uint64_t extent_threads_max = 32;
// A listing asks one placement group after another, so several threads each list a slice.
constexpr std::size_t listed_slices = 16;
constexpr Duration retry_pause = 1s;

librados::IoCtx view_of(CephClient& client, Pool which, PoolSnapshot snapshot) {
  if (snapshot == PoolSnapshot::head) return client.pool(which);
  librados::IoCtx view;
  view.dup(client.pool(which));
  view.snap_set_read(static_cast<librados::snap_t>(snapshot));
  return view;
}

// Blocks.
Result<std::vector<Extent>> map_extents(CephClient& client, const ObjectName& object, Extent range,
                                        PoolSnapshot snapshot) {
  std::map<std::uint64_t, std::uint64_t> lengths;
  const int code = view_of(client, object.pool, snapshot)
                       .mapext(object.name, range.offset, range.length, lengths);
  if (code < 0) return fail(client.osd_error(code, object));
  std::vector<Extent> extents;
  for (const auto& [offset, length] : lengths) {
    if (length > 0) extents.push_back({offset, length});
  }
  return extents;
}

// Blocks.
Result<std::vector<std::string>> list_names(CephClient& client, Pool which, std::size_t slice,
                                            std::size_t limit) {
  constexpr std::size_t batch_max = 1024;
  librados::IoCtx& pool = client.pool(which);
  std::vector<std::string> names;
  librados::ObjectCursor cursor, end;
  pool.object_list_slice(pool.object_list_begin(), pool.object_list_end(), slice, listed_slices,
                         &cursor, &end);
  while (names.size() < limit && cursor < end) {
    std::vector<librados::ObjectItem> items;
    const int code = pool.object_list(cursor, end, batch_max, {}, &items, &cursor);
    if (code < 0) return fail(client.osd_error(code, {"(listing)", which}));
    for (librados::ObjectItem& item : items) names.push_back(std::move(item.oid));
  }
  return names;
}

// An OSD serves a snapshot from the head if the object has not been changed since, and otherwise
// from the clone that lists the snapshot.
bool are_served_alike(const librados::snap_set_t& versions, PoolSnapshot older,
                      PoolSnapshot newer) {
  if (static_cast<librados::snap_t>(older) > versions.seq) return true;
  return std::ranges::any_of(versions.clones, [=](const librados::clone_info_t& clone) {
    return std::ranges::count(clone.snaps, static_cast<librados::snap_t>(older)) > 0 &&
           std::ranges::count(clone.snaps, static_cast<librados::snap_t>(newer)) > 0;
  });
}

class RadosStore final : public disk::ObjectStore {
 public:
  RadosStore(os::RealExecutor& executor, SharedClient client, Duration timeout,
             const CephLink* parent)
      : executor_(executor),
        link_(executor, std::move(client), parent, [this] { watch_.renew(); }),
        is_base_(parent == nullptr),
        timeout_(timeout) {}

  Task<Status> use_data_pool(disk::PoolId id) override {
    const auto open = [id](CephClient& client) -> Status {
      if (client.data_pool()) return {};
      TRY(DataPool described, check_data_pool(client, id));
      return client.open_data_pool(std::move(described));
    };
    while (!data_pool()) {  // The link may replace the instance meanwhile.
      Task<Status> opening = link_.run(open);
      CO_TRY_STATUS(co_await opening);
    }
    CHECK(data_pool() == id);
    co_return Status();
  }
  std::optional<disk::PoolId> data_pool() const override { return client_->data_pool(); }

  Task<Result<disk::ObjectContent>> read(ObjectName object, disk::ObjectRead question) override {
    return ask(std::move(object), std::move(question), /*must_be_recorded=*/bool(recorder_));
  }

  Task<Result<std::vector<Extent>>> extents(ObjectName object, Extent range,
                                            PoolSnapshot snapshot) override {
    if (client_->is_erasure_coded(object.pool)) {  // Such a pool knows no holes within an object.
      const disk::ObjectRead question{.snapshot = snapshot, .size = true};
      CO_TRY(const disk::ObjectContent content, co_await read(object, question));
      const std::uint64_t end = std::min(content.size, range.offset + range.length);
      std::vector<Extent> all;
      if (range.offset < end) all.push_back({range.offset, end - range.offset});
      co_return all;
    }
    co_await extent_threads_.acquire();
    auto done = link_.run([object, range, snapshot](CephClient& client) {
      return map_extents(client, object, range, snapshot);
    });
    Result<std::vector<Extent>> found = co_await done;
    extent_threads_.release();
    co_return found;
  }

  Task<Result<bool>> may_differ(ObjectName object, PoolSnapshot older,
                                PoolSnapshot newer) override {
    struct Request {
      SharedClient client;
      librados::IoCtx view;
      librados::snap_set_t versions;
      int decoded = 0;
    };
    const auto request = std::make_shared<Request>();
    request->client = client_;
    request->view = view_of(*client_, object.pool, PoolSnapshot{librados::SNAP_DIR});
    Future<int> done = link_.submit(object, request, [&](librados::AioCompletion* completion) {
      librados::ObjectReadOperation operation;
      operation.list_snaps(&request->versions, &request->decoded);
      return request->view.aio_operate(object.name, completion, &operation, 0, nullptr);
    });
    const int code = co_await done;
    if (code == CephLink::abandoned) co_return co_await may_differ(object, older, newer);
    if (code == -ENOENT) co_return false;  // It has neither a head nor a clone.
    const int worse = std::min(code, request->decoded);
    if (worse < 0) co_return fail(client_->osd_error(worse, object));
    co_return !are_served_alike(request->versions, older, newer);
  }

  Task<Status> change(ObjectName object, disk::ObjectChange change) override {
    if (change.steps.empty() && change.existence == disk::ObjectChange::Existence::any) {
      co_return Status();
    }
    for (bool is_repeated = false;; is_repeated = true) {
      while (address_ != client_->address()) CO_TRY_STATUS(co_await succession_.sync());
      ++changes_in_flight_;
      Future<int> done = send(object, change);
      const int code = co_await done;
      if (--changes_in_flight_ == 0) changes_ended_.notify_all();
      client_->lent_buffers().reclaim();
      if (code >= 0) co_return Status();
      if (code == CephLink::abandoned) {
        strays_ = Strays::may_land;
        continue;
      }
      const Error error = error_for(code, object);
      if (!is_repeated || (error.code != Errc::mismatch && error.code != Errc::exist)) {
        co_return fail(error);
      }
      // The first attempt may be what has made the condition false.
      co_return fail(Errc::io, error.what + " (the outcome of a change is not known)");
    }
  }

  Task<Result<std::vector<std::string>>> list_objects(Pool which, std::size_t limit) override {
    std::vector<Task<Result<std::vector<std::string>>>> listings;
    for (std::size_t slice = 0; slice < listed_slices; ++slice) {
      listings.push_back(
          link_.run([=](CephClient& client) { return list_names(client, which, slice, limit); }));
    }
    auto slices = co_await gather(executor_, std::move(listings));
    std::vector<std::string> names;
    for (Result<std::vector<std::string>>& slice : slices) {
      if (!slice) co_return fail(slice.error());
      names.append_range(*std::move(slice));
    }
    names.resize(std::min(names.size(), limit));
    co_return names;
  }

  Task<Result<std::unique_ptr<ObjectStore>>> connect_another() override {
    while (true) {
      auto connecting = link_.run([](CephClient& client) { return client.connect_another(); });
      const Result<SharedClient> other = co_await connecting;
      if (other) co_return std::make_unique<RadosStore>(executor_, *other, timeout_, &link_);
      if (other.error().code != Errc::access) co_return fail(other.error());
      co_await pause_after(other.error());  // until the link has found a new key
    }
  }

  std::string address() const override { return address_; }
  void on_new_address(Recorder recorder) override { recorder_ = std::move(recorder); }

  // If a former instance has made the entry, the OSD map of the current one may lack it.
  Task<Status> blocklist(std::string address) override {
    const auto add = [address](CephClient& client) { return add_to_blocklist(client, address); };
    while (true) {
      const std::string adder = client_->address();
      Task<Status> adding = link_.run(add);
      const Status added = co_await adding;
      if (adder == client_->address()) co_return added;
    }
  }

  Task<Result<std::vector<std::string>>> not_blocklisted(
      std::vector<std::string> addresses) override {
    return link_.run(
        [addresses](CephClient& client) { return ask_not_blocklisted(client, addresses); });
  }

  // A request carries the epoch of the sender's OSD map, and a placement group holds it back until
  // it has that map too. If groups split or merge meanwhile, the reads may have missed one.
  Task<Status> probe_pool(Pool which) override {
    while (true) {
      const std::string prober = client_->address();
      if (prober != informed_) {
        auto asking =
            link_.run([](CephClient& one) { return one.cluster().wait_for_latest_osdmap(); });
        const int code = co_await asking;
        if (code < 0) co_return fail(client_->monitor_error(code, "get the OSD map"));
        informed_ = prober;
      }
      const GroupNames groups = groups_[which];
      std::vector<Task<Status>> reads;
      for (const std::string& name : groups.names()) reads.push_back(touch({name, which}));
      CO_TRY_STATUS(co_await run_all(executor_, std::move(reads)));
      if (prober != client_->address()) continue;
      if (groups.are_current(client_->placement(which))) co_return Status();
      auto done = link_.run(
          [which](CephClient& client) { return GroupNames::find(client.placement(which)); });
      std::optional<GroupNames> found = co_await done;
      if (!found) co_return fail(client_->osd_error(-ENOENT, {trial_object, which}));
      groups_[which] = *std::move(found);
    }
  }

  Task<Status> watch(std::string object, Watcher watcher) override {
    return watch_.start(std::move(object), std::move(watcher));
  }
  Task<void> unwatch() override { return watch_.stop(); }

  Task<Result<std::vector<Bytes>>> notify(std::string object, Bytes message,
                                          Duration timeout) override {
    struct Request {
      SharedClient client;
      librados::bufferlist reply;
    };
    const auto request = std::make_shared<Request>();
    request->client = client_;
    // An OSD counts whole seconds, and takes 0 for its default of 30.
    const Duration rounded = std::chrono::ceil<std::chrono::seconds>(std::max(timeout, 1ns));
    Future<int> done = link_.submit(object, request, [&](librados::AioCompletion* completion) {
      librados::bufferlist buffer = copy_to_buffer(message);
      return client_->pool().aio_notify(object, completion, buffer, whole_milliseconds(rounded),
                                        &request->reply);
    });
    const int code = co_await done;
    if (code == CephLink::abandoned) co_return std::vector<Bytes>();
    if (code < 0 && code != -ETIMEDOUT) co_return fail(client_->osd_error(code, object));
    co_return answers_in(request->reply);
  }

  Task<Result<PoolSnapshot>> create_snapshot_id(Pool which) override {
    return link_.run([which](CephClient& client) -> Result<PoolSnapshot> {
      std::uint64_t id = 0;
      const int code = client.pool(which).selfmanaged_snap_create(&id);
      if (code < 0) return fail(client.monitor_error(code, "create a snapshot"));
      return PoolSnapshot{id};
    });
  }

  Task<Status> remove_snapshot_id(Pool which, PoolSnapshot id) override {
    return link_.run([which, id](CephClient& client) -> Status {
      const int code = client.pool(which).selfmanaged_snap_remove(static_cast<std::uint64_t>(id));
      if (code < 0 && code != -ENOENT) return fail(client.monitor_error(code, "remove a snapshot"));
      return {};
    });
  }

  Task<Result<disk::Usage>> usage() override { return link_.run(ask_usage); }

  const CephLink& link() const { return link_; }

  Task<Status> choose_data_pool(std::string name) {
    auto asking = link_.run([name](CephClient& client) { return ask_pool_id(client, name); });
    CO_TRY(const disk::PoolId id, co_await asking);
    co_return co_await use_data_pool(id);
  }

  Task<Status> check_may_fence() {
    const Promise<int> call = link_.add_call(trial_object);
    Future<Status> done = link_.bridge().run_within(
        timeout_,
        [client = client_, all = pools()]() -> Status {
          for (const Pool which : all) TRY_STATUS(check_may_write(*client, which));
          TRY_STATUS(check_may_blocklist(*client));
          for (const Pool which : all) TRY_STATUS(check_may_snapshot(*client, which));
          return {};
        },
        [name = client_->url().text()] {
          return fail(Errc::unavailable,
                      name + ": the cluster does not answer (see `ceph health`)");
        });
    const Status allowed = co_await done;
    if (!call.is_set()) call.set(0);
    co_return allowed;
  }

 private:
  // The abandoned changes of the instance at `address_`.
  enum class Strays { none, may_land, shut_out };

  Task<Result<disk::ObjectContent>> ask(ObjectName object, disk::ObjectRead question,
                                        bool must_be_recorded) {
    struct Request {
      SharedClient client;
      librados::IoCtx view;
      ReadAnswers answers;
    };
    while (true) {
      while (must_be_recorded && address_ != client_->address()) {
        CO_TRY_STATUS(co_await succession_.sync());
      }
      const auto request = std::make_shared<Request>();
      request->client = client_;
      request->view = view_of(*client_, object.pool, question.snapshot);
      Future<int> done = link_.submit(object, request, [&](librados::AioCompletion* completion) {
        librados::ObjectReadOperation operation = request->answers.operation_for(question);
        return request->view.aio_operate(object.name, completion, &operation, 0, nullptr);
      });
      const int code = co_await done;
      if (code >= 0) co_return request->answers.content();
      if (code != CephLink::abandoned) co_return fail(error_for(code, object));
    }
  }

  Future<int> send(const ObjectName& object, const disk::ObjectChange& change) {
    const bool is_forced = needs_force(change);
    librados::IoCtx& pool =
        is_forced ? client_->pool_for_forcing(object.pool) : client_->pool(object.pool);
    const auto start = [&](librados::AioCompletion* completion) {
      librados::ObjectWriteOperation operation = operation_for(change, client_->lent_buffers());
      std::vector<librados::snap_t> snapshots;
      for (const PoolSnapshot id : change.context.snapshots) {
        snapshots.push_back(static_cast<librados::snap_t>(id));
      }
      return pool.aio_operate(object.name, completion, &operation,
                              static_cast<librados::snap_t>(change.context.sequence), snapshots,
                              flags_for(change), nullptr);
    };
    return link_.submit(object, client_, start, is_forced);
  }

  // Lets the link's current instance make changes, once those of the former one cannot land.
  Task<Status> succeed() {
    if (address_ == client_->address()) co_return Status();
    while (changes_in_flight_ > 0) co_await changes_ended_.next();
    // An error must not end this, because a change that has failed must not land afterwards.
    while (strays_ == Strays::may_land) {
      link_.abandon_calls(Duration());  // Its reads would fail as if the lease were fenced.
      Status barred = co_await blocklist(address_);
      if (barred) barred = co_await probe();
      if (barred || barred.error().code == Errc::not_a_store) {
        strays_ = Strays::shut_out;
      } else {
        co_await pause_after(barred.error());
      }
    }
    const std::string next = client_->address();
    if (recorder_) CO_TRY_STATUS(co_await recorder_(next, strays_ == Strays::shut_out));
    address_ = next;
    strays_ = Strays::none;
    co_return Status();
  }

  Task<void> pause_after(const Error& error) {
    link_.complain(error.what);
    return sleep_until(executor_, executor_.now() + retry_pause);
  }

  Error error_for(int code, const ObjectName& object) {
    Error error = client_->osd_error(code, object);
    if (error.code == Errc::fenced && is_base_) {
      link_.complain(absl::StrCat(client_->url().text(),
                                  ": an operator has blocklisted this machine (",
                                  client_->ip_address(),
                                  ") in Ceph; `ceph osd blocklist ls` shows the entry, and `ceph "
                                  "osd blocklist rm` ends it"));
    }
    return error;
  }

  // Reads an object that need not exist.
  Task<Status> touch(ObjectName object) {
    const disk::ObjectRead nothing;
    const Result<disk::ObjectContent> answer =
        co_await ask(std::move(object), nothing, /*must_be_recorded=*/false);
    if (!answer && answer.error().code != Errc::no_entry) co_return fail(answer.error());
    co_return Status();
  }

  std::vector<Bytes> answers_in(librados::bufferlist& reply) {
    std::vector<librados::notify_ack_t> acknowledgements;
    std::vector<librados::notify_timeout_t> silent;
    if (reply.length() > 0)
      client_->pool().decode_notify_response(reply, &acknowledgements, &silent);
    std::vector<Bytes> answers;
    for (const auto& one : acknowledgements) answers.push_back(copy_from_buffer(one.payload_bl));
    return answers;
  }

  // An OSD checks the capability first, and then a condition that never holds. Blocks.
  static Status check_may_write(CephClient& client, Pool which) {
    librados::ObjectWriteOperation operation;
    operation.assert_exists();
    operation.assert_version(std::numeric_limits<std::uint64_t>::max());
    operation.create(/*exclusive=*/false);
    const Error error =
        client.osd_error(client.pool(which).operate(trial_object, &operation), trial_object);
    if (error.code == Errc::access) return fail(error);
    return {};
  }

  os::RealExecutor& executor_;
  CephLink link_;
  const SharedClient& client_ = link_.client();  // It may be another one after each co_await.
  const bool is_base_;                           // No fence blocklists it.
  const Duration timeout_;
  std::string address_ = client_->address();  // of the only instance that may send changes
  // Of the instance whose OSD map has all entries that blocklist() has made.
  std::string informed_ = address_;
  std::size_t changes_in_flight_ = 0;
  Event changes_ended_{executor_};
  Strays strays_ = Strays::none;
  Recorder recorder_;
  SharedSync succession_{executor_, [this] { return succeed(); }};
  Semaphore extent_threads_{executor_, extent_threads_max};
  disk::PerPool<GroupNames> groups_;
  ObjectWatch watch_{link_};
};

// The steps of connect_to_pool(), and what to say if one of them is still waiting at the timeout.
class Connecting {
 public:
  Connecting(RadosUrl url, CephOptions options)
      : url_(std::move(url)), options_(std::move(options)) {}

  // Blocks.
  Result<SharedClient> run() {
    TRY(const SharedClient client, options_.inherited.empty() ? connect() : connect_as_heir());
    if (!client->knows_pool()) TRY_STATUS(check_pool(*client));
    TRY_STATUS(client->open_pool());
    wait_for("the OSDs", "`ceph health detail` shows what is down; also check the network");
    const int code = stat_at_busy_osd(*client);
    if (code < 0 && code != -ENOENT) return fail(client->osd_error(code, trial_object));
    return client;
  }

  // May be called while run() blocks.
  Error timeout_error() {
    const std::lock_guard lock(mutex_);
    return {Errc::unavailable,
            absl::StrCat(url_.text(), ": no answer from ", awaited_, " within ",
                         whole_milliseconds(options_.timeout) / 1000.0, " s (", advice_, ")")};
  }

 private:
  // No link exists yet that would raise the idle timeout (CephLink::adapt_idle_timeout()).
  static int stat_at_busy_osd(CephClient& client) {
    constexpr Duration step = 4s;
    std::future<int> code = std::async(
        std::launch::async, [&] { return client.pool().stat(trial_object, nullptr, nullptr); });
    for (Duration wait = step; code.wait_for(step) != std::future_status::ready; wait += step) {
      client.set_idle_timeout_above(4 * (wait + step));
    }
    client.set_idle_timeout_above({});
    return code.get();
  }

  Result<SharedClient> connect() {
    TRY(const SharedClient client, CephClient::configure(url_, options_));
    wait_for(client->monitors(),
             "check mon_host in ceph.conf, the network, and that `ceph status` works here");
    TRY_STATUS(client->connect());
    return client;
  }

  Result<SharedClient> connect_as_heir() {
    const auto parsed =
        nlohmann::json::parse(options_.inherited, nullptr, /*allow_exceptions=*/false);
    if (!parsed.is_object()) return connect();
    KnownAccess known;
    for (const auto& [name, value] : parsed.items()) {
      if (value.is_string()) known[name] = value.get<std::string>();
    }
    wait_for("the monitors", "check the network, and that `ceph status` works here");
    const auto deadline = std::chrono::steady_clock::now() + options_.timeout;
    while (true) {
      Result<SharedClient> client = CephClient::reconnect(url_, options_, known);
      if (client || client.error().code != Errc::unavailable) return client;
      if (std::chrono::steady_clock::now() >= deadline) return client;
    }
  }

  void wait_for(std::string awaited, std::string advice) {
    const std::lock_guard lock(mutex_);
    awaited_ = std::move(awaited);
    advice_ = std::move(advice);
  }

  const RadosUrl url_;
  const CephOptions options_;
  std::mutex mutex_;  // guards the next two
  std::string awaited_ = "the file system that has ceph.conf";
  std::string advice_ = "check that it can be read";
};

const CephLink& link_of(const disk::ObjectStore& store) {
  return dynamic_cast<const RadosStore&>(store).link();
}

}  // namespace

bool has_librados() { return true; }

Task<Result<std::unique_ptr<disk::ObjectStore>>> connect_to_pool(os::RealExecutor& executor,
                                                                 RadosUrl url,
                                                                 CephOptions options) {
  Bridge bridge(executor);
  const auto connecting = std::make_shared<Connecting>(std::move(url), options);
  auto done = bridge.run_within(
      options.timeout, [connecting] { return connecting->run(); },
      [connecting] { return fail(connecting->timeout_error()); });
  CO_TRY(SharedClient client, co_await done);
  co_return std::make_unique<RadosStore>(executor, std::move(client), options.timeout, nullptr);
}

Task<Status> choose_data_pool(disk::ObjectStore& store, std::string name) {
  return dynamic_cast<RadosStore&>(store).choose_data_pool(std::move(name));
}

std::optional<std::string> data_pool_name(const disk::ObjectStore& store) {
  if (!store.data_pool()) return std::nullopt;
  return link_of(store).client()->pool_name(Pool::data);
}

Task<Status> check_may_fence(disk::ObjectStore& store) {
  return dynamic_cast<RadosStore&>(store).check_may_fence();
}

CephKey key_of(const disk::ObjectStore& store) { return link_of(store).client()->key(); }

std::string local_ip_address(const disk::ObjectStore& store) {
  return link_of(store).client()->ip_address();
}

std::string awaited_daemons(disk::ObjectStore& store) { return link_of(store).awaited_daemons(); }

Result<os::FileDescriptor> hand_down_access(const disk::ObjectStore& store) {
  int ends[2];
  if (::pipe2(ends, O_CLOEXEC) != 0) return fail(os::host_error(errno, "make", "a pipe"));
  run_detached([client = link_of(store).client(), end = ends[1]] {
    const os::FileDescriptor pipe(end);
    const nlohmann::json known = client->known_access();
    const std::string line =
        known.dump(-1, ' ', false, nlohmann::json::error_handler_t::replace) + "\n";
    // It fails only if the reader has ended.
    [[maybe_unused]] const ssize_t written = ::write(pipe.get(), line.data(), line.size());
  });
  return os::FileDescriptor(ends[0]);
}

}  // namespace plumeria::stores
