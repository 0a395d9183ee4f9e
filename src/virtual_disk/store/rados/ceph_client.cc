#include "virtual_disk/store/rados/ceph_client.h"

#include <absl/strings/ascii.h>
#include <absl/strings/match.h>
#include <absl/strings/numbers.h>
#include <absl/strings/str_cat.h>
#include <absl/strings/str_replace.h>
#include <absl/strings/str_split.h>
#include <netdb.h>
#include <sys/socket.h>
#include <unistd.h>

#include <algorithm>
#include <cerrno>
#include <cstdlib>
#include <system_error>
#include <utility>
#include <vector>

#include "runtime/os/file/host_file.h"
#include "virtual_disk/store/rados/bridge.h"
#include "virtual_disk/store/rados/ceph_arguments.h"
#include "virtual_disk/store/rados/librados_loader.h"
#include "virtual_disk/store/rados/monitor_requests.h"

namespace plumeria::stores {
namespace {

// Ceph's own meanings of two codes.
constexpr int blocklisted = -ESHUTDOWN;
constexpr int old_snapshot_context = -ERESTART;

// The options of librados that a KnownAccess carries. It also has the ids of the cluster and of the
// pool, the monitors, the keyrings and the key.
constexpr const char* known_options[] = {"auth_client_required", "ms_client_mode",
                                         "ms_mon_client_mode",   "ms_bind_ipv4",
                                         "ms_bind_ipv6",         "keyfile"};
constexpr Duration monitors_refresh_interval = std::chrono::minutes(5);
// librados renews its tickets by the wall clock, by default a quarter of an hour before they end.
constexpr Duration clock_step_max = 60s;
// In seconds: the usual one, and the raised ones. Those are odd, to tell them from a user's choice.
constexpr int idle_timeouts[] = {8, 17, 35, 71, 143, 287, 575, 1151};

Duration wall_clock_offset() {
  return std::chrono::system_clock::now().time_since_epoch() -
         std::chrono::steady_clock::now().time_since_epoch();
}

// True if it cannot be determined.
bool is_own_address(const std::string& ip) {
  const addrinfo hints{.ai_flags = AI_NUMERICHOST};
  addrinfo* found = nullptr;
  if (::getaddrinfo(ip.c_str(), nullptr, &hints, &found) != 0) return true;
  const os::FileDescriptor trial(::socket(found->ai_family, SOCK_DGRAM | SOCK_CLOEXEC, 0));
  const bool is_own =
      ::bind(trial.get(), found->ai_addr, found->ai_addrlen) == 0 || errno != EADDRNOTAVAIL;
  ::freeaddrinfo(found);
  return is_own;
}

std::string variable(const char* name) {
  const char* const value = std::getenv(name);
  return value != nullptr ? value : "";
}

std::string reason(int code) { return std::generic_category().message(-code); }

bool is_refusal(int code) { return code == -EPERM || code == -EACCES; }

std::string text_in(const std::string& path) {
  constexpr std::size_t size_max = 16u << 20;
  return std::string(as_text(os::read_file(path, size_max).value_or(Bytes())));
}

// The file that Ceph takes from a list of paths; empty if none can be read.
std::string first_readable(const std::string& list) {
  const std::vector<std::string> paths = absl::StrSplit(list, absl::ByAnyChar(",; \t"));
  const auto found = std::ranges::find_if(
      paths, [](const std::string& path) { return ::access(path.c_str(), R_OK) == 0; });
  return found == paths.end() ? "" : *found;
}

// librados must not see a file that fails this check, because its parser may abort the process.
Status check_characters(const std::string& path) {
  const std::optional<int> line = line_with_bare_non_ascii(text_in(path));
  if (!line) return {};
  return fail(Errc::invalid,
              absl::StrCat("line ", *line, " of ", path, " has a byte order mark or another ",
                           "character beyond ASCII, which Ceph cannot parse (remove it, or put ",
                           "the value in quotes)"));
}

// The option `keyring`, as the configuration and the environment set it. An instance that may use
// cephx would parse the keyring as soon as it knows its name.
std::string configured_keyrings(const std::string& user, const std::string& cluster_name,
                                const char* file) {
  librados::Rados trial;
  std::string keyrings;
  if (trial.init2(user.c_str(), cluster_name.c_str(), 0) < 0) return keyrings;
  for (const char* name : {"auth_supported", "auth_client_required", "auth_cluster_required",
                           "auth_service_required"}) {
    (void)trial.conf_set(name, "none");
  }
  (void)trial.conf_read_file(file);
  (void)trial.conf_get("keyring", keyrings);
  return keyrings;
}

// librados tells neither its release nor its ciphers, and has the same codes for a bad key and for
// bad addresses. So an instance tries the key with a valid address at which no monitor is. Blocks
// for a second if it can read the key.
bool librados_reads(const std::string& key) {
  librados::Rados trial;
  if (trial.init(nullptr) < 0) return true;
  (void)trial.conf_read_file("/dev/null");
  (void)trial.conf_set("key", key.c_str());
  (void)trial.conf_set("auth_client_required", "cephx");
  (void)trial.conf_set("mon_host", "v2:127.0.0.1:1");
  (void)trial.conf_set("client_mount_timeout", "1");
  const int code = trial.connect();
  return code != -EINVAL && code != -ENOENT;
}

}  // namespace

SharedClient CephClient::make(RadosUrl url, CephOptions options) {
  return {new CephClient(std::move(url), std::move(options)),
          [](CephClient* client) { run_detached([client] { delete client; }); }};
}

Result<SharedClient> CephClient::configure(RadosUrl url, const CephOptions& options,
                                           const KnownAccess& known) {
  TRY_STATUS(load_librados());
  const CephArguments arguments = parse_ceph_arguments(variable("CEPH_ARGS"));
  const SharedClient client = make(std::move(url), options);
  client->user_ = arguments.name.empty() ? "client.admin" : arguments.name;
  if (!options.user.empty()) {
    client->user_ = options.user.starts_with("client.") ? options.user : "client." + options.user;
  }
  rados_t handle = nullptr;
  if (rados_create2(&handle, arguments.cluster.c_str(), client->user_.c_str(), 0) < 0) {
    return fail(Errc::invalid, absl::StrCat("the Ceph user ", client->user_,
                                            " in CEPH_ARGS (write --name client.ID, or --id ID)"));
  }
  client->adopt(handle);
  std::string file = options.config.empty() ? arguments.config : options.config;
  if (file.empty()) file = variable("CEPH_CONF");
  const Status read = client->read_configuration(file, arguments.cluster);
  if (known.empty()) TRY_STATUS(read);
  client->configured_key_ = client->setting("key");
  for (const auto& [name, value] : known) {
    if (std::int64_t id = 0; name == "pool_id" && absl::SimpleAtoi(value, &id)) {
      client->known_pool_ = id;
      continue;
    }
    // The configuration may name a new place for the key.
    if (read && (name == "keyring" || name == "keyfile")) continue;
    if (name == "keyring") {
      client->keyrings_ = value;
    } else {
      (void)client->cluster_.conf_set(name.c_str(), value.c_str());
    }
  }
  if (known.contains("mon_host")) client->monitors_ = "the monitors at " + known.at("mon_host");
  TRY_STATUS(client->apply(options));
  return client;
}

void CephClient::adopt(rados_t handle) {
  handle_.reset(handle);
  librados::Rados::from_rados_t(handle, cluster_);
}

// Ceph 21 has changed the parameters of the C++ method for this, and so its symbol.
int CephClient::ask_monitors(const std::string& command, std::string& answer) {
  const char* commands[] = {command.c_str()};
  char* output = nullptr;
  std::size_t size = 0;
  const int code =
      rados_mon_command(handle_.get(), commands, 1, "", 0, &output, &size, nullptr, nullptr);
  answer = std::string_view(output, size);
  rados_buffer_free(output);
  return code;
}

Result<SharedClient> CephClient::reconnect(const RadosUrl& url, const CephOptions& options,
                                           KnownAccess known) {
  const Result<SharedClient> first = connect_with_either_key(url, options, known);
  if (first || known.erase("mon_host") == 0) return first;
  const Result<SharedClient> second = connect_with_either_key(url, options, known);
  return second ? second : first;
}

Result<SharedClient> CephClient::connect_with_either_key(const RadosUrl& url,
                                                         const CephOptions& options,
                                                         const KnownAccess& known) {
  const auto connect_soon = [](CephClient& client) {
    const std::string usual = client.setting("client_mount_timeout");
    client.set("client_mount_timeout", "5");  // so that other monitors get their turn
    const Status connected = client.connect();
    (void)client.cluster_.conf_set("client_mount_timeout", usual.c_str());
    return connected;
  };
  KnownAccess keyless = known;
  const bool knows_key = keyless.erase("key") > 0;
  TRY(SharedClient client, configure(url, options, keyless));
  const std::string in_files = client->secret_.value_or("");
  Status connected = knows_key && in_files.empty() ? fail(Errc::access, "") : connect_soon(*client);
  if (!connected && connected.error().code == Errc::access && knows_key &&
      in_files != known.at("key")) {
    const std::string unreadable = client->unreadable_key_;
    TRY(client, configure(url, options, known));
    connected = connect_soon(*client);
    if (!connected && connected.error().code == Errc::access && !unreadable.empty()) {
      return fail_because(Errc::access, unreadable);
    }
    client->unreadable_key_ = unreadable;
  }
  TRY_STATUS(connected);
  std::string id;
  (void)client->cluster_.cluster_fsid(&id);
  if (known.contains("fsid") && id == known.at("fsid")) return client;
  return fail_because(Errc::invalid,
                      absl::StrCat(url.text(), ": ", client->monitors_,
                                   " belong to another cluster (check mon_host in ceph.conf)"));
}

Result<SharedClient> CephClient::connect_successor() {
  TRY(const SharedClient other, reconnect(url_, options_, known_access()));
  TRY_STATUS(other->open_pools_of(*this));
  return other;
}

KnownAccess CephClient::known_access() {
  KnownAccess known;
  for (const char* name : known_options) known[name] = setting(name);
  known["keyring"] = keyrings_;
  (void)cluster_.cluster_fsid(&known["fsid"]);
  known["pool_id"] = absl::StrCat(pool_.get_id());
  if (!secret_.value_or("").empty()) known["key"] = *secret_;
  refresh_monitors().wait_for(1s);
  const std::lock_guard lock(mutex_);
  known["mon_host"] = present_monitors_.empty() ? setting("mon_host") : present_monitors_;
  return known;
}

// Only one request waits while the monitors are away.
std::shared_future<void> CephClient::refresh_monitors() {
  const std::lock_guard lock(mutex_);
  if (monitors_refreshed_.valid() &&
      monitors_refreshed_.wait_for(0s) != std::future_status::ready) {
    return monitors_refreshed_;
  }
  const auto done = std::make_shared<std::promise<void>>();
  monitors_refreshed_ = done->get_future();
  run_detached([self = shared_from_this(), done] {
    const std::string found = ask_monitor_addresses(*self);
    const std::lock_guard answered(self->mutex_);
    if (!found.empty()) self->present_monitors_ = found;
    done->set_value();
  });
  return monitors_refreshed_;
}

std::string CephClient::why_outdated() {
  if (const auto now = std::chrono::steady_clock::now(); now >= monitors_due_) {
    monitors_due_ = now + monitors_refresh_interval;
    refresh_monitors();  // in case they are slow just when known_access() asks
  }
  if (had_own_address_ && !is_own_address(ip_address())) {
    return "this machine no longer has the address " + ip_address();
  }
  clock_offset_max_ = std::max(clock_offset_max_, wall_clock_offset());
  if (clock_offset_max_ - wall_clock_offset() > clock_step_max) return "the clock was set back";
  if (secret_.value_or("").empty()) return "";
  return read_secret().value_or(*secret_) != *secret_ ? key_has_changed : "";
}

Status CephClient::read_configuration(const std::string& named_file,
                                      const std::string& cluster_name) {
  set("keyring", "");  // See apply().
  constexpr const char* usual = "/etc/ceph/$cluster.conf,$home/.ceph/$cluster.conf,$cluster.conf";
  TRY_STATUS(check_characters(first_readable(absl::StrReplaceAll(
      named_file.empty() ? usual : named_file,
      {{"$cluster", cluster_name.empty() ? "ceph" : cluster_name}, {"$home", variable("HOME")}}))));
  const char* const path = named_file.empty() ? nullptr : named_file.c_str();
  keyrings_ = configured_keyrings(user_, cluster_name, path);
  const int code = cluster_.conf_read_file(path);
  const std::string file = named_file.empty() ? "/etc/ceph/ceph.conf" : named_file;
  const std::string hosts = setting("mon_host");
  monitors_ = hosts.empty() ? "the monitors of " + file : "the monitors at " + hosts;
  // CEPH_ARGS can say all that is needed, but a file that the user has named must be there.
  if (code == 0 || (code == -ENOENT && named_file.empty() && !hosts.empty())) return {};
  const std::string subject = "the Ceph configuration " + file;
  if (code == -ENOENT) {
    return fail(Errc::no_entry, subject + " (copy it from a machine of the cluster, or name it " +
                                    "with --ceph-conf or CEPH_CONF)");
  }
  return fail(Errc::invalid, subject + " cannot be read or parsed (`ceph-conf -c " + file +
                                 " --list-all-sections` shows why)");
}

Status CephClient::apply(const CephOptions& options) {
  const auto seconds = std::chrono::ceil<std::chrono::seconds>(options.timeout).count();
  // A write that has timed out could still land, after its lock has moved on.
  set("rados_osd_op_timeout", "0");
  set("rados_mon_op_timeout", "0");
  // No limits, because librados enforces them by blocking the executor. A queue of our own would
  // let the requests to one stalled placement group hold up all others. The callers bound the
  // memory that they have in flight.
  set("objecter_inflight_ops", "0");
  set("objecter_inflight_op_bytes", "0");
  // The reads of a fence must reach the primaries, which take the writes. librados has this option
  // from release 20 on.
  (void)cluster_.conf_set("rados_replica_read_policy", "default");
  // With Ceph's defaults a connection that an outage has killed is kept for longer than a lease,
  // and file data are not encrypted. As defaults, these yield to ceph.conf, CEPH_ARGS and
  // `ceph config set`.
  const char* defaults[] = {"plumeria", "--default-ms_connection_idle_timeout=8",
                            "--default-ms_connection_ready_timeout=3", "--default-ms_max_backoff=1",
                            "--default-ms_client_mode=secure crc"};
  CHECK(cluster_.conf_parse_argv(std::size(defaults), defaults) == 0);
  set("client_mount_timeout", absl::StrCat(seconds));
  if (!options.keyring.empty()) keyrings_ = options.keyring;
  // From now on neither this instance nor those that it connects need the key's file.
  if (has_key()) secret_ = setting("key").empty() ? read_secret() : setting("key");
  if (secret_) {
    set("key", *secret_);
  } else {
    TRY_STATUS(check_characters(readable_keyring()));
    set("keyring", keyrings_);
  }
  // Without a key nothing can be encrypted, and librados would keep trying instead of saying so. A
  // cluster that then lets the client in has no secrets from anybody.
  if (options.encrypts && has_key()) {
    set("auth_client_required", "cephx");  // librados 20 would go on without a key it cannot read.
    set("ms_client_mode", "secure");
    set("ms_mon_client_mode", "secure");
  } else if (options.encrypts) {
    set("auth_client_required", "none");  // A key that appears just now must not let it in.
    secret_ = "";
  }
  return {};
}

void CephClient::set_idle_timeout_above(Duration wait) {
  constexpr const char* name = "ms_connection_idle_timeout";
  int present = 0, wanted = 0;
  if (!absl::SimpleAtoi(setting(name), &present)) return;
  for (const int timeout : idle_timeouts) {
    if (std::chrono::seconds(wanted) <= wait) wanted = timeout;
  }
  if (wanted != present && std::ranges::contains(idle_timeouts, present)) {
    set(name, absl::StrCat(wanted));
  }
}

bool CephClient::has_key() {
  if (!absl::StrContains(setting("auth_client_required"), "cephx")) return false;
  return !setting("key").empty() || !setting("keyfile").empty() || !readable_keyring().empty();
}

std::string CephClient::readable_keyring() { return first_readable(keyrings_); }

// librados does not tell which key it uses, so this looks in the same places, in the same order.
std::optional<std::string> CephClient::read_secret() {
  std::string secret = configured_key_;
  if (secret.empty()) secret = text_in(setting("keyfile"));
  if (secret.empty()) secret = key_in_keyring(text_in(readable_keyring()), user_);
  absl::StripAsciiWhitespace(&secret);
  if (secret.empty()) return std::nullopt;
  return secret;
}

std::string CephClient::key_source() {
  if (!configured_key_.empty()) return "ceph.conf or CEPH_ARGS";
  if (!setting("keyfile").empty()) return setting("keyfile");
  return readable_keyring().empty() ? keyrings_ : readable_keyring();
}

std::string CephClient::explain_unreadable_key() {
  const std::optional<KeyType> type = type_of_key(secret_.value_or(""));
  if (!type || type == KeyType::aes || librados_reads(*secret_)) return "";
  const bool is_aes256k = type == KeyType::aes256k;
  return absl::StrCat(
      url_.text(), ": the key of ", user_, " from ", key_source(), " has the type ",
      is_aes256k ? "aes256k" : absl::StrCat(static_cast<int>(*type)),
      ", which this librados cannot read, because it is too old (install ",
      is_aes256k ? "librados 20.2.4 or newer, or use Plumeria's container image" : "a newer one",
      "; or allow the weaker type aes with `ceph mon set auth_allowed_ciphers aes,aes256k`, and ",
      "make a new user with `ceph auth get-or-create client.NAME CAPABILITIES --key-type aes`)");
}

void CephClient::set(const char* name, const std::string& value) {
  CHECK(cluster_.conf_set(name, value.c_str()) == 0);
}

std::string CephClient::setting(const char* name) {
  std::string value;
  (void)cluster_.conf_get(name, value);
  return value;
}

Status CephClient::connect() {
  const int code = cluster_.connect();
  if (code == 0) return {};
  if (code == -ETIMEDOUT) {
    return fail(Errc::unavailable,
                absl::StrCat(url_.text(), ": ", monitors_, " do not answer (check mon_host in ",
                             "ceph.conf, the network, and that `ceph status` works here)"));
  }
  unreadable_key_ = explain_unreadable_key();
  if (!unreadable_key_.empty()) return fail_because(Errc::access, unreadable_key_);
  const std::string keyring = key_source();
  const std::string advice =
      absl::StrCat(" (`ceph auth get ", user_, "` prints the right keyring; name it with ",
                   "--ceph-keyring, and the user with --ceph-user)");
  if (!is_refusal(code) && setting("mon_host").empty()) {
    return fail(Errc::invalid,
                absl::StrCat(url_.text(), ": ", monitors_, " cannot be found (set mon_host there; ",
                             "`ceph config generate-minimal-conf` prints it)"));
  }
  if (!has_key()) {
    return fail_because(Errc::access, absl::StrCat(url_.text(), ": no key of ", user_,
                                                   " can be read from ", keyring, advice));
  }
  if (is_refusal(code)) {
    const char* const or_its_type =
        type_of_key(secret_.value_or("")) == KeyType::aes
            ? "; if `ceph mon dump` shows auth_allowed_ciphers, they must include its type, aes"
            : "";
    return fail_because(Errc::access,
                        absl::StrCat(url_.text(), ": ", monitors_, " refuse the key of ", user_,
                                     " from ", keyring, advice, or_its_type));
  }
  // librados has the same codes for a damaged keyring and for bad addresses.
  return fail_because(Errc::access, absl::StrCat(url_.text(), ": either ", monitors_,
                                                 " cannot be found (check ", "mon_host), or ",
                                                 keyring, " has no usable key of ", user_, advice));
}

Status CephClient::open_pool() {
  // Opening a pool by its name fetches the latest OSD map, but opening it by its id does not.
  if (known_pool_) (void)cluster_.wait_for_latest_osdmap();
  const int code = known_pool_ ? cluster_.ioctx_create2(*known_pool_, pool_)
                               : cluster_.ioctx_create(url_.pool.c_str(), pool_);
  if (code == -ENOENT && known_pool_) {
    return fail_because(Errc::not_a_store, url_.text() + ": the pool has been deleted");
  }
  if (code < 0) return fail(monitor_error(code, "open the pool"));
  confine(pool_, disk::Pool::main);
  address_ = cluster_.get_addrs();
  had_own_address_ = is_own_address(ip_address());
  clock_offset_max_ = wall_clock_offset();
  monitors_due_ = std::chrono::steady_clock::now() + monitors_refresh_interval;
  return {};
}

Status CephClient::open_data_pool(DataPool described) {
  CHECK(!has_data_pool_);
  int code = cluster_.wait_for_latest_osdmap();  // An older one may lack the pool.
  if (code >= 0)
    code = cluster_.ioctx_create2(static_cast<std::int64_t>(described.id), data_objects_);
  if (code < 0) return fail(monitor_error(code, "open the data pool " + described.name));
  confine(data_objects_, disk::Pool::data);
  data_pool_ = std::move(described);
  has_data_pool_ = true;
  return {};
}

Status CephClient::open_pools_of(const CephClient& other) {
  TRY_STATUS(open_pool());
  return other.has_data_pool_ ? open_data_pool(other.data_pool_) : Status();
}

void CephClient::confine(librados::IoCtx& objects, disk::Pool which) {
  objects.set_namespace(url_.name);
  forcing_[which].dup(objects);
  objects.set_pool_full_try();  // Otherwise a change waits for as long as the pool is full.
}

// An address is IP:0/NONCE. An IPv6 address is in brackets.
std::string CephClient::ip_address() const {
  std::string ip = without_protocol(address_);
  ip.erase(ip.rfind(':'));
  return ip.starts_with('[') ? ip.substr(1, ip.size() - 2) : ip;
}

// The instances share the configuration, the present addresses of the monitors and the network
// threads. Each draws a random nonce for its address, so addresses also differ between containers
// that have the same process ids.
Result<SharedClient> CephClient::connect_another() {
  const SharedClient other = make(url_, options_);
  other->configured_key_ = configured_key_;
  other->keyrings_ = keyrings_;
  other->secret_ = secret_;
  other->user_ = user_;
  other->monitors_ = monitors_;
  rados_t handle = nullptr;
  CHECK(rados_create_with_context(&handle, cluster_.cct()) == 0);
  other->adopt(handle);
  Status connected = other->connect();
  while (!connected && connected.error().code == Errc::unavailable) connected = other->connect();
  TRY_STATUS(connected);
  TRY_STATUS(other->open_pools_of(*this));
  return other;
}

Place CephClient::placement(disk::Pool which) {
  return [&objects = pool(which)](const std::string& name) -> std::optional<Placement> {
    Placement where;
    if (objects.get_object_hash_position2(name, &where.hash) < 0) return std::nullopt;
    if (objects.get_object_pg_hash_position2(name, &where.group) < 0) return std::nullopt;
    return where;
  };
}

Error CephClient::lacks_capability(const std::string& action) const {
  const auto grant = [this](const std::string& name) {
    return absl::StrCat("allow rw pool=", name, " namespace=", url_.name);
  };
  return {Errc::access,
          absl::StrCat(url_.text(), ": ", user_, " lacks the capability to ", action,
                       " (grant it: ceph auth caps ", user_, " mon 'allow r, allow command \"osd ",
                       "blocklist\" with blocklistop=add' osd '", grant(url_.pool),
                       has_data_pool_ ? ", " + grant(data_pool_.name) : "", "')")};
}

Error CephClient::osd_error(int code, const disk::ObjectName& object) {
  if (is_refusal(code)) return lacks_capability("read and write the store's objects");
  const std::string place = absl::StrCat(url_.text(), ", object ", object.name);
  // A failed comparison of bytes gives -4095 less the offset of the first difference (see
  // rados_write_op_cmpext() of librados).
  if (code <= -4095) return {Errc::mismatch, place};
  const std::string its_pool =
      is_data_pool(object.pool) ? "the data pool " + data_pool_.name : "the pool";
  switch (code) {
    case -ENOENT:
      // Objects that have gone with their pool must not be taken for holes.
      if (!placement(object.pool)(object.name)) {
        return {Errc::not_a_store, url_.text() + ": " + its_pool + " has been deleted"};
      }
      return {Errc::no_entry, place};
    case -EEXIST:
      return {Errc::exist, place};
    case -ECANCELED:
      return {Errc::mismatch, place};
    case blocklisted:
      return {Errc::fenced, url_.text() + ": this client is blocklisted"};
    case -EDQUOT:
      return {Errc::no_space, url_.text() + ": " + its_pool + " is over its quota"};
    case -ENOSPC:
      return {Errc::no_space, url_.text() + ": an OSD of " + its_pool + " is full"};
    case old_snapshot_context:
      return {Errc::stale, place + " has a newer snapshot than this client knows"};
    default:
      return {Errc::io, absl::StrCat(place, " (", reason(code), ")")};
  }
}

Error CephClient::monitor_error(int code, const std::string& request) const {
  if (is_refusal(code)) return lacks_capability(request);
  return {Errc::io, absl::StrCat(url_.text(), ": cannot ", request, " (", reason(code), ")")};
}

}  // namespace plumeria::stores
