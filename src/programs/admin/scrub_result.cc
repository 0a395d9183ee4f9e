#include "programs/admin/scrub_result.h"

#include <absl/strings/str_cat.h>

#include <utility>

#include "virtual_disk/disk/scrub_register.h"

namespace plumeria::admin {

std::string ScrubResult::verdict() const {
  std::string text;
  const auto add = [&text](std::uint64_t count, const char* kind) {
    if (count > 0) absl::StrAppend(&text, text.empty() ? "" : ", ", count, " ", kind);
  };
  add(unreadable, "unreadable");
  add(damaged, "damaged");
  if (!text.empty()) return text;
  return bytes && !has_checksums ? "readable, not verified" : "clean";
}

Task<Result<std::optional<ScrubResult>>> read_scrub_result(disk::VirtualDisk& disk) {
  CO_TRY(const disk::Register stored, co_await disk.read_register(disk::scrub_register));
  if (stored.version == 0) co_return std::nullopt;
  co_return json::decode<ScrubResult>(as_text(stored.value));
}

Task<Status> write_scrub_result(disk::VirtualDisk& disk, ScrubResult result,
                                lock::LeaseNumber lease) {
  result.has_checksums = disk.traits().has_checksums;
  Bytes value = to_bytes(as_bytes(json::encode(result)));
  CO_TRY(const disk::Register stored, co_await disk.read_register(disk::scrub_register));
  CO_TRY_STATUS(
      co_await disk.write_register(disk::scrub_register, stored.version, std::move(value), lease));
  co_return Status();
}

}  // namespace plumeria::admin
