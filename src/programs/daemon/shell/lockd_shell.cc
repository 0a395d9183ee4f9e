// A MemberDaemon or a CandidateDaemon on real sockets.
#include <absl/strings/str_cat.h>

#include "programs/access/served/contact.h"
#include "programs/daemon/candidate_daemon.h"
#include "programs/daemon/member_daemon.h"
#include "programs/daemon/shell/launch.h"
#include "schema/lock/ballot.h"

namespace plumeria::daemon {
namespace {

Status run_member(Launch& launch, access::Store& store, const LockdSettings& settings) {
  const access::Context& context = store.context();
  const access::SeatOptions& seat = settings.seat;
  RealProcess process(launch);
  access::Runtime& runtime = process.runtime();
  os::AsioTransport::Options secure = access::client_options(context.identity.tls());
  secure.listens_in_the_clear = settings.is_insecure;
  if (settings.is_insecure) secure.insecure = os::all_servers;
  os::AsioTransport transport(runtime.executor, runtime.random, secure);
  std::optional<MemberDaemon> member;
  process.on_stop([&member](int) { member->stop(); });
  TRY_STATUS(process.listen_for_metrics());
  TRY(std::string address,
      listen_for_clients(transport, seat.listen.empty() ? "127.0.0.1:0" : seat.listen));
  if (!seat.address.empty()) address = seat.address;
  TRY(const os::Place place, os::parse_address(address));
  if (os::is_any_host(place.host)) {
    return fail(Errc::invalid, absl::StrCat("mounts cannot find this server at ", address,
                                            ": say with --address where they can"));
  }
  TRY_STATUS(context.identity.check_may_serve(address, /*is_reached_there=*/true));
  member.emplace(process, transport, address, store.location().address);
  TRY_STATUS(runtime.run(access::meet(runtime.world(), transport, member->coordinator(), context)));
  return runtime.run(member->run(context.server_timeout));
}

Status run_candidate(Launch& launch, access::Store& store, const LockdSettings& settings) {
  RealProcess process(launch);
  std::unique_ptr<access::Seat> seat;
  std::optional<CandidateDaemon> candidate;
  process.on_stop([&candidate](int) { candidate->stop(); });
  TRY_STATUS(process.listen_for_metrics());
  TRY(seat, store.stand(process.runtime(), settings.seat));
  const serve::CandidateOptions options{
      .label = admin::coordinator_label(os::host_name(), os::process_id()),
      .silence_limit = settings.silence_limit.value_or(lock::silence_limit_default),
      .program_deadline = settings.revoke_deadline,
      .is_provisional = settings.seat.is_provisional,
      .stalled_version = settings.seat.vacancy.stalled_version,
      .challenged_term = settings.seat.vacancy.challenged_term,
      .machine = lock::MachineId{os::network_stack_id()}};
  candidate.emplace(process, *seat,
                    CandidateDaemonOptions{store.name(), store.context().server_timeout, options});
  return process.runtime().run(candidate->run());
}

Status check_applies(const LockdSettings& settings, bool is_candidate) {
  if (!is_candidate) {
    if (settings.revoke_deadline == 0s && !settings.silence_limit) return {};
    return fail(Errc::invalid,
                absl::StrCat(settings.silence_limit ? "--silence-limit" : "--revoke-deadline",
                             " is for a store on a pool; give it to `plumeria serve` instead"));
  }
  if (settings.is_insecure) {
    return fail(Errc::invalid,
                "--insecure is not for a store on a pool, whose coordinator always uses TLS");
  }
  TRY_STATUS(access::check_coordinator_address(settings.seat.listen));
  return access::check_coordinator_address(settings.seat.address);
}

}  // namespace

Result<int> become_lock_server(access::Store& store, const LockdSettings& settings,
                               LaunchOptions options) {
  const bool is_candidate = store.traits().elects_coordinator;
  TRY_STATUS(check_applies(settings, is_candidate));
  options.is_detached = is_candidate && settings.seat.is_provisional;
  Launch launch(options, "lockd " + store.name(), store.context());
  return launch.finish(is_candidate ? run_candidate(launch, store, settings)
                                    : run_member(launch, store, settings));
}

}  // namespace plumeria::daemon
