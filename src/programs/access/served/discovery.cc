#include "programs/access/served/discovery.h"

#include <absl/strings/str_cat.h>

#include "node/fuse/mounting/mount_table.h"
#include "programs/access/asker.h"
#include "programs/access/location.h"
#include "programs/admin/questions.h"
#include "runtime/os/process/this_process.h"

namespace plumeria::access {
namespace {

constexpr Duration label_answer_timeout = 3s;

// Searches again and again, until there is a store of this label or the time has passed.
Result<std::vector<AnnouncedStore>> stores_labelled(const std::string& label, Duration timeout) {
  const os::RealExecutor clock;
  for (const TimePoint last = clock.now() + timeout;;) {
    TRY(std::vector<AnnouncedStore> found, discover_stores(discovery_timeout));
    std::erase_if(found, [&label](const AnnouncedStore& store) { return store.label != label; });
    if (!found.empty() || clock.now() >= last) return found;
  }
}

// The server is asked for its label, because a false announcement could lead to a genuine server of
// another store.
Status check_label_at(const std::string& address, const std::string& label, const Tls& tls) {
  TRY(const auto status, Asker(tls).ask(address, admin::AskStatus(), label_answer_timeout));
  // Bytes that are not UTF-8 have been replaced in the answer, so the comparison does the same.
  if (status.store && json::encode(status.store->superblock.label) == json::encode(label)) {
    return {};
  }
  return fail_because(Errc::mismatch, address + " serves no store of that label");
}

Result<std::string> address_that_answers(const AnnouncedStore& store, const Tls& tls) {
  std::optional<Error> first_error;
  for (const std::string& address : store.addresses) {
    const Status checked = check_label_at(address, store.label, tls);
    if (checked) return address;
    if (!first_error) first_error = checked.error();
  }
  return fail_because(first_error->code,
                      absl::StrCat("store ", store.label, ": ", first_error->message()));
}

std::unexpected<Error> fail_as_ambiguous(const std::vector<AnnouncedStore>& all) {
  std::string text = absl::StrCat(all.size(), " stores have the label ", all.front().label, ":");
  for (const AnnouncedStore& store : all) absl::StrAppend(&text, " ", store.addresses.front(), ",");
  text.back() = ';';
  return fail_because(Errc::exist, text + " give one of these addresses instead");
}

}  // namespace

std::unique_ptr<os::Announcement> announce_store(const std::string& label, const std::string& named,
                                                 const std::string& bound, bool has_tls) {
  const Result<os::Place> named_place = os::parse_address(named);
  const Result<os::Place> bound_place = os::parse_address(bound);
  if (!named_place || !bound_place) return nullptr;
  std::optional<os::OfferedService> offer = offer_of({.label = label,
                                                      .machine = os::host_name(),
                                                      .named_host = named_place->host,
                                                      .bound = *bound_place,
                                                      .has_tls = has_tls});
  if (!offer) return nullptr;
  return std::make_unique<os::Announcement>(store_service_type, *std::move(offer),
                                            /*is_only_ipv4=*/bound_place->host == "0.0.0.0");
}

Result<std::vector<AnnouncedStore>> discover_stores(Duration timeout) {
  TRY(const std::vector<os::FoundService> services, os::browse(store_service_type, timeout));
  return stores_among(services);
}

Result<std::string> resolve_label(const std::string& text, Duration timeout, Context context) {
  const Result<Location> known = locate(text, Naming::server, context);
  if (known) return text;
  const Error& unknown = known.error();
  if (unknown.code == Errc::not_directory && fuse::mount_containing(text)) return text;
  if (!may_be_label(text) || text.starts_with("unix:")) return fail(unknown);
  const auto found = stores_labelled(text, timeout);
  if (!found || found->empty()) {
    const std::string why = found ? "no store of this label is announced (see plumeria discover)"
                                  : "labels cannot be looked up: " + found.error().message();
    return fail_because(unknown.code, absl::StrCat(unknown.message(), "; ", why));
  }
  if (found->size() > 1) return fail_as_ambiguous(*found);
  if (context.identity.tls() == nullptr && os::insecure_servers() != os::all_servers) {
    return fail_because(Errc::not_permitted,
                        absl::StrCat("without TLS anybody on the network can claim to be ", text,
                                     "; give --tls DIRECTORY, or on a network that you trust "
                                     "--insecure (in fstab tls= or insecure)"));
  }
  return address_that_answers(found->front(), context.identity.tls());
}

}  // namespace plumeria::access
