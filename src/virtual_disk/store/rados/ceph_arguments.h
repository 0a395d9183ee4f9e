// The options in CEPH_ARGS that Ceph's tools read by themselves, because librados does not: who
// the user is, and where the configuration is. librados reads all others, such as --keyring.
#pragma once

#include <cstdint>
#include <optional>
#include <string>

namespace plumeria::stores {

// Each is empty if it is not given.
struct CephArguments {
  std::string name;     // such as "client.admin": --name, -n; or --id, --user, -i
  std::string config;   // --conf, -c
  std::string cluster;  // --cluster
};
CephArguments parse_ceph_arguments(const std::string& text);

// Returns `text` with the relative paths of configuration, keyring and key file made absolute.
std::string with_absolute_paths(const std::string& text);

// The key of `user`, such as "client.admin", in the text of a keyring; empty if it has none.
std::string key_in_keyring(const std::string& text, const std::string& user);

// The cipher of a key, by Ceph's numbers. Later releases may add others.
enum class KeyType : std::uint16_t { aes = 1, aes256k = 2 };
// `key` is written as in a keyring. Returns nothing if it is damaged.
std::optional<KeyType> type_of_key(const std::string& key);

}  // namespace plumeria::stores
