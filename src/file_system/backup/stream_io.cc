#include "file_system/backup/stream_io.h"

#include <utility>

namespace plumeria::backup {

Task<Status> StreamReader::read_header() {
  while (!decoder_.header()) CO_TRY_STATUS(co_await step());
  co_return Status();
}

Task<Result<std::optional<Change>>> StreamReader::next() {
  std::optional<Change> change;
  while (!change && !decoder_.is_finished()) {
    CO_TRY(change, co_await step());
  }
  co_return change;
}

Task<Result<std::optional<Change>>> StreamReader::step() {
  CO_TRY(Bytes bytes, co_await source_.read(decoder_.wanted()));
  co_return decoder_.feed(std::move(bytes));
}

}  // namespace plumeria::backup
