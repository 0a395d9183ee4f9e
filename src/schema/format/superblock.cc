#include "schema/format/superblock.h"

#include "runtime/base/check.h"

namespace plumeria::format {

Bytes encode_superblock(const Superblock& superblock) {
  CHECK(superblock.label.size() <= label_max);
  Bytes block(block_size);
  format_block(block, BlockType::superblock, 0, 1);
  store(block.data() + 32, format_version);
  const auto inode_size = static_cast<std::uint32_t>(superblock.geometry.inode_size);
  const bool has_small_inodes = (superblock.features & feature_small_inodes) != 0;
  CHECK(has_small_inodes == (inode_size < block_size));
  if (has_small_inodes) store(block.data() + 36, inode_size);
  store(block.data() + 40, superblock.features);
  store(block.data() + 48, superblock.log_size);
  store(block.data() + 56, superblock.lease_milliseconds);
  store(block.data() + 64, superblock.hash_seed);
  store(block.data() + 72, superblock.created);
  store(block.data() + 80, superblock.uuid);
  store(block.data() + 96, static_cast<std::uint8_t>(superblock.label.size()));
  std::memcpy(block.data() + 97, superblock.label.data(), superblock.label.size());
  store(block.data() + 160, std::uint8_t{superblock.has_spare});
  store(block.data() + 161, std::uint8_t{superblock.upgrades_on_demand});
  store(block.data() + 162, std::uint8_t{superblock.is_redacted});
  seal(block, superblock_id);
  return block;
}

Result<Superblock> decode_superblock(ByteView block) {
  if (block.size() != block_size || all_zero(block)) {
    return fail(Errc::not_a_store, "the superblock is empty");
  }
  TRY_STATUS(verify(block, superblock_id));
  if (type_of(block) != BlockType::superblock) {
    return fail(Errc::corrupt, absl::StrCat("superblock (is a ", type_name(type_of(block)), ")"));
  }
  const auto version = load<std::uint32_t>(block.data() + 32);
  Superblock superblock;
  superblock.features = load<std::uint64_t>(block.data() + 40);
  if (version != format_version || (superblock.features & ~known_features) != 0) {
    return fail(Errc::version,
                absl::StrCat("the store has format ", version, " with features ",
                             absl::Hex(superblock.features), ", this program knows format ",
                             format_version, " with features ", absl::Hex(known_features)));
  }
  if ((superblock.features & feature_small_inodes) != 0) {
    const auto inode_size = load<std::uint32_t>(block.data() + 36);
    if (!is_inode_size(inode_size) || inode_size == block_size) {
      return fail(Errc::corrupt, "superblock (impossible inode size)");
    }
    superblock.geometry.inode_size = inode_size;
  }
  superblock.log_size = load<std::uint64_t>(block.data() + 48);
  superblock.lease_milliseconds = load<std::uint64_t>(block.data() + 56);
  superblock.hash_seed = load<std::uint64_t>(block.data() + 64);
  superblock.created = load<std::int64_t>(block.data() + 72);
  superblock.uuid = load<std::array<std::uint64_t, 2>>(block.data() + 80);
  const std::size_t label_size = load<std::uint8_t>(block.data() + 96);
  if (label_size > label_max || superblock.log_size % block_size != 0 ||
      superblock.log_size < (1u << 20) || superblock.log_size > (1ull << 62) ||
      superblock.lease_milliseconds < 100 || superblock.lease_milliseconds > 24 * 3'600'000) {
    return fail(Errc::corrupt, "superblock (impossible parameters)");
  }
  superblock.label = std::string(as_text(block.subspan(97, label_size)));
  superblock.has_spare = load<std::uint8_t>(block.data() + 160) != 0;
  superblock.upgrades_on_demand = load<std::uint8_t>(block.data() + 161) != 0;
  superblock.is_redacted = load<std::uint8_t>(block.data() + 162) != 0;
  return superblock;
}

}  // namespace plumeria::format
