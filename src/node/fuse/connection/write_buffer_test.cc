#include "node/fuse/connection/write_buffer.h"

#include <gtest/gtest.h>

#include "node/fuse/protocol/wire.h"

namespace plumeria::fuse {
namespace {

TEST(WriteBuffer, EveryRequestArrivesWholeAndARepeatedLargeWriteIsNotCopied) {
  constexpr std::size_t headers = sizeof(fuse_in_header) + sizeof(fuse_write_in);
  const struct {
    std::uint32_t opcode;
    std::size_t size;
    bool is_kept;
  } rows[] = {
      {FUSE_WRITE, 70'000, false},  {FUSE_WRITE, 70'000, true},     {FUSE_STATFS, 40, false},
      {FUSE_WRITE, 100, false},     {FUSE_SETXATTR, 80'000, false}, {FUSE_WRITE, 69'000, true},
      {FUSE_WRITE, 140'000, false}, {FUSE_WRITE, 140'000, true},    {FUSE_WRITE, 70'000, false}};
  WriteBuffer write_buffer;
  Bytes buffer(200'000);
  int counter = 0;
  for (const auto& row : rows) {
    Bytes request(row.size);
    for (std::byte& byte : request) byte = static_cast<std::byte>(++counter % 251);
    store(request.data(), fuse_in_header{.opcode = row.opcode});
    const auto parts = write_buffer.parts(buffer);
    std::string_view left = as_text(request);
    for (const iovec& part : parts) {
      left.remove_prefix(left.copy(static_cast<char*>(part.iov_base), part.iov_len));
    }
    const SharedBytes data = write_buffer.take(MutableByteView(buffer).first(row.size));
    const std::size_t in_buffer = row.opcode == FUSE_WRITE ? headers : row.size;
    EXPECT_TRUE(as_text(buffer).starts_with(as_text(request).substr(0, in_buffer)));
    EXPECT_TRUE(as_text(data.view()) == as_text(request).substr(in_buffer));
    EXPECT_EQ(parts.size() > 1 && data.view().data() == parts[1].iov_base, row.is_kept) << row.size;
  }
}

}  // namespace
}  // namespace plumeria::fuse
