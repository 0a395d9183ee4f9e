// Parses the environment variable CEPH_ARGS, and Ceph's configuration, keyrings and keys.
//
// librados reads most options in CEPH_ARGS, such as --keyring. It leaves to the program those that
// say who the user is and where the configuration is.
#pragma once

#include <cstdint>
#include <optional>
#include <string>

namespace plumeria::stores {

// Each is empty if it is not given.
struct CephArguments {
  std::string name;     // --name, -n; or "client." and the value of --id, --user, -i
  std::string config;   // --conf, -c
  std::string cluster;  // --cluster
};
// `text` is the value of CEPH_ARGS. It is split at spaces, without quoting. If an option is given
// twice, the last one counts.
CephArguments parse_ceph_arguments(const std::string& text);

// Returns `text`, a value of CEPH_ARGS, with the paths of configuration, keyring and key file made
// absolute against the working directory. Paths that begin with `$` stay as they are.
std::string with_absolute_paths(const std::string& text);

// Returns the key of `user`, such as "client.admin", in base64. `text` is the contents of a keyring
// file. The result is empty if that has no such key, or continues it on a second line.
std::string key_in_keyring(const std::string& text, const std::string& user);

// Returns the number, from 1, of the first line of a configuration or keyring that has a byte
// beyond ASCII outside of comments and quoted values.
std::optional<int> line_with_bare_non_ascii(const std::string& text);

// The cipher of a key, by Ceph's numbers. Later releases may add others.
enum class KeyType : std::uint16_t { aes = 1, aes256k = 2 };
// `key` is in base64, as in a keyring. Returns nothing if it is damaged. The number of an unknown
// cipher is returned as it is.
std::optional<KeyType> type_of_key(const std::string& key);

}  // namespace plumeria::stores
