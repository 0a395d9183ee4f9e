#include "file_system/fs/redo/salvage.h"

#include <absl/strings/str_cat.h>
#include <linux/fs.h>
#include <sys/stat.h>

#include <algorithm>
#include <map>

#include "runtime/base/coro/async.h"

namespace plumeria::fs {
namespace {

// So many bytes in all are copied from the store, because calls wait meanwhile. Of the other files
// only the lost writes are saved, at their offsets.
constexpr std::uint64_t copied_bytes_max = 128u << 20;
// A larger file that has only lost a new name is not saved, as it still has its old one.
constexpr std::uint64_t renamed_size_max = 1u << 20;

Status status_of(const auto& result) { return result ? Status() : fail(result.error()); }

// Others may revoke the lock of a file while it is saved. The call itself has to fetch it again,
// because a lock that was fetched shared would be released, and send the call back once more.
template <class Call>
std::invoke_result_t<Call> insist(World world, Call call) {
  for (;;) {
    auto result = co_await call();
    if (result || result.error().code != Errc::again) co_return result;
    co_await sleep_for(world, retry_pause);
  }
}

class Salvage {
 public:
  Salvage(World world, Operations& file_system, std::span<const JournalEntry> entries,
          std::span<const Step> lost)
      : world_(world), file_system_(file_system) {
    for (const Step& step : lost) add(*step.entry);
    for (const JournalEntry& entry : entries) {
      for (const InodeState& state : entry.inodes) {
        const auto found = files_.find(id_of(state));
        if (found == files_.end() || state.mode == 0) continue;
        found->second.last = state;
        found->second.known.push_back(state);
        // Only the store has the bytes of a durable gap, and earlier changes would overwrite them.
        if (entry.kind == CallKind::gap && entry.is_durable) found->second.changes.clear();
        if (entry.is_of_data()) found->second.changes.push_back(&entry);
      }
    }
    std::erase_if(files_, [](const auto& entry) {
      const Found& file = entry.second;
      return file.last.links == 0 || (file.is_only_renamed() && file.last.size > renamed_size_max);
    });
  }

  Task<Result<absl::btree_map<FileId, std::string>>> run(std::string name) {
    absl::btree_map<FileId, std::string> paths;
    if (files_.empty()) co_return paths;
    CO_TRY(auto found, co_await file_system_.lookup(root_inode, "lost+found"));
    found.pins.clear();
    CO_TRY(const Attributes root, co_await attributes_of(root_inode));
    // Users can reach their files there, but cannot list the names of others.
    const Found open_to_all{.last = {.mode = S_IFDIR | 0711, .uid = root.uid, .gid = root.gid}};
    Place top{found.attributes.value_or(Attributes()).inode, "/lost+found"};
    if (!found.attributes || !S_ISDIR(found.attributes->mode)) {
      CO_TRY(top, co_await make({root_inode, ""}, "lost+found", open_to_all));
    }
    CO_TRY(top_, co_await make(top, std::move(name), open_to_all));
    Status failure;
    // New files come first, because they are nowhere else.
    for (const bool are_new : {true, false}) {
      for (auto& [id, file] : files_) {
        if (file.is_new != are_new) continue;
        const Result<Place> place = co_await save(&file);
        if (place) paths[id] = place->path;
        if (!place && (are_new || place.error().code == Errc::lost)) failure = fail(place.error());
      }
    }
    CO_TRY_STATUS(failure);
    co_return paths;
  }

 private:
  struct Place {
    InodeNumber inode{};
    std::string path;
  };
  struct Found {
    InodeState last;
    std::vector<InodeState> known;  // all states that the journal has of it
    FileId directory;
    std::string name, target;
    bool is_new = false;  // A lost call has made it.
    std::vector<const JournalEntry*> changes;
    std::optional<Place> saved;
    bool is_only_renamed() const { return !is_new && changes.empty(); }
  };

  void add(const JournalEntry& entry) {
    const auto name = [this](const InodeState& state, const InodeState& directory,
                             const std::string& text, bool is_new) {
      const bool has_contents = S_ISREG(state.mode) || S_ISDIR(state.mode) || S_ISLNK(state.mode);
      if (!has_contents || (!is_new && !S_ISREG(state.mode) && !files_.contains(id_of(state)))) {
        return;
      }
      Found& file = files_[id_of(state)];
      file.is_new |= is_new;
      file.directory = id_of(directory);
      file.name = text;
    };
    if (entry.kind == CallKind::make || entry.kind == CallKind::link) {
      name(entry.file(), entry.inodes[1], entry.name, entry.kind == CallKind::make);
      if (!entry.data.empty()) files_[id_of(entry.file())].target = as_text(entry.data.view());
    } else if (entry.kind == CallKind::rename) {
      name(entry.file(), entry.inodes[2], entry.new_name, false);
      if (entry.flags == RENAME_EXCHANGE)
        name(entry.inodes.back(), entry.inodes[1], entry.name, false);
    } else if (entry.is_of_data() && entry.kind < CallKind::gap) {
      std::string& text = files_[id_of(entry.file())].name;
      if (text.empty()) text = entry.path.substr(entry.path.rfind('/') + 1);
    }
  }

  Task<Result<Attributes>> attributes_of(InodeNumber inode) {
    CO_TRY(const Covered<Attributes> found, co_await file_system_.getattr(inode));
    co_return found.value;
  }

  // A name that is taken gets a number.
  Task<Result<Place>> make(Place directory, std::string wanted, const Found& file) {
    const Caller owner{.uid = file.last.uid, .gid = file.last.gid, .is_redo = true};
    const std::uint32_t mode = file.last.mode;
    for (std::string name = wanted;; name = absl::StrCat(wanted.substr(0, 230), ".", ++clashes_)) {
      auto making = S_ISDIR(mode) ? file_system_.mkdir(directory.inode, name, mode, owner)
                    : S_ISLNK(mode)
                        ? file_system_.symlink(directory.inode, name, file.target, owner)
                        : file_system_.mknod(directory.inode, name, mode, 0, owner);
      const auto made = co_await making;
      if (made) co_return Place{made->value.inode, absl::StrCat(directory.path, "/", name)};
      if (made.error().code != Errc::exist) co_return fail(made.error());
    }
  }

  Task<Result<Place>> save(Found* file) {
    if (file->saved) co_return *file->saved;
    Place directory = top_;
    if (const auto above = files_.find(std::exchange(file->directory, {})); above != files_.end()) {
      CO_TRY(directory, co_await save(&above->second));
    }
    InodeState& last = file->last;
    std::uint64_t stored = 0;
    if (!file->is_new) {
      CO_TRY(stored, co_await bytes_to_copy(last, file->known));
      if (file->is_only_renamed() && stored < last.size) co_return fail(Errc::stale);
    }
    last.mode = (last.mode & S_IFMT) | (S_ISDIR(last.mode) ? 0700 : 0600);
    if (file->name.empty()) file->name = absl::StrCat("inode ", raw(last.inode));
    CO_TRY(file->saved, co_await make(directory, file->name, *file));
    if (!S_ISREG(last.mode)) co_return *file->saved;
    const InodeNumber copy = file->saved->inode;
    for (JournalEntry part{.kind = CallKind::write}; part.offset < stored;
         part.offset += io_size_max) {
      CO_TRY(Bytes bytes, co_await file_system_.read_direct(last.inode, part.offset, io_size_max));
      part.data = SharedBytes(std::move(bytes));
      CO_TRY_STATUS(co_await apply(copy, &part));
    }
    const JournalEntry cut{.kind = CallKind::resize, .inodes = {last}};
    file->changes.push_back(&cut);
    for (const JournalEntry* change : file->changes) {
      CO_TRY_STATUS(co_await apply(copy, change));
    }
    const Changes times{.atime = WallTime{last.atime}, .mtime = WallTime{last.mtime}};
    auto dating = file_system_.setattr(copy, times, {.is_redo = true}, Access::normal);
    CO_TRY_STATUS(status_of(co_await dating));
    co_return *file->saved;
  }

  Task<Status> apply(InodeNumber copy, const JournalEntry* change) {
    return insist(world_, [=, this] { return change_data(file_system_, copy, *change); });
  }

  // The bytes that the journal lacks come from the store, unless the file is another user's by now.
  Task<Result<std::uint64_t>> bytes_to_copy(InodeState file, std::span<const InodeState> known) {
    const Result<Attributes> now = co_await attributes_of(file.inode);
    if (!now && now.error().code == Errc::lost) co_return fail(Errc::lost);
    if (!now || now->generation != file.generation) co_return 0;
    // A lost call may have changed the owner.
    const auto is_stored = [&](const InodeState& one) {
      return one.uid == now->uid || WallTime{one.logged} == now->ctime;
    };
    if (std::ranges::none_of(known, is_stored)) co_return 0;
    const std::uint64_t size = std::min(file.size, now->size);
    if (size > copied_bytes_max - copied_) co_return 0;
    copied_ += size;
    co_return size;
  }

  World world_;
  Operations& file_system_;
  std::map<FileId, Found> files_;
  Place top_;
  std::uint64_t clashes_ = 0, copied_ = 0;
};

}  // namespace

Task<Result<absl::btree_map<FileId, std::string>>> salvage(World world, Operations& file_system,
                                                           std::span<const JournalEntry> entries,
                                                           std::span<const Step> lost,
                                                           std::string name) {
  Salvage saving(world, file_system, entries, lost);
  co_return co_await saving.run(std::move(name));
}

Task<Status> change_data(Operations& file_system, InodeNumber inode, const JournalEntry& entry) {
  constexpr Access access = Access::normal;
  if (entry.kind == CallKind::write) {
    co_return status_of(co_await file_system.write(
        inode, entry.offset, entry.data, /*append=*/false, nullptr, /*durable=*/false, access));
  }
  if (entry.kind == CallKind::resize) {
    auto resizing = file_system.setattr(
        inode, {.size = entry.file().size, .mtime = WallTime{entry.file().mtime}},
        {.is_redo = true}, access);
    co_return status_of(co_await resizing);
  }
  if (entry.kind != CallKind::allocate) co_return Status();
  co_return co_await file_system.fallocate(inode, entry.offset, entry.length, entry.flags, nullptr,
                                           access);
}

}  // namespace plumeria::fs
