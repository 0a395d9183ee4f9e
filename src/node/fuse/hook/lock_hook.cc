#include "node/fuse/hook/lock_hook.h"

#include <absl/strings/numbers.h>
#include <absl/strings/str_cat.h>
#include <bpf/bpf.h>
#include <bpf/libbpf.h>
#include <linux/limits.h>
#include <unistd.h>

#include <cerrno>
#include <cstring>
#include <fstream>
#include <memory>
#include <string>

namespace plumeria::fuse {
namespace {

alignas(8) constexpr unsigned char programs[] = {
#include <programs.inc>
};

// The name of the hook's attribute is this prefix, followed by the id of its map of calls. No
// system call takes so long a name, and so no program can pose as the hook.
constexpr std::size_t prefix_size = 300;
static_assert(prefix_size > XATTR_NAME_MAX && prefix_size + 10 < hook_name_size);

std::string name_prefix() {
  std::string prefix = "user.plumeria.flock";
  prefix.resize(prefix_size, '.');
  return prefix;
}

// A kernel that has the module, but has not enabled it, accepts programs and never runs them.
Status check_module() {
  if (::geteuid() != 0) return fail_because(Errc::not_supported, "the daemon is not root's");
  const char* const path = "/sys/kernel/security/lsm";
  std::ifstream list(path);
  for (std::string name; std::getline(list, name, ',');) {
    if (name == "bpf") return {};
  }
  return fail_because(Errc::not_supported, absl::StrCat(path, " does not list bpf"));
}

auto refusal(const char* step) {
  const char* const reason = std::strerror(errno);
  return fail_because(Errc::not_supported,
                      absl::StrCat("the kernel does not ", step, " the hook: ", reason));
}

// The map is made here, because the name must have its id before the programs are loaded.
bool load_programs(bpf_object* object, std::uint32_t connection) {
  const os::FileDescriptor calls(::bpf_map_create(BPF_MAP_TYPE_HASH, "plumeria_calls",
                                                  sizeof(std::uint32_t), sizeof(HookedCall),
                                                  hooked_calls_max, nullptr));
  bpf_map_info info{};
  std::uint32_t size = sizeof info;
  if (!calls || ::bpf_obj_get_info_by_fd(calls.get(), &info, &size) != 0) return false;
  std::string name = absl::StrCat(name_prefix(), info.id);
  name.resize(hook_name_size);
  const auto map = [object](const char* key) {
    return ::bpf_object__find_map_by_name(object, key);
  };
  return ::bpf_map__reuse_fd(map("calls"), calls.get()) == 0 &&
         ::bpf_map__set_initial_value(map(".rodata.name"), name.data(), name.size()) == 0 &&
         ::bpf_map__set_initial_value(map(".data.connection"), &connection, sizeof connection) ==
             0 &&
         ::bpf_object__load(object) == 0;
}

}  // namespace

Result<LockHook> attach_lock_hook(std::uint32_t connection) {
  TRY_STATUS(check_module());
  ::libbpf_set_print(nullptr);
  const std::unique_ptr<bpf_object, void (*)(bpf_object*)> object(
      ::bpf_object__open_mem(programs, sizeof programs, nullptr), ::bpf_object__close);
  if (object == nullptr || !load_programs(object.get(), connection)) {
    return refusal("load");
  }
  LockHook hook;
  for (bpf_program* one = nullptr; (one = ::bpf_object__next_program(object.get(), one));) {
    if (!hook.emplace_back(::bpf_raw_tracepoint_open(nullptr, ::bpf_program__fd(one)))) {
      return refusal("attach");
    }
  }
  return hook;
}

std::optional<HookedCall> find_hooked_call(std::string_view name, std::uint32_t size) {
  std::uint32_t id = 0;
  if (name.size() <= prefix_size || !name.starts_with(name_prefix()) ||
      !absl::SimpleAtoi(std::string(name.substr(prefix_size)), &id)) {
    return std::nullopt;
  }
  const os::FileDescriptor calls(::bpf_map_get_fd_by_id(id));
  HookedCall call{};
  if (!calls || ::bpf_map_lookup_elem(calls.get(), &size, &call) != 0) return std::nullopt;
  return call;
}

}  // namespace plumeria::fuse
