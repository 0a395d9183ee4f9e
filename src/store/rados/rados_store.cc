#include "store/rados/rados_store.h"

#include <absl/strings/str_cat.h>

#include <algorithm>
#include <cerrno>
#include <limits>
#include <mutex>
#include <utility>

#include "base/run_all.h"
#include "store/rados/bridge.h"
#include "store/rados/ceph_client.h"
#include "store/rados/group_names.h"
#include "store/rados/monitor_requests.h"
#include "store/rados/object_watch.h"
#include "store/rados/operations.h"

namespace plumeria::stores {
namespace {

using disk::Extent;
using disk::PoolSnapshot;
using SharedClient = std::shared_ptr<CephClient>;

// The object on which capabilities are tried. It need not exist. Every use of a store needs this
// one, so the trial does not wait for a placement group that the caller could do without.
constexpr const char* trial_object = "control";
// librados can map extents only by a blocking call, so each call in flight takes a thread.
constexpr std::uint64_t extent_threads_max = 32;

librados::IoCtx view_of(CephClient& client, PoolSnapshot snapshot) {
  if (snapshot == PoolSnapshot::head) return client.pool();
  librados::IoCtx view;
  view.dup(client.pool());
  view.snap_set_read(static_cast<librados::snap_t>(snapshot));
  return view;
}

// Blocks.
Result<std::vector<Extent>> map_extents(CephClient& client, const std::string& object, Extent range,
                                        PoolSnapshot snapshot) {
  std::map<std::uint64_t, std::uint64_t> lengths;
  const int code = view_of(client, snapshot).mapext(object, range.offset, range.length, lengths);
  if (code < 0) return fail(client.osd_error(code, object));
  std::vector<Extent> extents;
  for (const auto& [offset, length] : lengths) {
    if (length > 0) extents.push_back({offset, length});
  }
  return extents;
}

// Blocks.
Result<std::vector<std::string>> list_names(CephClient& client, std::size_t limit) {
  constexpr std::size_t batch_max = 1024;
  librados::IoCtx& pool = client.pool();
  std::vector<std::string> names;
  librados::ObjectCursor cursor = pool.object_list_begin();
  while (names.size() < limit && !pool.object_list_is_end(cursor)) {
    std::vector<librados::ObjectItem> items;
    const int code =
        pool.object_list(cursor, pool.object_list_end(), batch_max, {}, &items, &cursor);
    if (code < 0) return fail(client.osd_error(code, "(listing)"));
    for (const librados::ObjectItem& item : items) {
      if (names.size() == limit) break;
      // A removed object is listed for as long as a snapshot has a clone of it.
      if (pool.stat(item.oid, nullptr, nullptr) != -ENOENT) names.push_back(item.oid);
    }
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
  RadosStore(os::RealExecutor& executor, SharedClient client, Duration timeout)
      : bridge_(executor),
        client_(std::move(client)),
        address_(client_->cluster().get_addrs()),
        timeout_(timeout),
        extent_threads_(executor, extent_threads_max),
        watch_(bridge_, client_) {}

  Task<Result<disk::ObjectContent>> read(std::string object, disk::ObjectRead question) override {
    struct Request {
      SharedClient client;
      librados::IoCtx view;
      ReadAnswers answers;
    };
    const auto request = std::make_shared<Request>();
    request->client = client_;
    request->view = view_of(*client_, question.snapshot);
    Future<int> done = bridge_.submit(request, [&](librados::AioCompletion* completion) {
      librados::ObjectReadOperation operation = request->answers.operation_for(question);
      return request->view.aio_operate(object, completion, &operation, 0, nullptr);
    });
    const int code = co_await done;
    if (code < 0) co_return fail(client_->osd_error(code, object));
    co_return request->answers.content();
  }

  Task<Result<std::vector<Extent>>> extents(std::string object, Extent range,
                                            PoolSnapshot snapshot) override {
    co_await extent_threads_.acquire();
    auto done = bridge_.run([client = client_, object, range, snapshot] {
      return map_extents(*client, object, range, snapshot);
    });
    Result<std::vector<Extent>> found = co_await done;
    extent_threads_.release();
    co_return found;
  }

  Task<Result<bool>> may_differ(std::string object, PoolSnapshot older,
                                PoolSnapshot newer) override {
    struct Request {
      SharedClient client;
      librados::IoCtx view;
      librados::snap_set_t versions;
      int decoded = 0;
    };
    const auto request = std::make_shared<Request>();
    request->client = client_;
    request->view = view_of(*client_, PoolSnapshot{librados::SNAP_DIR});
    Future<int> done = bridge_.submit(request, [&](librados::AioCompletion* completion) {
      librados::ObjectReadOperation operation;
      operation.list_snaps(&request->versions, &request->decoded);
      return request->view.aio_operate(object, completion, &operation, 0, nullptr);
    });
    const int code = co_await done;
    if (code == -ENOENT) co_return false;  // It has neither a head nor a clone.
    const int worse = std::min(code, request->decoded);
    if (worse < 0) co_return fail(client_->osd_error(worse, object));
    co_return !are_served_alike(request->versions, older, newer);
  }

  Task<Status> change(std::string object, disk::ObjectChange change) override {
    if (change.steps.empty() && change.existence == disk::ObjectChange::Existence::any) {
      co_return Status();
    }
    Future<int> done = bridge_.submit(client_, [&](librados::AioCompletion* completion) {
      librados::ObjectWriteOperation operation = operation_for(change, client_->lent_buffers());
      std::vector<librados::snap_t> snapshots;
      for (const PoolSnapshot id : change.context.snapshots) {
        snapshots.push_back(static_cast<librados::snap_t>(id));
      }
      return client_->pool().aio_operate(object, completion, &operation,
                                         static_cast<librados::snap_t>(change.context.sequence),
                                         snapshots, flags_for(change), nullptr);
    });
    const int code = co_await done;
    client_->lent_buffers().reclaim();
    if (code < 0) co_return fail(client_->osd_error(code, object));
    co_return Status();
  }

  Task<Result<std::vector<std::string>>> list_objects(std::size_t limit) override {
    return on_thread([limit](CephClient& client) { return list_names(client, limit); });
  }

  Task<Result<std::unique_ptr<ObjectStore>>> connect_another() override {
    auto done = bridge_.run([client = client_] { return client->connect_another(); });
    CO_TRY(SharedClient other, co_await done);
    co_return std::make_unique<RadosStore>(bridge_.executor(), std::move(other), timeout_);
  }

  std::string address() const override { return address_; }

  Task<Status> blocklist(std::string address) override {
    return on_thread([address](CephClient& client) { return add_to_blocklist(client, address); });
  }

  // A request carries the epoch of the sender's OSD map, and a placement group holds it back until
  // it has that map too. If groups split or merge meanwhile, the reads may have missed one.
  Task<Status> probe() override {
    while (true) {
      const GroupNames groups = groups_;
      std::vector<Task<Status>> reads;
      for (const std::string& name : groups.names()) reads.push_back(touch(name));
      CO_TRY_STATUS(co_await run_all(bridge_.executor(), std::move(reads)));
      if (groups.are_current(client_->placement())) co_return Status();
      auto done = bridge_.run([client = client_] { return GroupNames::find(client->placement()); });
      std::optional<GroupNames> found = co_await done;
      if (!found) co_return fail(client_->osd_error(-ENOENT, trial_object));
      groups_ = *std::move(found);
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
    Future<int> done = bridge_.submit(request, [&](librados::AioCompletion* completion) {
      librados::bufferlist buffer = copy_to_buffer(message);
      return client_->pool().aio_notify(object, completion, buffer, whole_milliseconds(rounded),
                                        &request->reply);
    });
    const int code = co_await done;
    if (code < 0 && code != -ETIMEDOUT) co_return fail(client_->osd_error(code, object));
    co_return answers_in(request->reply);
  }

  Task<Result<PoolSnapshot>> create_snapshot_id() override {
    return on_thread([](CephClient& client) -> Result<PoolSnapshot> {
      std::uint64_t id = 0;
      const int code = client.pool().selfmanaged_snap_create(&id);
      if (code < 0) return fail(client.monitor_error(code, "create a snapshot"));
      return PoolSnapshot{id};
    });
  }

  Task<Status> remove_snapshot_id(PoolSnapshot id) override {
    return on_thread([id](CephClient& client) -> Status {
      const int code = client.pool().selfmanaged_snap_remove(static_cast<std::uint64_t>(id));
      if (code < 0 && code != -ENOENT) return fail(client.monitor_error(code, "remove a snapshot"));
      return {};
    });
  }

  Task<Result<disk::Usage>> usage() override { return on_thread(ask_usage); }

  CephKey key() const { return client_->key(); }

  Task<Status> check_may_fence() {
    Future<Status> done = bridge_.run_within(
        timeout_,
        [client = client_]() -> Status {
          TRY_STATUS(check_may_write(*client));
          return check_may_blocklist(*client);
        },
        [name = client_->url().text()] {
          return fail(Errc::unavailable,
                      name + ": the cluster does not answer (see `ceph health`)");
        });
    co_return co_await done;
  }

 private:
  template <class Work, class T = std::invoke_result_t<Work&, CephClient&>>
  Task<T> on_thread(Work work) {
    Future<T> done = bridge_.run([client = client_, work] { return work(*client); });
    co_return co_await done;
  }

  // Reads an object that need not exist.
  Task<Status> touch(std::string object) {
    const disk::ObjectRead nothing;
    const Result<disk::ObjectContent> answer = co_await read(std::move(object), nothing);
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
  static Status check_may_write(CephClient& client) {
    librados::ObjectWriteOperation operation;
    operation.assert_exists();
    operation.assert_version(std::numeric_limits<std::uint64_t>::max());
    operation.create(/*exclusive=*/false);
    const Error error =
        client.osd_error(client.pool().operate(trial_object, &operation), trial_object);
    if (error.code == Errc::access) return fail(error);
    return {};
  }

  Bridge bridge_;
  const SharedClient client_;
  const std::string address_;
  const Duration timeout_;
  Semaphore extent_threads_;
  GroupNames groups_;
  ObjectWatch watch_;
};

// The steps of connect_to_pool(), and what to say if one of them is still waiting at the timeout.
class Connecting {
 public:
  Connecting(RadosUrl url, CephOptions options)
      : url_(std::move(url)), options_(std::move(options)) {}

  // Blocks.
  Result<SharedClient> run() {
    TRY(const SharedClient client, CephClient::configure(url_, options_));
    wait_for(client->monitors(),
             "check mon_host in ceph.conf, the network, and that `ceph status` works here");
    TRY_STATUS(client->connect());
    TRY_STATUS(check_pool(*client));
    TRY_STATUS(client->open_pool());
    wait_for("the OSDs", "`ceph health detail` shows what is down; also check the network");
    const int code = client->pool().stat(trial_object, nullptr, nullptr);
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
  co_return std::make_unique<RadosStore>(executor, std::move(client), options.timeout);
}

Task<Status> check_may_fence(disk::ObjectStore& store) {
  return dynamic_cast<RadosStore&>(store).check_may_fence();
}

CephKey key_of(const disk::ObjectStore& store) {
  return dynamic_cast<const RadosStore&>(store).key();
}

// An address is IP:0/NONCE. An IPv6 address is in brackets, and the protocol may come first.
std::string local_ip_address(const disk::ObjectStore& store) {
  std::string ip = store.address();
  ip.erase(ip.rfind(':'));
  if (ip.starts_with("v1:") || ip.starts_with("v2:")) ip.erase(0, 3);
  return ip.starts_with('[') ? ip.substr(1, ip.size() - 2) : ip;
}

}  // namespace plumeria::stores
