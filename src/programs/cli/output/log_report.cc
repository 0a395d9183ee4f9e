#include "programs/cli/output/log_report.h"

#include <absl/strings/escaping.h>
#include <absl/strings/numbers.h>
#include <absl/strings/str_cat.h>
#include <absl/strings/str_format.h>

#include <algorithm>

#include "file_system/fsck/scan/store_reader.h"
#include "file_system/wal/log_reader.h"
#include "runtime/base/number.h"
#include "runtime/base/visible.h"
#include "runtime/json/json.h"
#include "schema/format/layout.h"
#include "schema/format/log_chunk.h"
#include "schema/format/log_record.h"
#include "schema/lock/view.h"

namespace plumeria::cli {
namespace {

// ---- What is printed ----

struct LogStart {
  std::uint32_t slot = 0;
  bool is_view_known = false;
  std::optional<lock::LeaseRecord> owner;
  std::optional<format::LogHeader> header, other;
  std::string other_damage;
};

// It outlasts the bytes of its record.
struct DumpedChange {
  struct Range {
    std::uint64_t offset = 0, length = 0;
    std::string bytes;  // hexadecimal
    void json_fields(json::Coder coder) {
      coder.field("offset", offset);
      coder.field("length", length);
      coder.field("bytes", bytes);
    }
  };

  format::BlockId block;
  std::uint64_t version = 0, bytes = 0;
  std::string kind;
  std::optional<std::vector<Range>> ranges;
  void json_fields(json::Coder coder) {
    coder.put("block", format::to_string(block));
    coder.field("segment", block.segment);
    coder.field("number", block.number);
    coder.field("version", version);
    coder.field("bytes", bytes);
    coder.field("kind", kind);
    coder.sparse("ranges", ranges);
  }
};

struct DumpedRecord {
  std::uint64_t number = 0, bytes = 0;
  std::optional<std::string> damage;
  std::vector<DumpedChange> changes;
  void json_fields(json::Coder coder) {
    coder.field("number", number);
    coder.field("bytes", bytes);
    coder.sparse("damage", damage);
    coder.field("changes", changes);
  }
};

struct DumpedChunk {
  format::ChunkHeader header;
  std::vector<DumpedRecord> records;
  void json_fields(json::Coder to) const {
    to.put("position", header.position);
    to.put("bytes", header.size());
    to.put("durable", header.durable);
    to.put("first", header.first);
    to.put("last", header.last);
    to.put("records", records);
  }
};

struct LogEnd {
  std::uint64_t record_count = 0, chunk_count = 0;
  std::string ended;  // "end", "torn", "empty", "never used" or "damaged"
  std::string damage;
  std::optional<std::uint64_t> position;  // unless it is damaged
  void json_fields(json::Coder coder) {
    coder.field("record_count", record_count);
    coder.field("chunk_count", chunk_count);
    coder.field("ended", ended);
    coder.sparse("damage", damage);
    coder.sparse("position", position);
  }
};

const char* name_of(format::LogState state) {
  return state == format::LogState::in_use ? "in use" : "empty";
}

const char* name_of(format::ChangeKind kind) {
  switch (kind) {
    case format::ChangeKind::image:
      return "image";
    case format::ChangeKind::delta:
      return "delta";
    case format::ChangeKind::data:
      return "data";
    case format::ChangeKind::data_in_place:
      return "data in place";
    case format::ChangeKind::data_range:
      return "data range";
  }
  return "unknown";
}

DumpedChange dumped(const format::Change& change, bool with_ranges) {
  DumpedChange result{change.block, change.version, change.payload.size(), name_of(change.kind)};
  if (!with_ranges || change.kind != format::ChangeKind::delta) return result;
  result.ranges.emplace();
  for (const format::DeltaRange& range : format::delta_ranges(change)) {
    result.ranges->push_back({range.offset, range.bytes.size(),
                              absl::BytesToHexString(std::string(as_text(range.bytes)))});
  }
  return result;
}

void put_header(json::Coder to, const format::LogHeader& header) {
  to.put("generation", header.generation);
  to.put("state", name_of(header.state));
  to.put("lease", header.lease);
  to.put("start", header.start);
  to.put("first", header.first);
  to.put("durable", header.durable);
  to.put("log_size", header.log_size);
}

void put_log(json::Coder to, const LogStart& log) {
  to.put("slot", log.slot);
  if (log.header) put_header(to.member("header"), *log.header);
  if (log.other) put_header(to.member("other"), *log.other);
  if (!log.other_damage.empty()) to.put("other_damage", log.other_damage);
  if (!log.is_view_known) return;
  const json::Coder owner = to.member("owner");  // null: nobody
  if (!log.owner) return;
  owner.put("lease", log.owner->lease);
  owner.put("label", log.owner->label);
  owner.put("state", lock::state_name(log.owner->state));
}

// ---- As text ----

std::string count(std::uint64_t number, const char* noun) {
  return absl::StrCat(number, " ", noun, number == 1 ? "" : "s");
}

std::string header_text(const char* which, const format::LogHeader& header) {
  return absl::StrFormat(
      "  %s header: generation %d, %s, lease %d, from position %d and record %d on, durable to "
      "%d\n",
      which, header.generation, name_of(header.state), header.lease, header.start, header.first,
      header.durable);
}

std::string log_text(const LogStart& log) {
  std::string result = absl::StrCat("\nlog of slot ", log.slot, ": ");
  if (!log.header) return result + "no header\n";
  if (log.header->generation == 0) return result + "never used\n";
  result += name_of(log.header->state);
  if (log.owner) {
    absl::StrAppend(&result, ", of lease ", raw(log.owner->lease), " (", visible(log.owner->label),
                    ", ", lock::state_name(log.owner->state), ")");
  } else if (log.is_view_known && log.header->state == format::LogState::in_use) {
    result += ", but no lease has this slot: nothing in it counts";
  }
  absl::StrAppend(&result, "\n", header_text("valid", *log.header));
  if (log.other) result += header_text("older", *log.other);
  if (!log.other_damage.empty())
    absl::StrAppend(&result, "  other header: ", visible(log.other_damage), "\n");
  return result;
}

std::string change_text(const DumpedChange& change) {
  std::string result =
      absl::StrFormat("      %-24s version %-8d %s of %s\n", format::to_string(change.block),
                      change.version, change.kind, count(change.bytes, "byte"));
  if (!change.ranges) return result;
  for (const DumpedChange::Range& range : *change.ranges) {
    absl::StrAppendFormat(&result, "        at %-5d %s: %s\n", range.offset,
                          count(range.length, "byte"), range.bytes);
  }
  return result;
}

std::string chunk_text(const DumpedChunk& chunk) {
  std::string result =
      absl::StrFormat("  chunk at position %d: %s, records %d to %d; before it durable to %d\n",
                      chunk.header.position, count(chunk.header.size(), "byte"), chunk.header.first,
                      chunk.header.last, chunk.header.durable);
  for (const DumpedRecord& record : chunk.records) {
    absl::StrAppend(&result, "    record ", record.number, ": ", count(record.bytes, "byte"), "\n");
    if (record.damage) {
      absl::StrAppend(&result, "      damaged: ", visible(*record.damage), "\n");
    }
    for (const DumpedChange& change : record.changes) absl::StrAppend(&result, change_text(change));
  }
  return result;
}

std::string end_text(const LogEnd& end) {
  const std::string& ended = end.ended;
  if (ended == "never used") return {};
  std::string result = absl::StrCat("  ", ended);
  if (ended == "damaged") absl::StrAppend(&result, ": ", visible(end.damage), "; after");
  if (ended == "torn") {
    absl::StrAppend(&result, ": a chunk was begun at position ", *end.position,
                    " and is not whole, as a crash leaves it; after");
  }
  if (ended == "end") absl::StrAppend(&result, " at position ", *end.position, " after");
  if (ended == "empty") absl::StrAppend(&result, ": no record counts; after");
  return absl::StrCat(result, " ", count(end.record_count, "record"), " in ",
                      count(end.chunk_count, "chunk"), "\n");
}

// Streams the output, as text or as one JSON object that is never in memory as a whole.
class Printer {
 public:
  Printer(bool json_wanted, std::function<void(std::string_view)> print)
      : json_(json_wanted), print_(std::move(print)) {}

  void begin(const std::string& store, std::uint64_t log_size, const std::string& view_damage) {
    const auto describe = [&](json::Coder to) {
      to.put("store", store);
      to.put("log_size", log_size);
      if (!view_damage.empty()) to.put("view_damage", view_damage);
    };
    if (json_) return print_(open(describe) + ", \"logs\": [");
    print_(absl::StrCat("store ", visible(store), ", logs of ", log_size, " bytes\n"));
    if (!view_damage.empty())
      print_("who owns which log is unknown: " + visible(view_damage) + "\n");
  }
  void begin_log(const LogStart& log) {
    if (!json_) return print_(log_text(log));
    print_(absl::StrCat(std::exchange(any_log_, true) ? ",\n" : "\n",
                        open([&log](json::Coder to) { put_log(to, log); }), ", \"chunks\": ["));
    any_chunk_ = false;
  }
  void chunk(const DumpedChunk& chunk) {
    if (!json_) return print_(chunk_text(chunk));
    print_((std::exchange(any_chunk_, true) ? ",\n  " : "\n  ") + json::encode(chunk));
  }
  void end_log(const LogEnd& end) {
    print_(json_ ? "], " + json::encode(end).substr(1) : end_text(end));
  }
  void end() {
    if (json_) print_("\n]}\n");
  }

 private:
  // Serializes `object` without its closing brace, so that more members can follow.
  static std::string open(json::Visit object) {
    std::string line = json::write(object);
    line.pop_back();
    return line;
  }

  const bool json_;
  const std::function<void(std::string_view)> print_;
  bool any_log_ = false, any_chunk_ = false;
};

class LogDump {
 public:
  LogDump(World world, disk::VirtualDisk& disk, format::Superblock superblock,
          LogDumpOptions options, std::function<void(std::string_view)> print)
      : world_(world),
        disk_(disk),
        superblock_(std::move(superblock)),
        options_(std::move(options)),
        printer_(options_.json, std::move(print)) {}

  Task<Result<LogDumpReport>> run() {
    std::string view_damage;
    CO_TRY_STATUS(co_await read_view(view_damage));
    printer_.begin(options_.store, superblock_.log_size, view_damage);
    CO_TRY(const std::vector<std::uint32_t> slots, co_await slots_to_print());
    for (const std::uint32_t slot : slots) CO_TRY_STATUS(co_await print_log(slot));
    printer_.end();
    co_return report_;
  }

 private:
  // A damaged view does not stop the dump: it is one more reason to look at the logs.
  Task<Status> read_view(std::string& damage) {
    auto view = co_await disk_.read_register(lock::view_register);
    if (!view && view.error().code != Errc::corrupt) co_return fail(std::move(view).error());
    if (view && view->version == 0) co_return Status{};  // Never mounted.
    Result<lock::View> decoded = view ? lock::decode_view(view->value) : fail(view.error());
    if (decoded) {
      view_ = *std::move(decoded);
    } else {
      damage = decoded.error().message();
      ++report_.damaged;
    }
    co_return Status{};
  }

  Task<Result<std::vector<std::uint32_t>>> slots_to_print() {
    std::vector<std::uint32_t> slots;
    if (options_.slot) {
      slots.push_back(*options_.slot);
      co_return slots;
    }
    fsck::StoreReader reader(world_, disk_, superblock_.geometry, {});
    const std::uint64_t base = format::log_segment_base;
    CO_TRY(const auto segments, co_await reader.segments(base, base + format::slot_limit));
    for (const std::uint64_t segment : segments) {
      slots.push_back(static_cast<std::uint32_t>(segment - base));
    }
    co_return slots;
  }

  Task<Status> print_log(std::uint32_t slot) {
    LogStart log{slot, view_.has_value(), owner_of(slot)};
    auto state = co_await wal::read_log_header(disk_, slot);
    if (!state) {
      printer_.begin_log(log);
      co_return finish(slot, state.error(), {});
    }
    log.header = state->header;
    log.other = state->other;
    if (state->other_damaged) log.other_damage = state->damage;
    printer_.begin_log(log);

    seen_ = {};
    auto visitor = [this](const wal::LogRecord& record) -> Status {
      take(record);
      return {};
    };
    auto contents = co_await wal::read_log(disk_, slot, superblock_.log_size,
                                           wal::DamageCheck::whole_ring, std::move(visitor));
    print_chunk();
    if (!contents) co_return finish(slot, contents.error(), {});
    co_return finish(slot, {}, *contents);
  }

  std::optional<lock::LeaseRecord> owner_of(std::uint32_t slot) const {
    if (!view_) return std::nullopt;
    const auto found = std::ranges::find(view_->leases, slot, &lock::LeaseRecord::slot);
    return found == view_->leases.end() ? std::nullopt : std::optional(*found);
  }

  // How far the current log has been read.
  struct Seen {
    std::uint64_t records = 0, chunks = 0, damaged_records = 0;
    std::optional<DumpedChunk> chunk;  // nothing before the first
  };

  void take(const wal::LogRecord& record) {
    if (!seen_.chunk || record.chunk.position != seen_.chunk->header.position) {
      print_chunk();
      ++seen_.chunks;
      seen_.chunk = DumpedChunk{record.chunk};
    }
    ++seen_.records;
    DumpedRecord entry{raw(record.number), record.bytes.size()};
    const auto decoded = format::decode_record(record.bytes);
    if (!decoded) {
      entry.damage = decoded.error().what;
      ++seen_.damaged_records;
    } else {
      for (const format::Change& change : *decoded) {
        if (options_.block && !options_.block->matches(change.block)) continue;
        entry.changes.push_back(dumped(change, options_.ranges));
      }
    }
    if (!options_.block || !entry.changes.empty()) seen_.chunk->records.push_back(std::move(entry));
  }

  void print_chunk() {
    if (!seen_.chunk) return;
    if (!options_.block || !seen_.chunk->records.empty()) printer_.chunk(*seen_.chunk);
    seen_.chunk = {};
  }

  // Prints how the log ended. Damage is part of the output; any other error is returned.
  Status finish(std::uint32_t slot, std::optional<Error> error, wal::LogContents contents) {
    if (error && error->code != Errc::corrupt && error->code != Errc::version) {
      return fail(*std::move(error));
    }
    LogEnd end{seen_.records, seen_.chunks};
    if (!error && seen_.damaged_records > 0) {
      error = Error{Errc::corrupt, absl::StrCat("log of slot ", slot, " (", seen_.damaged_records,
                                                " records that do not decode)")};
    }
    if (error) {
      end.ended = "damaged";
      end.damage = error->message();
      ++report_.damaged;
    } else {
      const bool in_use = contents.header.state == format::LogState::in_use;
      end.position = contents.end;
      end.ended = contents.header.generation == 0 ? "never used"
                  : !in_use                       ? "empty"
                  : contents.torn                 ? "torn"
                                                  : "end";
    }
    report_.logs += error || seen_.records > 0 ? 1 : 0;
    printer_.end_log(end);
    seen_ = {};
    return {};
  }

  World world_;
  disk::VirtualDisk& disk_;
  const format::Superblock superblock_;
  const LogDumpOptions options_;
  Printer printer_;
  std::optional<lock::View> view_;
  Seen seen_;
  LogDumpReport report_;
};

}  // namespace

Result<BlockFilter> parse_block_filter(const std::string& text) {
  const std::size_t colon = text.find(':');
  const std::string kind = text.substr(0, colon);
  std::uint64_t number = 0;
  const bool has_number = colon != text.npos && absl::SimpleAtoi(text.substr(colon + 1), &number);
  if (has_number && kind == "inode") return BlockFilter{format::inode_segment, number};
  if (has_number && kind == "alloc-group") return BlockFilter{format::alloc_group_segment, number};
  if (has_number && kind == "directory") return BlockFilter{format::directory_segment, number};
  if (has_number && kind == "account") return BlockFilter{format::account_segment, number};
  if (has_number && number < format::slot_limit) {
    const auto slot = static_cast<std::uint32_t>(number);
    if (kind == "orphans") return BlockFilter{format::orphan_segment(slot), std::nullopt};
    if (kind == "ledger") return BlockFilter{format::ledger_segment(slot), std::nullopt};
  }
  return fail(Errc::invalid,
              absl::StrCat("\"", text,
                           "\" is not inode:NUMBER, alloc-group:NUMBER, directory:NUMBER, "
                           "account:NUMBER, ledger:SLOT or orphans:SLOT"));
}

Task<Result<LogDumpReport>> dump_logs(World world, disk::VirtualDisk& disk,
                                      format::Superblock superblock, LogDumpOptions options,
                                      std::function<void(std::string_view)> print) {
  LogDump dump(world, disk, std::move(superblock), std::move(options), std::move(print));
  co_return co_await dump.run();
}

}  // namespace plumeria::cli
