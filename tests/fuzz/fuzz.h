// What all fuzz targets share. A target gets any bytes and must neither crash nor read beyond them
// (the sanitizers tell), and what it checks about accepted ones must hold.
//
// build/release/fuzz/NAME runs one until it finds something; a failure leaves a file crash-…, which
// the same program runs again if it is named as its argument.
#pragma once

#include <cstddef>
#include <cstdint>

#include "runtime/base/bytes.h"
#include "runtime/base/check.h"
#include "runtime/base/checksum.h"

namespace plumeria::fuzz {

void run(ByteView bytes);

// No fuzzer guesses a checksum, and what lies behind one wants trying as well.
inline Bytes with_checksum(ByteView body, std::uint64_t seed = 0) {
  Writer writer;
  writer.put_raw(body);
  writer.put(checksum(body, seed));
  return writer.take();
}

}  // namespace plumeria::fuzz

extern "C" inline __attribute__((used)) int LLVMFuzzerTestOneInput(const std::uint8_t* data,
                                                                   std::size_t size) {
  plumeria::fuzz::run({reinterpret_cast<const std::byte*>(data), size});
  return 0;
}
