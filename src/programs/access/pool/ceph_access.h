// How stores::CephOptions get from users and from other processes to this one.
//
// Threads  Adopting and inheriting change the environment, so they come before any thread.
#pragma once

#include <string>
#include <string_view>
#include <vector>

#include "programs/admin/questions.h"
#include "virtual_disk/store/rados/rados_store.h"

namespace plumeria::access {

// Sets what --ceph-NAME and -o ceph_NAME= set, where NAME is conf, user or keyring. Returns false
// for any other name.
bool set_ceph_option(std::string_view name, const std::string& value, stores::CephOptions& options);
// The arguments that give another `plumeria` the same options.
std::vector<std::string> ceph_arguments(const stores::CephOptions& options);

// The options together with Ceph's environment variables.
admin::AskCeph::Answer describe_ceph_access(const stores::CephOptions& options);
// Reaches the cluster as the mount that gave this answer does, unless one of the options is set.
void adopt_ceph_access(const admin::AskCeph::Answer& answer, stores::CephOptions& options);
// Takes from the answer each option that is not set, and the variables. With `keeps_variables`,
// those that are set stay.
void inherit_ceph_access(const admin::AskCeph::Answer& answer, bool keeps_variables,
                         stores::CephOptions& options);

}  // namespace plumeria::access
