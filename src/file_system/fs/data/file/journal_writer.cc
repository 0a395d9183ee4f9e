#include "file_system/fs/data/file/journal_writer.h"

#include "runtime/base/coro/async.h"
#include "runtime/base/testing/rare.h"

namespace plumeria::fs {
namespace {

// Between two commits, 1 MiB of a file's large writes is copied, or 4 MiB of its small ones. The
// calls of a log or a database cost far more than their copies.
constexpr std::uint64_t weight_max = 4u << 20, large_write = 64u << 10, weight_of_large = 4;
// How full the journal is when write-back begins early, when it takes files that are in use, and
// when changes of names wait. The rest is for gaps, which cannot wait.
constexpr double pressed = 0.25, pressed_hard = 0.55, full = 0.85;
constexpr Duration room_pause = 10ms;

}  // namespace

JournalWriter::JournalWriter(JournalWriterUses uses) : JournalWriterUses(std::move(uses)) {
  if (journal_ == nullptr) return;
  log_.on_durable([this] { tend(); });
  files_.on_committed([this](InodeNumber inode) { committed(inode); });
}

bool JournalWriter::may_take_effect(std::uint64_t request) {
  return lease_.is_redoing() ? hooks_.may_take_effect() : upcalls_.may_take_effect(request);
}

// A delta may hold another mount's changes, so the inode is no base for this call without them.
JournalWriter::Draft JournalWriter::begin(CallKind kind, std::uint64_t request,
                                          std::initializer_list<BlockRef> inodes) const {
  Draft draft{{.kind = kind, .request = request}};
  if (journal_ == nullptr) return draft;
  for (const BlockRef& block : inodes) {
    if (!block) continue;
    draft.blocks.push_back(block);
    InodeState& state = draft.inodes.emplace_back(InodeNumber{block->id().number});
    const InodeView view(block.bytes());
    state.is_new = block->never_written() || view.is_free();
    if (state.is_new) continue;
    const UncommittedChanges& changes = files_[state.inode].changes();
    state.before = changes.ctime.value_or(view.ctime());
    state.logged = changes.have_travelled ? state.before : view.ctime();
  }
  return draft;
}

void JournalWriter::end(Draft& draft) {
  if (journal_ == nullptr) return;
  for (std::size_t i = 0; i < draft.blocks.size(); ++i) {
    const InodeView view(draft.blocks[i].bytes());
    InodeState& state = draft.inodes[i];
    const UncommittedChanges& changes = files_[state.inode].changes();
    state.generation = view.generation();
    state.ctime = changes.ctime.value_or(view.ctime());
    state.mtime = changes.mtime.value_or(view.mtime());
    state.atime = view.atime();
    state.size = changes.size.value_or(view.size());
    state.mode = view.mode();
    state.uid = view.uid();
    state.gid = view.gid();
    state.links = view.links();
  }
  if (lease_.is_redoing()) return hooks_.made(draft);
  if (draft.is_of_data()) return append_data(draft, draft.blocks.front());
  const std::size_t named = draft.kind == CallKind::rename ? 2 : draft.is_of_names() ? 1 : 0;
  draft.path = upcalls_.path_of(draft.inodes[named].inode);
  draft.author = author_of_(draft.request, draft.file().inode);
  if (const auto id = append(draft)) in_log_.emplace_back(log_.end(), *id);
}

std::optional<Journal::Id> JournalWriter::append(JournalEntry& entry) {
  entry.lease = lease_.number();
  entry.lock_mark = clerk_.file_lock_mark();
  entry.time = lease_.last_store_time();
  const std::optional<Journal::Id> id = journal_->append(entry);
  has_overflowed_ |= !id;
  if (journal_->fill() > pressed && !lease_.is_stopping() &&
      !std::exchange(is_making_room_, true)) {
    tasks_.spawn(make_room());
  }
  return id;
}

void JournalWriter::append_data(JournalEntry& entry, const BlockRef& block) {
  const InodeState& state = entry.file();
  const File& file = files_[state.inode];
  Uncommitted& open = uncommitted_[state.inode];
  const auto add = [&](JournalEntry& one) {
    if (const auto id = append(one)) open.ids.push_back(*id);
  };
  if (file.changes().have_travelled && open.ctime != state.before) {
    // Another mount has added to the earlier changes, and keeps a copy of them all.
    for (const Journal::Id id : std::exchange(open, {}).ids) journal_->settle(id);
  }
  open.ctime = state.ctime;
  open.number = ++changes_;
  open.author = entry.author = author_of_(entry.request, state.inode);
  entry.length = std::max<std::uint64_t>(entry.length, entry.data.size());
  const std::uint64_t size = entry.data.size();
  open.weight += size < large_write ? size : weight_of_large * size;
  const bool is_copied = !open.author_of_gap && open.weight <= weight_max && !file.refusal() &&
                         entry.kind != CallKind::gap && journal_->has_room(state.uid, size);
  if (!is_copied) {
    // An append keeps an entry, so that it is not made twice.
    const bool appends = entry.kind == CallKind::write && entry.flags != 0;
    if (open.author_of_gap == entry.author && (!appends || is_full())) {
      return appends ? journal_->doubt(entry.request) : void();
    }
    rarely<"journal: a change is not copied">();
    entry.kind = CallKind::gap;
    entry.data = {};
  }
  if (open.ids.empty() || (!is_copied && !open.author_of_gap)) {
    entry.path = upcalls_.path_of(state.inode);
  }
  if (is_copied && open.ids.empty() && InodeView(block.bytes()).inline_length() > 0) {
    // With these bytes the file is whole in lost+found, even if another mount replaces it.
    JournalEntry base{.kind = CallKind::write, .inodes = entry.inodes, .is_durable = true};
    base.inodes.front().ctime = state.before;
    base.data = SharedBytes::copy_of(InodeView(block.bytes()).inline_data());
    add(base);
  }
  if (!is_copied) open.author_of_gap = entry.author;
  add(entry);
  if (!files_.needs_commit(state.inode)) committed(state.inode);
}

JournalEntry JournalWriter::entry_of_open_file(CallKind kind, InodeNumber inode,
                                               std::uint64_t request) const {
  const InodeState file{inode, files_[inode].handles().generation};
  return {.kind = kind, .request = request, .inodes = {file}};
}

void JournalWriter::written_under_range(InodeNumber inode, std::uint64_t request) {
  if (journal_ == nullptr) return;
  JournalEntry gap = entry_of_open_file(CallKind::gap, inode, request);
  append_data(gap, {});
}

void JournalWriter::barrier(InodeNumber inode) {
  if (!has_gap(inode)) return;
  JournalEntry entry = entry_of_open_file(CallKind::barrier, inode, 0);
  if (const auto id = append(entry)) uncommitted_[inode].ids.push_back(*id);
  if (!files_.needs_commit(inode)) committed(inode);
}

bool JournalWriter::has_gap(InodeNumber inode) const {
  const auto found = uncommitted_.find(inode);
  return (found != uncommitted_.end() && found->second.author_of_gap) ||
         std::min(last_gap_, files_[inode].last_record()) > cache_.committed();
}

// The file system of a lost lease may forget changes, which settles nothing.
void JournalWriter::committed(InodeNumber inode) {
  const auto found = uncommitted_.find(inode);
  if (found == uncommitted_.end() || lease_.is_lost()) return;
  for (const Journal::Id id : found->second.ids) in_log_.emplace_back(log_.end(), id);
  if (found->second.author_of_gap) last_gap_ = log_.end();
  uncommitted_.erase(found);
}

// The entries stay until the commit, because the store has an older ctime until then.
void JournalWriter::synced(InodeNumber inode, Moment began) {
  const auto found = uncommitted_.find(inode);
  if (found == uncommitted_.end()) return;
  Uncommitted& open = found->second;
  const bool is_all = open.number <= began.changes;
  if (!is_all && open.author_of_gap) return;  // The gap stands for later changes too.
  const auto end = std::ranges::lower_bound(open.ids, began.next_id);
  for (auto id = open.ids.begin() + open.synced; id < end; ++id) journal_->made_durable(*id);
  open.synced = std::max(open.synced, end - open.ids.begin());
  if (!is_all) return;
  open.weight = 0;
  open.author_of_gap.reset();
}

void JournalWriter::lock_leaves(InodeNumber inode) {
  const auto found = uncommitted_.find(inode);
  if (found == uncommitted_.end() || !files_.keeps_delta(inode) || lease_.is_lost()) return;
  for (const Journal::Id id : found->second.ids) journal_->travelled(id);
}

void JournalWriter::tend() {
  if (!has_journal()) return;
  for (; !in_log_.empty() && in_log_.front().first <= cache_.committed(); in_log_.pop_front()) {
    journal_->settle(in_log_.front().second);
  }
  const auto keeps = [this](std::uint64_t request) {
    if (request == 0 || !upcalls_.is_unanswered(request)) return false;
    if (journal_->fill() <= pressed_hard) return true;
    journal_->doubt(request);
    return false;
  };
  do {
    journal_->trim(keeps);
  } while (journal_->fill() > pressed_hard && evict_oldest());
  if (has_overflowed_ && uncommitted_.empty() && log_.end() <= cache_.committed()) {
    has_overflowed_ = false;
    journal_->set_incomplete(false);
  }
}

// Data that the disk refuses, or whose object is stuck, would keep the ring from moving on. So a
// new gap replaces their entries, unless later calls rely on them.
bool JournalWriter::evict_oldest() {
  const auto [oldest, inode] = journal_->oldest();
  const auto found = uncommitted_.find(inode);
  if (found == uncommitted_.end() || lease_.is_lost()) return false;
  Uncommitted& open = found->second;
  const File& file = files_[inode];
  const bool is_unfinished =
      file.handles().writers > 0 && file.is_dirty() && !files_.is_sealed(inode);
  if (open.ids.empty() || open.ids.front() != oldest || (!file.refusal() && !is_unfinished))
    return false;
  JournalEntry gap = entry_of_open_file(CallKind::gap, inode, 0);
  gap.path = upcalls_.path_of(inode);
  gap.author = open.author;
  const std::optional<Journal::Id> id = append(gap);
  if (!id) return false;
  for (const Journal::Id old : std::exchange(open.ids, {*id})) journal_->settle(old);
  open.synced = 0;
  open.author_of_gap = open.author;
  return true;
}

bool JournalWriter::is_full() const { return has_journal() && journal_->fill() > full; }

Task<Status> JournalWriter::wait_for_room() {
  rarely<"journal: a change waits for room">();
  if (!lease_.is_stopping() && !std::exchange(is_making_room_, true)) tasks_.spawn(make_room());
  while (is_full() && !lease_.is_stopping()) co_await sleep_for(world_, room_pause);
  co_return lease_.is_lost() ? fail(Errc::lost) : Status();
}

Task<void> JournalWriter::make_room() {
  co_await yield_to(world_.executor);  // The caller is in the middle of a change.
  while (journal_->fill() > pressed && !lease_.is_stopping()) {
    const bool insists = journal_->fill() > pressed_hard;
    const double before = journal_->fill();
    (void)co_await write_all_(insists);
    tend();
    if (journal_->fill() >= before) co_await sleep_for(world_, room_pause);
  }
  is_making_room_ = false;
}

}  // namespace plumeria::fs
