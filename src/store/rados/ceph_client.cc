#include "store/rados/ceph_client.h"

#include <absl/strings/ascii.h>
#include <absl/strings/match.h>
#include <absl/strings/str_cat.h>
#include <absl/strings/str_split.h>
#include <unistd.h>

#include <algorithm>
#include <cerrno>
#include <cstdlib>
#include <system_error>
#include <utility>
#include <vector>

#include "os/file/host_file.h"
#include "store/rados/bridge.h"
#include "store/rados/ceph_arguments.h"

namespace plumeria::stores {
namespace {

// Ceph's own meanings of two codes.
constexpr int blocklisted = -ESHUTDOWN;
constexpr int old_snapshot_context = -ERESTART;

std::string variable(const char* name) {
  const char* const value = std::getenv(name);
  return value != nullptr ? value : "";
}

std::string reason(int code) { return std::generic_category().message(-code); }

bool is_refusal(int code) { return code == -EPERM || code == -EACCES; }

}  // namespace

std::shared_ptr<CephClient> CephClient::make(RadosUrl url) {
  return {new CephClient(std::move(url)),
          [](CephClient* client) { run_detached([client] { delete client; }); }};
}

Result<std::shared_ptr<CephClient>> CephClient::configure(RadosUrl url,
                                                          const CephOptions& options) {
  const CephArguments arguments = parse_ceph_arguments(variable("CEPH_ARGS"));
  const std::shared_ptr<CephClient> client = make(std::move(url));
  client->user_ = arguments.name.empty() ? "client.admin" : arguments.name;
  if (!options.user.empty()) {
    client->user_ = options.user.starts_with("client.") ? options.user : "client." + options.user;
  }
  if (client->cluster_.init2(client->user_.c_str(), arguments.cluster.c_str(), 0) < 0) {
    return fail(Errc::invalid, absl::StrCat("the Ceph user ", client->user_,
                                            " in CEPH_ARGS (write --name client.ID, or --id ID)"));
  }
  std::string file = options.config.empty() ? arguments.config : options.config;
  if (file.empty()) file = variable("CEPH_CONF");
  TRY_STATUS(client->read_configuration(file));
  client->apply(options);
  return client;
}

Status CephClient::read_configuration(const std::string& named_file) {
  const int code = cluster_.conf_read_file(named_file.empty() ? nullptr : named_file.c_str());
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

void CephClient::apply(const CephOptions& options) {
  const auto seconds = std::chrono::ceil<std::chrono::seconds>(options.timeout).count();
  // A write that has timed out could still land, after its lock has moved on.
  set("rados_osd_op_timeout", "0");
  set("rados_mon_op_timeout", "0");
  // No limits, because librados enforces them by blocking the executor. A queue of our own would
  // let the requests to one stalled placement group hold up all others. The callers bound the
  // memory that they have in flight.
  set("objecter_inflight_ops", "0");
  set("objecter_inflight_op_bytes", "0");
  // With Ceph's defaults a connection that an outage has killed is kept for longer than a lease.
  const auto replace_default = [this](const char* name, double of_ceph, const char* value) {
    if (std::strtod(setting(name).c_str(), nullptr) == of_ceph) set(name, value);
  };
  replace_default("ms_connection_idle_timeout", 900, "8");
  replace_default("ms_connection_ready_timeout", 10, "3");
  replace_default("ms_max_backoff", 15, "1");
  set("client_mount_timeout", absl::StrCat(seconds));
  if (!options.keyring.empty()) set("keyring", options.keyring);
  // Without a key nothing can be encrypted, and librados would keep trying instead of saying so. A
  // cluster that then lets the client in has no secrets from anybody.
  if (options.encrypts && has_key()) {
    set("ms_client_mode", "secure");
    set("ms_mon_client_mode", "secure");
    secret_ = read_secret();
  } else if (options.encrypts) {
    set("auth_client_required", "none");  // A key that appears just now must not let it in.
    secret_ = "";
  }
}

bool CephClient::has_key() {
  if (!absl::StrContains(setting("auth_client_required"), "cephx")) return false;
  return !setting("key").empty() || !setting("keyfile").empty() || !readable_keyring().empty();
}

std::string CephClient::readable_keyring() {
  const std::vector<std::string> keyrings =
      absl::StrSplit(setting("keyring"), absl::ByAnyChar(",; \t"));
  const auto found = std::ranges::find_if(
      keyrings, [](const std::string& path) { return ::access(path.c_str(), R_OK) == 0; });
  return found == keyrings.end() ? "" : *found;
}

// librados does not tell which key it uses, so this looks in the same places, in the same order.
std::optional<std::string> CephClient::read_secret() {
  const auto text_in = [](const std::string& path) {
    constexpr std::size_t size_max = 16u << 20;
    return std::string(as_text(os::read_file(path, size_max).value_or(Bytes())));
  };
  std::string secret = setting("key");
  if (secret.empty()) secret = text_in(setting("keyfile"));
  if (secret.empty()) secret = key_in_keyring(text_in(readable_keyring()), user_);
  absl::StripAsciiWhitespace(&secret);
  if (secret.empty()) return std::nullopt;
  return secret;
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
  const std::string keyring = setting("keyring");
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
    return fail_because(Errc::access,
                        absl::StrCat(url_.text(), ": ", monitors_, " refuse the key of ", user_,
                                     " from ", keyring, advice));
  }
  // librados has the same codes for a damaged keyring and for bad addresses.
  return fail_because(Errc::access, absl::StrCat(url_.text(), ": either ", monitors_,
                                                 " cannot be found (check ", "mon_host), or ",
                                                 keyring, " has no usable key of ", user_, advice));
}

Status CephClient::open_pool() {
  if (const int code = cluster_.ioctx_create(url_.pool.c_str(), pool_); code < 0) {
    return fail(monitor_error(code, "open the pool"));
  }
  pool_.set_namespace(url_.name);
  pool_.set_pool_full_try();  // Otherwise a change waits for as long as the pool is full.
  return {};
}

// The instances share the configuration and the network threads. Each draws a random nonce for its
// address, so addresses also differ between containers that have the same process ids.
Result<std::shared_ptr<CephClient>> CephClient::connect_another() {
  const std::shared_ptr<CephClient> other = make(url_);
  other->user_ = user_;
  other->monitors_ = monitors_;
  CHECK(other->cluster_.init_with_context(cluster_.cct()) == 0);
  Status connected = other->connect();
  while (!connected && connected.error().code == Errc::unavailable) connected = other->connect();
  TRY_STATUS(connected);
  TRY_STATUS(other->open_pool());
  return other;
}

Place CephClient::placement() {
  return [this](const std::string& name) -> std::optional<Placement> {
    Placement where;
    if (pool_.get_object_hash_position2(name, &where.hash) < 0) return std::nullopt;
    if (pool_.get_object_pg_hash_position2(name, &where.group) < 0) return std::nullopt;
    return where;
  };
}

Error CephClient::lacks_capability(const std::string& action) const {
  return {Errc::access,
          absl::StrCat(url_.text(), ": ", user_, " lacks the capability to ", action,
                       " (grant it: ceph auth caps ", user_, " mon 'allow r, allow command \"osd ",
                       "blocklist\" with blocklistop=add' osd 'allow rw pool=", url_.pool,
                       " namespace=", url_.name, "')")};
}

Error CephClient::osd_error(int code, const std::string& object) {
  if (is_refusal(code)) return lacks_capability("read and write the store's objects");
  const std::string place = absl::StrCat(url_.text(), ", object ", object);
  switch (code) {
    case -ENOENT:
      // Objects that have gone with their pool must not be taken for holes.
      if (!placement()(object)) {
        return {Errc::not_a_store, url_.text() + ": the pool has been deleted"};
      }
      return {Errc::no_entry, place};
    case -EEXIST:
      return {Errc::exist, place};
    case -ECANCELED:
      return {Errc::mismatch, place};
    case blocklisted:
      return {Errc::fenced, url_.text() + ": this client is blocklisted"};
    case -EDQUOT:
      return {Errc::no_space, url_.text() + ": the pool is over its quota"};
    case -ENOSPC:
      return {Errc::no_space, url_.text() + ": an OSD of the pool is full"};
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
