#include "programs/csi/server.h"

#include <absl/functional/function_ref.h>
#include <absl/strings/str_cat.h>
#include <absl/strings/str_join.h>
#include <grpc/support/log.h>
#include <grpcpp/grpcpp.h>
#include <sys/mount.h>

#include <chrono>
#include <cstdlib>

#include "programs/csi/call.h"
#include "programs/csi/csi.grpc.pb.h"
#include "programs/csi/registration.grpc.pb.h"
#include "programs/csi/target.h"
#include "programs/csi/trash.h"
#include "programs/csi/volumes.h"
#include "runtime/base/log/log.h"
#include "runtime/base/version.h"
#include "runtime/os/net/local_sockets.h"
#include "runtime/os/process/signals.h"

namespace plumeria::csi {
namespace {

namespace v1 = ::csi::v1;
namespace registry = ::pluginregistration;
using grpc::ServerContext;

grpc::StatusCode code_of(Errc code) {
  switch (code) {
    case Errc::invalid:
      return grpc::INVALID_ARGUMENT;
    case Errc::no_entry:
      return grpc::NOT_FOUND;
    case Errc::exist:
      return grpc::ALREADY_EXISTS;
    case Errc::range:
      return grpc::OUT_OF_RANGE;
    case Errc::no_space:
      return grpc::RESOURCE_EXHAUSTED;
    case Errc::again:
      return grpc::ABORTED;
    case Errc::access:
    case Errc::in_use:
    case Errc::not_directory:
    case Errc::not_permitted:
    case Errc::read_only:
    case Errc::version:
      return grpc::FAILED_PRECONDITION;
    default:  // This code tells Kubernetes that the call may have had an effect.
      return grpc::UNAVAILABLE;
  }
}

// Turns the result of a call into its reply, and logs a failure.
grpc::Status answer(const char* verb, const std::string& subject, const Status& done) {
  constexpr std::size_t part_max = 500;  // Clients drop a reply whose message is very long.
  if (done) return {};
  const std::string message = absl::StrCat("cannot ", verb, " ", subject.substr(0, part_max), ": ",
                                           done.error().message().substr(0, part_max));
  log_warning(message);
  return {code_of(done.error().code), message};
}

// Kubernetes adds keys of its own. Each provisioned volume has one with the second prefix.
Status check_no_keys(const google::protobuf::Map<std::string, std::string>& given,
                     const char* what) {
  for (const auto& entry : given) {
    const std::string& key = entry.first;
    if (key.starts_with("csi.storage.k8s.io/") || key.starts_with("storage.kubernetes.io/")) {
      continue;
    }
    return fail(Errc::invalid, absl::StrCat("the driver takes no ", what, ", but got ", key));
  }
  return {};
}

Status require(bool is_present, const char* field) {
  return is_present ? Status() : fail(Errc::invalid, absl::StrCat("the request has no ", field));
}

CapacityRange range_of(const v1::CapacityRange& range) {
  return {.required = range.required_bytes(), .limit = range.limit_bytes()};
}

Result<PublishOptions> options_of(const v1::VolumeCapability& capability) {
  using Access = v1::VolumeCapability::AccessMode;
  const Access::Mode mode = capability.access_mode().mode();
  if (capability.has_block()) return fail(Errc::invalid, "volumeMode must be Filesystem");
  TRY_STATUS(require(capability.has_mount(), "access type"));
  TRY_STATUS(require(mode != Access::UNKNOWN && Access::Mode_IsValid(mode), "known access mode"));
  const std::string flags = absl::StrJoin(capability.mount().mount_flags(), ",");
  TRY(auto options, PublishOptions::parse(flags, capability.mount().volume_mount_group()));
  if (mode == Access::SINGLE_NODE_READER_ONLY || mode == Access::MULTI_NODE_READER_ONLY) {
    options.flags |= MS_RDONLY;
  }
  return options;
}

Status check_offered(const v1::ValidateVolumeCapabilitiesRequest& request) {
  for (const auto& one : request.volume_capabilities()) TRY_STATUS(options_of(one));
  TRY_STATUS(check_no_keys(request.volume_context(), "volume attributes"));
  return check_no_keys(request.parameters(), "parameters of a StorageClass");
}

class Identity final : public v1::Identity::Service {
 public:
  Identity(const Volumes& volumes, std::string name) : volumes_(volumes), name_(std::move(name)) {}

  grpc::Status GetPluginInfo(ServerContext*, const v1::GetPluginInfoRequest*,
                             v1::GetPluginInfoResponse* reply) override {
    reply->set_name(name_);
    reply->set_vendor_version(to_string(program_version()));
    return {};
  }

  // These describe the driver as a whole, whichever services this process has.
  grpc::Status GetPluginCapabilities(ServerContext*, const v1::GetPluginCapabilitiesRequest*,
                                     v1::GetPluginCapabilitiesResponse* reply) override {
    using Offer = v1::PluginCapability;
    reply->add_capabilities()->mutable_service()->set_type(Offer::Service::CONTROLLER_SERVICE);
    reply->add_capabilities()->mutable_volume_expansion()->set_type(Offer::VolumeExpansion::ONLINE);
    return {};
  }

  // Sidecars wait for a driver that is not ready, but exit if this call fails.
  grpc::Status Probe(ServerContext*, const v1::ProbeRequest*, v1::ProbeResponse* reply) override {
    reply->mutable_ready()->set_value(volumes_.is_ready());
    return {};
  }

 private:
  const Volumes& volumes_;
  const std::string name_;
};

class Controller final : public v1::Controller::Service {
 public:
  explicit Controller(const Volumes& volumes) : volumes_(volumes), trash_(volumes) {}

  grpc::Status ControllerGetCapabilities(ServerContext*,
                                         const v1::ControllerGetCapabilitiesRequest*,
                                         v1::ControllerGetCapabilitiesResponse* reply) override {
    using Rpc = v1::ControllerServiceCapability::RPC;
    for (const auto type : {Rpc::CREATE_DELETE_VOLUME, Rpc::EXPAND_VOLUME}) {
      reply->add_capabilities()->mutable_rpc()->set_type(type);
    }
    return {};
  }

  grpc::Status CreateVolume(ServerContext*, const v1::CreateVolumeRequest* request,
                            v1::CreateVolumeResponse* reply) override {
    return run("create", request->name(), [&]() -> Status {
      TRY(const VolumeId id, VolumeId::parse(request->name()));
      TRY_STATUS(require(!request->volume_capabilities().empty(), "capabilities"));
      for (const auto& one : request->volume_capabilities()) TRY_STATUS(options_of(one));
      if (request->has_volume_content_source()) {
        return fail(Errc::invalid, "a volume cannot be made from a snapshot or another volume");
      }
      TRY_STATUS(check_no_keys(request->parameters(), "parameters of a StorageClass"));
      TRY(const auto capacity, volumes_.create(id, range_of(request->capacity_range())));
      reply->mutable_volume()->set_volume_id(id.text());
      reply->mutable_volume()->set_capacity_bytes(capacity);
      log_info(absl::StrCat("created ", id.text(), " with ", capacity, " bytes"));
      return {};
    });
  }

  grpc::Status DeleteVolume(ServerContext*, const v1::DeleteVolumeRequest* request,
                            v1::DeleteVolumeResponse*) override {
    return run("delete", request->volume_id(), [&]() -> Status {
      TRY_STATUS(require(!request->volume_id().empty(), "volume id"));
      const auto id = VolumeId::parse(request->volume_id());
      // The driver has made no such volume, which the specification counts as success. So an
      // existing directory stays.
      if (!id) return {};
      TRY_STATUS(volumes_.remove(*id));
      trash_.wake();
      log_info("deleted " + id->text());
      return {};
    });
  }

  grpc::Status ControllerExpandVolume(ServerContext*,
                                      const v1::ControllerExpandVolumeRequest* request,
                                      v1::ControllerExpandVolumeResponse* reply) override {
    return run("expand", request->volume_id(), [&]() -> Status {
      TRY(const VolumeId id, VolumeId::parse(request->volume_id()));
      const CapacityRange range = range_of(request->capacity_range());
      TRY_STATUS(require(range.required != 0 || range.limit != 0, "capacity"));
      TRY(const auto capacity, volumes_.expand(id, range));
      reply->set_capacity_bytes(capacity);
      log_info(absl::StrCat("expanded ", id.text(), " to ", capacity, " bytes"));
      return {};
    });
  }

  grpc::Status ValidateVolumeCapabilities(ServerContext*,
                                          const v1::ValidateVolumeCapabilitiesRequest* request,
                                          v1::ValidateVolumeCapabilitiesResponse* reply) override {
    return run("validate", request->volume_id(), [&]() -> Status {
      TRY(const VolumePath volume, VolumePath::parse(request->volume_id()));
      TRY_STATUS(require(!request->volume_capabilities().empty(), "capabilities"));
      TRY_STATUS(volumes_.open_data(volume));
      if (const Status offered = check_offered(*request); !offered) {
        reply->set_message(offered.error().message());
        return {};
      }
      *reply->mutable_confirmed()->mutable_volume_capabilities() = request->volume_capabilities();
      return {};
    });
  }

 private:
  // These calls complete even after their deadline. The sidecars repeat each until it is answered,
  // and a volume has one call at a time, so no late call can undo a newer one.
  grpc::Status run(const char* verb, const std::string& volume, absl::FunctionRef<Status()> body) {
    const auto no_deadline = [] { return Duration::max(); };
    const auto run_body = [&](const Call&) { return body(); };
    return answer(verb, volume, calls_.run(volume, Call::Kind::ordinary, no_deadline, run_body));
  }

  const Volumes& volumes_;
  Trash trash_;
  Calls calls_;
};

void add_usage(const struct statvfs& usage, v1::NodeGetVolumeStatsResponse& reply) {
  v1::VolumeUsage& bytes = *reply.add_usage();
  bytes.set_unit(v1::VolumeUsage::BYTES);
  bytes.set_total(usage.f_blocks * usage.f_frsize);
  bytes.set_used((usage.f_blocks - usage.f_bfree) * usage.f_frsize);
  bytes.set_available(usage.f_bavail * usage.f_frsize);
  v1::VolumeUsage& inodes = *reply.add_usage();
  inodes.set_unit(v1::VolumeUsage::INODES);
  inodes.set_total(usage.f_files);
  inodes.set_used(usage.f_files - usage.f_ffree);
  inodes.set_available(usage.f_favail);
}

class Node final : public v1::Node::Service {
 public:
  Node(const Volumes& volumes, std::string name) : volumes_(volumes), name_(std::move(name)) {}

  grpc::Status NodeGetInfo(ServerContext*, const v1::NodeGetInfoRequest*,
                           v1::NodeGetInfoResponse* reply) override {
    reply->set_node_id(name_);
    return {};
  }

  grpc::Status NodeGetCapabilities(ServerContext*, const v1::NodeGetCapabilitiesRequest*,
                                   v1::NodeGetCapabilitiesResponse* reply) override {
    using Rpc = v1::NodeServiceCapability::RPC;
    for (const auto type : {Rpc::GET_VOLUME_STATS, Rpc::VOLUME_CONDITION, Rpc::VOLUME_MOUNT_GROUP,
                            Rpc::GET_VOLUME_HEALTH}) {
      reply->add_capabilities()->mutable_rpc()->set_type(type);
    }
    return {};
  }

  grpc::Status NodePublishVolume(ServerContext* context,
                                 const v1::NodePublishVolumeRequest* request,
                                 v1::NodePublishVolumeResponse*) override {
    const auto publish = [&](const Target& target) -> Status {
      TRY_STATUS(check_no_keys(request->volume_context(), "volume attributes"));
      TRY(PublishOptions options, options_of(request->volume_capability()));
      if (request->readonly()) options.flags |= MS_RDONLY;
      return target.publish(options);
    };
    const std::string& path = request->target_path();
    return answer("publish at", path,
                  run(*context, Call::Kind::ordinary, request->volume_id(), path, publish));
  }

  grpc::Status NodeUnpublishVolume(ServerContext* context,
                                   const v1::NodeUnpublishVolumeRequest* request,
                                   v1::NodeUnpublishVolumeResponse*) override {
    const auto unpublish = [](const Target& target) { return target.unpublish(); };
    const std::string& path = request->target_path();
    return answer("unpublish", path,
                  run(*context, Call::Kind::unpublish, request->volume_id(), path, unpublish));
  }

  grpc::Status NodeGetVolumeStats(ServerContext* context,
                                  const v1::NodeGetVolumeStatsRequest* request,
                                  v1::NodeGetVolumeStatsResponse* reply) override {
    const std::string& path = request->volume_path();
    const auto examine = [&](const Target& target) -> Status {
      TRY(const Target::Condition condition, target.examine());
      add_usage(condition.usage, *reply);  // Even zeros: kubelet drops a reply without usage.
      const bool is_healthy = condition.problem.empty();
      reply->mutable_volume_condition()->set_abnormal(!is_healthy);
      reply->mutable_volume_condition()->set_message(is_healthy ? "healthy" : condition.problem);
      if (!is_healthy) log_warning(path + ": " + condition.problem);
      return {};
    };
    return answer("examine", path,
                  run(*context, Call::Kind::statistics, request->volume_id(), path, examine));
  }

  grpc::Status NodeGetVolumeHealth(ServerContext* context,
                                   const v1::NodeGetVolumeHealthRequest* request,
                                   v1::NodeGetVolumeHealthResponse* reply) override {
    const std::string& path = request->volume_publish_path();
    const auto examine = [&](const Target& target) -> Status {
      TRY(const Target::Condition condition, target.health());
      reply->mutable_volume_health()->set_volume_id(request->volume_id());
      if (condition.problem.empty()) return {};
      auto& entry = *reply->mutable_volume_health()->add_health_statuses();
      entry.set_status(condition.is_usable ? v1::DEGRADED : v1::INACCESSIBLE);
      entry.set_reason(condition.is_usable ? "OpenFileLost" : "Unavailable");
      entry.set_message(condition.problem);
      return {};
    };
    return answer("examine", request->volume_id(),
                  run(*context, Call::Kind::health, request->volume_id(), path, examine));
  }

 private:
  Status run(const ServerContext& context, Call::Kind kind, const std::string& handle,
             const std::string& path, absl::FunctionRef<Status(const Target&)> body) {
    TRY(const VolumePath volume, VolumePath::parse(handle));
    TRY_STATUS(require(!path.empty() || kind == Call::Kind::health, "path"));
    const auto time_left = [&context]() -> Duration {
      if (context.IsCancelled()) return Duration::zero();
      return context.deadline() - std::chrono::system_clock::now();
    };
    return calls_.run(path.empty() ? handle : path, kind, time_left,
                      [&](const Call& call) { return body(Target(volumes_, call, volume, path)); });
  }

  const Volumes& volumes_;
  const std::string name_;
  Calls calls_;
};

class Registration final : public registry::Registration::Service {
 public:
  explicit Registration(std::string name) : name_(std::move(name)) {}

  grpc::Status GetInfo(ServerContext*, const registry::InfoRequest*,
                       registry::PluginInfo* reply) override {
    reply->set_type("CSIPlugin");
    reply->set_name(name_);
    reply->add_supported_versions("1.0.0");
    return {};
  }

  grpc::Status NotifyRegistrationStatus(ServerContext*, const registry::RegistrationStatus* status,
                                        registry::RegistrationStatusResponse*) override {
    log_info(status->plugin_registered() ? "kubelet has registered the driver"
                                         : "kubelet has refused the driver: " + status->error());
    return {};
  }

 private:
  const std::string name_;
};

}  // namespace

Status serve_until_signal(const ServerOptions& options) {
#if !defined(GRPC_CPP_VERSION_MINOR) || GRPC_CPP_VERSION_MINOR < 65  // Later ones log by Abseil.
  gpr_set_log_function([](gpr_log_func_args* line) { log_warning(line->message); });
#endif
  // gRPC would take the socket away from its listener.
  if (os::probe_socket(options.socket)) {
    return fail_because(Errc::in_use, options.socket + ": another process listens there");
  }
  ::umask(077);  // Whoever can connect can mount and delete any volume.
  os::RealExecutor executor;
  os::EndingSignals signals;
  signals.watch(executor, [&executor](int) { executor.stop(); });

  const Volumes volumes(options.root);
  Identity identity(volumes, options.name);
  Node node(volumes, options.node);
  Registration registration(options.name);
  std::optional<Controller> controller;
  grpc::ServerBuilder builder;
  builder.AddListeningPort("unix:" + options.socket, grpc::InsecureServerCredentials());
  builder.RegisterService(&identity);
  if (options.is_controller) builder.RegisterService(&controller.emplace(volumes));
  if (!options.node.empty()) builder.RegisterService(&node).RegisterService(&registration);
  const auto server = builder.BuildAndStart();
  if (!server) return fail_because(Errc::io, options.socket + ": cannot listen there");

  log_info(absl::StrCat(options.name, " serves ", options.root, " at ", options.socket));
  executor.run();
  os::remove_socket(options.socket);
  std::_Exit(EXIT_SUCCESS);
}

}  // namespace plumeria::csi
