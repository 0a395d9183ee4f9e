#include "runtime/base/bytes.h"

#include <utility>

namespace plumeria {

bool all_zero(ByteView bytes) {
  if (bytes.empty()) return true;
  return bytes[0] == std::byte{0} &&
         std::memcmp(bytes.data(), bytes.data() + 1, bytes.size() - 1) == 0;
}

SharedBytes SharedBytes::owning(std::shared_ptr<Bytes> storage) {
  SharedBytes shared;
  shared.view_ = *storage;
  shared.owner_ = std::move(storage);
  return shared;
}

Bytes SharedBytes::take() {
  const SharedBytes taken = std::exchange(*this, {});
  const bool is_sole = taken.owner_.use_count() == 1 && taken.owner_->size() == taken.size();
  return is_sole ? std::move(*taken.owner_) : to_bytes(taken.view_);
}

}  // namespace plumeria
