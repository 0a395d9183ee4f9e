#include "virtual_disk/store/rados/ceph_arguments.h"

#include <absl/strings/escaping.h>
#include <absl/strings/str_join.h>
#include <absl/strings/str_replace.h>
#include <absl/strings/str_split.h>
#include <absl/strings/strip.h>

#include <algorithm>
#include <cstdlib>
#include <initializer_list>
#include <vector>

#include "runtime/os/file/host_path.h"
#include "virtual_disk/store/rados/rados_store.h"

namespace plumeria::stores {
namespace {

constexpr const char* byte_order_mark = "\xef\xbb\xbf";

std::vector<std::string> words_of(const std::string& text) {
  return absl::StrSplit(text, ' ', absl::SkipEmpty());
}

bool is_one_of(std::string_view word, std::initializer_list<std::string_view> options) {
  return std::ranges::contains(options, word);
}

// Calls `visit(option, value)` for each "OPTION=VALUE" and "OPTION VALUE". It may change the value.
template <class Visit>
void for_each_option(std::vector<std::string>& words, Visit visit) {
  for (std::size_t i = 0; i < words.size(); ++i) {
    if (!words[i].starts_with('-')) continue;
    if (const std::size_t equals = words[i].find('='); equals != std::string::npos) {
      std::string value = words[i].substr(equals + 1);
      visit(words[i].substr(0, equals), value);
      words[i].replace(equals + 1, std::string::npos, value);
    } else if (i + 1 < words.size()) {
      visit(words[i], words[i + 1]);
    }
  }
}

// Ceph takes a list of paths, each of which may begin with a variable such as $home.
std::string absolute_list(const std::string& list) {
  std::vector<std::string> paths = absl::StrSplit(list, ',');
  for (std::string& path : paths) {
    if (!path.empty() && path[0] != '/' && path[0] != '$') path = os::absolute_path(path);
  }
  return absl::StrJoin(paths, ",");
}

void rewrite_variable(const char* name, std::string (*rewrite)(const std::string&)) {
  if (const char* value = std::getenv(name)) ::setenv(name, rewrite(value).c_str(), 1);
}

}  // namespace

CephArguments parse_ceph_arguments(const std::string& text) {
  CephArguments found;
  std::vector<std::string> words = words_of(text);
  for_each_option(words, [&](const std::string& option, const std::string& value) {
    if (is_one_of(option, {"--id", "--user", "-i"})) found.name = "client." + value;
    if (is_one_of(option, {"--name", "-n"})) found.name = value;
    if (is_one_of(option, {"--conf", "-c"})) found.config = value;
    if (option == "--cluster") found.cluster = value;
  });
  return found;
}

std::string with_absolute_paths(const std::string& text) {
  std::vector<std::string> words = words_of(text);
  for_each_option(words, [](const std::string& option, std::string& value) {
    if (is_one_of(option, {"--conf", "-c", "--keyring", "-k", "--keyfile", "-K"})) {
      value = absolute_list(value);
    }
  });
  return absl::StrJoin(words, " ");
}

void make_ceph_environment_absolute() {
  rewrite_variable("CEPH_CONF", absolute_list);
  rewrite_variable("CEPH_KEYRING", absolute_list);
  rewrite_variable("CEPH_ARGS", with_absolute_paths);
}

std::string key_in_keyring(const std::string& text, const std::string& user) {
  std::string section, key;
  for (const auto& whole_line : absl::StrSplit(absl::StripPrefix(text, byte_order_mark), '\n')) {
    std::string line(whole_line.substr(0, whole_line.find_first_of("#;")));
    std::erase_if(line, [](char c) { return std::string_view(" \t\r\"'").contains(c); });
    if (line.starts_with('[')) section = line;
    if (section == "[" + user + "]" && line.starts_with("key=")) key = line.substr(4);
  }
  // What is left of a key that is continued on the next line could be guessed.
  return key.ends_with('\\') ? "" : key;
}

std::optional<int> line_with_bare_non_ascii(const std::string& text) {
  int number = 0;
  for (const auto& whole_line : absl::StrSplit(text, '\n')) {
    ++number;
    std::string line = absl::StrReplaceAll(whole_line, {{"\\#", ""}, {"\\;", ""}, {"\\\"", ""}});
    line = line.substr(0, line.find_first_of("#;"));
    const std::size_t value = line.find_first_not_of("= \t", line.find('='));
    if (value != std::string::npos && (line[value] == '"' || line[value] == '\'')) {
      const std::size_t end = line.find(line[value], value + 1);
      if (end != std::string::npos) line.erase(value, end - value);
    }
    if (std::ranges::any_of(line, [](unsigned char c) { return c > 127; })) return number;
  }
  return std::nullopt;
}

// A key has two bytes for its type, eight for its time, two for the secret's size, and the secret.
std::optional<KeyType> type_of_key(const std::string& key) {
  constexpr std::size_t size_offset = 10, header_size = 12;
  std::string bytes;
  if (!absl::Base64Unescape(key, &bytes) || bytes.size() <= header_size) return std::nullopt;
  const auto number_at = [&](std::size_t offset) -> std::uint16_t {
    return std::uint8_t(bytes[offset]) | std::uint8_t(bytes[offset + 1]) << 8;
  };
  if (bytes.size() != header_size + number_at(size_offset)) return std::nullopt;
  return KeyType{number_at(0)};
}

}  // namespace plumeria::stores
