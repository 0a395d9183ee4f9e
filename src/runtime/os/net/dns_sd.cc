#include "runtime/os/net/dns_sd.h"

#include <absl/strings/ascii.h>
#include <absl/strings/str_cat.h>
#include <avahi-client/client.h>
#include <avahi-client/lookup.h>
#include <avahi-client/publish.h>
#include <avahi-common/alternative.h>
#include <avahi-common/error.h>
#include <avahi-common/malloc.h>
#include <avahi-common/simple-watch.h>

#include <algorithm>
#include <atomic>
#include <mutex>
#include <thread>
#include <tuple>
#include <utility>

#include "runtime/base/check.h"
#include "runtime/base/log/log.h"
#include "runtime/os/loop/library_threads.h"

namespace plumeria::os {
namespace {

constexpr Duration stop_check_interval = 1s;
constexpr Duration retry_pause_min = 1s, retry_pause_max = 30s;

// A connection to the daemon, with the loop in which its callbacks run. It owns the entry groups,
// browsers and resolvers that are made with it.
class AvahiConnection {
 public:
  AvahiConnection(AvahiClientFlags flags, AvahiClientCallback on_state, void* owner)
      : loop_(::avahi_simple_poll_new()) {
    CHECK(loop_ != nullptr);
    client_ = ::avahi_client_new(::avahi_simple_poll_get(loop_), flags, on_state, owner, &error_);
  }
  ~AvahiConnection() {
    if (client_ != nullptr) ::avahi_client_free(client_);
    ::avahi_simple_poll_free(loop_);
  }
  AvahiConnection(const AvahiConnection&) = delete;
  AvahiConnection& operator=(const AvahiConnection&) = delete;

  AvahiClient* client() const { return client_; }
  bool is_broken() const {
    return client_ == nullptr || ::avahi_client_get_state(client_) == AVAHI_CLIENT_FAILURE;
  }
  std::string last_error() const {
    const int error = client_ == nullptr ? error_ : ::avahi_client_errno(client_);
    const bool is_absent = error == AVAHI_ERR_NO_DAEMON || error == AVAHI_ERR_DISCONNECTED;
    return is_absent ? "avahi-daemon does not run"
                     : absl::StrCat("Avahi: ", ::avahi_strerror(error));
  }
  // Runs the callbacks of what arrives within `timeout`. Returns false if the loop has failed.
  bool poll(Duration timeout) {
    return ::avahi_simple_poll_iterate(loop_, static_cast<int>(whole_milliseconds(timeout))) == 0;
  }

 private:
  AvahiSimplePoll* const loop_;
  AvahiClient* client_ = nullptr;
  int error_ = AVAHI_OK;
};

// The first of several pairs with one key counts, and keys have no case (RFC 6763, section 6.4).
std::map<std::string, std::string> decode_text(AvahiStringList* list) {
  std::map<std::string, std::string> text;
  for (; list != nullptr; list = ::avahi_string_list_get_next(list)) {
    const std::string pair(reinterpret_cast<const char*>(::avahi_string_list_get_text(list)),
                           ::avahi_string_list_get_size(list));
    const std::size_t equals = pair.find('=');
    if (equals == std::string::npos) continue;
    text.emplace(absl::AsciiStrToLower(pair.substr(0, equals)), pair.substr(equals + 1));
  }
  return text;
}

// One search. Avahi reports a service once for each interface and IP version.
class Search {
 public:
  Result<std::vector<FoundService>> run(const std::string& type, Duration timeout) {
    AvahiConnection avahi(AvahiClientFlags{}, nullptr, nullptr);
    client_ = avahi.client();
    has_failed_ = avahi.is_broken() ||
                  !::avahi_service_browser_new(client_, AVAHI_IF_UNSPEC, AVAHI_PROTO_UNSPEC,
                                               type.c_str(), nullptr, {}, on_browsed, this);
    using std::chrono::steady_clock;
    for (const auto end = steady_clock::now() + timeout; !has_failed_ && !is_complete();) {
      const Duration left = end - steady_clock::now();
      if (left < 1ms) break;
      if (!avahi.poll(left) || avahi.is_broken()) has_failed_ = true;
    }
    if (has_failed_) return fail(Errc::unavailable, avahi.last_error());
    return merged();
  }

 private:
  using Sighting = std::tuple<std::string, AvahiProtocol, AvahiIfIndex>;

  bool is_complete() const { return has_seen_all_ && resolving_ == 0; }

  static void on_browsed(AvahiServiceBrowser*, AvahiIfIndex interface, AvahiProtocol protocol,
                         AvahiBrowserEvent event, const char* name, const char* type,
                         const char* domain, AvahiLookupResultFlags, void* owner) {
    Search& search = *static_cast<Search*>(owner);
    if (event == AVAHI_BROWSER_NEW) {
      if (::avahi_service_resolver_new(search.client_, interface, protocol, name, type, domain,
                                       protocol, {}, on_resolved, owner)) {
        ++search.resolving_;
      }
    } else if (event == AVAHI_BROWSER_REMOVE) {
      search.found_.erase(Sighting(name, protocol, interface));
    } else if (event == AVAHI_BROWSER_ALL_FOR_NOW) {
      search.has_seen_all_ = true;
    } else if (event == AVAHI_BROWSER_FAILURE) {
      search.has_failed_ = true;
    }
  }

  static void on_resolved(AvahiServiceResolver* resolver, AvahiIfIndex interface,
                          AvahiProtocol protocol, AvahiResolverEvent event, const char* name,
                          const char*, const char*, const char* host, const AvahiAddress* address,
                          std::uint16_t port, AvahiStringList* text, AvahiLookupResultFlags,
                          void* owner) {
    Search& search = *static_cast<Search*>(owner);
    char printed[AVAHI_ADDRESS_STR_MAX];
    if (event == AVAHI_RESOLVER_FOUND && address != nullptr &&
        ::avahi_address_snprint(printed, sizeof printed, address)) {
      FoundService& service = search.found_[Sighting(name, protocol, interface)];
      service.offer = {name, port, decode_text(text)};
      service.host = host;
      service.addresses.assign(1, printed);
    }
    --search.resolving_;
    ::avahi_service_resolver_free(resolver);
  }

  std::vector<FoundService> merged() const {
    std::vector<FoundService> all;
    for (const auto& [sighting, service] : found_) {
      const auto same = std::ranges::find_if(all, [&one = service](const FoundService& other) {
        return std::tie(one.offer.name, one.host, one.offer.port) ==
               std::tie(other.offer.name, other.host, other.offer.port);
      });
      if (same == all.end()) {
        all.push_back(service);
      } else if (std::ranges::count(same->addresses, service.addresses.front()) == 0) {
        same->addresses.push_back(service.addresses.front());
      }
    }
    return all;
  }

  AvahiClient* client_ = nullptr;
  std::map<Sighting, FoundService> found_;
  std::size_t resolving_ = 0;
  bool has_seen_all_ = false, has_failed_ = false;
};

}  // namespace

// All but stop() runs on the announcement's thread. Avahi's callbacks only note what has happened.
class Announcement::Publisher {
 public:
  Publisher(std::string type, OfferedService service, bool is_only_ipv4)
      : type_(std::move(type)),
        protocol_(is_only_ipv4 ? AVAHI_PROTO_INET : AVAHI_PROTO_UNSPEC),
        service_(std::move(service)) {}

  void run() {
    while (!is_stopped_) {
      // With this flag the connection waits for a daemon that is yet to start, but not for D-Bus.
      AvahiConnection avahi(AVAHI_CLIENT_NO_FAIL, on_client_state, this);
      keep_published(avahi);
      if (is_stopped_) return;
      say("not announced: " + avahi.last_error());
      std::this_thread::sleep_for(pause_);
      pause_ = std::min(2 * pause_, retry_pause_max);
    }
  }

  // Nothing is logged afterwards, so the process may end while the thread still runs.
  void stop() {
    const std::lock_guard lock(log_mutex_);
    is_stopped_ = true;
  }

 private:
  void keep_published(AvahiConnection& avahi) {
    group_ = nullptr;
    while (!is_stopped_ && !avahi.is_broken()) {
      const AvahiClientState state = ::avahi_client_get_state(avahi.client());
      if (state == AVAHI_CLIENT_CONNECTING) say("not announced: avahi-daemon does not run");
      if (std::exchange(is_outdated_, false) && !publish(avahi.client(), state)) return;
      if (!is_outdated_ && !avahi.poll(stop_check_interval)) return;
      if (std::exchange(has_failed_, false)) return;
    }
  }

  // While the daemon chooses the host's name, the records that contain it are only withdrawn.
  bool publish(AvahiClient* client, AvahiClientState state) {
    if (group_ != nullptr && ::avahi_entry_group_reset(group_) < 0) return false;
    if (state != AVAHI_CLIENT_S_RUNNING) return true;
    if (group_ == nullptr) group_ = ::avahi_entry_group_new(client, on_group_state, this);
    if (group_ == nullptr) return false;
    AvahiStringList* text = nullptr;
    for (const auto& [key, value] : service_.text) {
      text = ::avahi_string_list_add_pair_arbitrary(
          text, key.c_str(), reinterpret_cast<const std::uint8_t*>(value.data()), value.size());
    }
    const int added = ::avahi_entry_group_add_service_strlst(group_, AVAHI_IF_UNSPEC, protocol_, {},
                                                             service_.name.c_str(), type_.c_str(),
                                                             nullptr, nullptr, service_.port, text);
    ::avahi_string_list_free(text);
    if (added != AVAHI_ERR_COLLISION) return added >= 0 && ::avahi_entry_group_commit(group_) >= 0;
    take_another_name();
    return true;
  }

  void take_another_name() {
    char* const other = ::avahi_alternative_service_name(service_.name.c_str());
    CHECK(other != nullptr);
    service_.name = other;
    ::avahi_free(other);
    is_outdated_ = true;
  }

  static void on_client_state(AvahiClient*, AvahiClientState, void* owner) {
    static_cast<Publisher*>(owner)->is_outdated_ = true;
  }

  static void on_group_state(AvahiEntryGroup*, AvahiEntryGroupState state, void* owner) {
    Publisher& publisher = *static_cast<Publisher*>(owner);
    if (state == AVAHI_ENTRY_GROUP_ESTABLISHED) {
      publisher.say(absl::StrCat("announced as \"", publisher.service_.name, "\""));
      publisher.pause_ = retry_pause_min;
    } else if (state == AVAHI_ENTRY_GROUP_COLLISION) {
      publisher.take_another_name();
    } else if (state == AVAHI_ENTRY_GROUP_FAILURE) {
      publisher.has_failed_ = true;
    }
  }

  void say(const std::string& text) {
    const std::lock_guard lock(log_mutex_);
    if (!is_stopped_ && std::exchange(last_said_, text) != text) log_info(text);
  }

  const std::string type_;
  const AvahiProtocol protocol_;
  OfferedService service_;
  AvahiEntryGroup* group_ = nullptr;
  bool is_outdated_ = false, has_failed_ = false;
  Duration pause_ = retry_pause_min;
  std::string last_said_;
  std::mutex log_mutex_;
  std::atomic<bool> is_stopped_ = false;
};

// The thread is never joined, because a daemon that hangs would keep the process from ending.
Announcement::Announcement(std::string type, OfferedService service, bool is_only_ipv4)
    : publisher_(std::make_shared<Publisher>(std::move(type), std::move(service), is_only_ipv4)) {
  thread_without_signals([publisher = publisher_] { publisher->run(); }).detach();
}

Announcement::~Announcement() { publisher_->stop(); }

Result<std::vector<FoundService>> browse(const std::string& type, Duration timeout) {
  return Search().run(type, timeout);
}

}  // namespace plumeria::os
