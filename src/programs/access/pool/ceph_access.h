// Gets the settings with which this process reaches Ceph (stores::CephOptions): from the command
// line, or from the daemon of a mount, which reports its own in answer to admin::AskCeph.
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
// Makes this process reach Ceph as the mount that gave this answer does. Does nothing if `options`
// has a configuration file, a user or a keyring already.
void adopt_ceph_access(const admin::AskCeph::Answer& answer, stores::CephOptions& options);
// Takes from the answer each option that is not set, but the keyring only if the user is the same.
// Also sets or unsets Ceph's environment variables as the answer has them. With `keeps_variables`,
// variables that are set already keep their values.
void inherit_ceph_access(const admin::AskCeph::Answer& answer, bool keeps_variables,
                         stores::CephOptions& options);

}  // namespace plumeria::access
