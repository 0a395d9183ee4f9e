#include "tests/stress/history.h"

#include <algorithm>

namespace plumeria::stress {

namespace {

constexpr std::size_t whole_slot = 3 * 4096, odd_slot = 1536;
constexpr int who_shift = 56, first_appender = 16;
constexpr Word number_mask = (Word{1} << who_shift) - 1;

Word word_of(int who, std::uint64_t number) { return Word(who) << who_shift | number; }
int who(Word word) { return static_cast<int>(word >> who_shift) & 0x7f; }
std::uint64_t number(Word word) { return word & number_mask; }

void raise(std::atomic<Moment>& value, Moment to) {
  Moment old = value;
  while (old < to && !value.compare_exchange_weak(old, to)) {
  }
}

}  // namespace

History::Slot History::slot(int number) {
  const std::size_t first = static_cast<std::size_t>(number / slots_of_group) * group;
  const int place = number % slots_of_group;
  if (place == 0) return {first, first + whole_slot, number};
  const std::size_t begin = first + whole_slot + static_cast<std::size_t>(place - 1) * odd_slot;
  return {begin, begin + odd_slot, number};
}

int History::slot_at(std::size_t offset) {
  if (offset >= body) return -1;
  const std::size_t inside = offset % group;
  const std::size_t place = inside < whole_slot ? 0 : 1 + (inside - whole_slot) / odd_slot;
  return static_cast<int>(offset / group) * slots_of_group + static_cast<int>(place);
}

History::Change History::begin_write(int slot_number) {
  Change change;
  change.reached = fragments_[slot(slot_number).end / fragment - 1].reached;
  change.began = now();
  change.word = word_of(1 + writer_of(slot_number), change.began);
  written_[slot_number].begun = change.word;
  return change;
}

void History::end_write(int slot_number, const Change& change, bool may_extend) {
  const std::size_t end = slot(slot_number).end;
  const bool is_loose = may_be_cut_since(end / fragment - 1, change.reached);
  written_[slot_number].ended = now();
  written_[slot_number].done = change.word | (is_loose ? loose : 0);
  if (may_extend) reached(change.began, end);
}

History::Change History::begin_truncate(std::size_t size) {
  Change change;
  change.size = size;
  ++cutting_;
  for (std::size_t i = size / fragment; i < fragments; ++i) ++fragments_[i].being_cut;
  change.began = now();
  return change;
}

void History::end_truncate(const Change& change) {
  const Moment ended = now();
  for (std::size_t i = change.size / fragment; i < fragments; ++i) {
    raise(fragments_[i].maybe_cut, ended);
    if (i * fragment >= change.size) raise(fragments_[i].surely_cut, change.began);
    --fragments_[i].being_cut;
  }
  raise(last_cut_, ended);
  --cutting_;
  reached(change.began, change.size);
}

History::Change History::begin_append(int appender) {
  Appended& appended = appended_[appender];
  const std::uint64_t next = appended.begun + 1;
  appended.ended[next % remembered] = 0;
  appended.begun = next;
  Change change;
  change.began = now();
  change.word = word_of(first_appender + appender, next);
  return change;
}

void History::end_append(int appender, const Change& change) {
  appended_[appender].ended[number(change.word) % remembered] = now();
}

// What a truncate may have undone since is not worth to be noted, nor what is known already.
void History::reached(Moment began, std::size_t size) {
  for (std::size_t i = 0; i < std::min(size / fragment, fragments); ++i) {
    if (fragments_[i].reached <= fragments_[i].maybe_cut) raise(fragments_[i].reached, began);
  }
}

void History::look(Before& before) const {
  for (std::size_t i = 0; i < fragments; ++i) {
    before.reached[i] = fragments_[i].reached;
    before.cut[i] = fragments_[i].surely_cut;
  }
  for (std::size_t i = 0; i < slots; ++i) {
    before.written[i] = written_[i].done;
    before.ended[i] = written_[i].ended;
  }
}

bool History::may_be_cut_since(std::size_t fragment_number, Moment moment) const {
  const Fragment& of = fragments_[fragment_number];
  return of.being_cut > 0 || of.maybe_cut >= moment;
}

bool History::was_cut_since(Moment began) const { return cutting_ > 0 || last_cut_ >= began; }

bool History::may_end(const Before& before, std::size_t offset) const {
  const std::size_t i = offset / fragment;
  return i >= fragments || may_be_cut_since(i, before.reached[i]);
}

const char* History::objection(const Before& before, std::size_t offset, Word word) const {
  if (who(word) >= first_appender) return objection_to_append(before, offset, word);
  const int at = slot_at(offset);
  const Word last = at < 0 ? 0 : before.written[at];
  if (word == 0) {
    const bool may_be_zero =
        last == 0 || (last & loose) != 0 || may_be_cut_since(offset / fragment, number(last));
    return may_be_zero ? nullptr : "zeros, and nothing was cut off";
  }
  if (at < 0 || who(word) != 1 + writer_of(at)) return "what was written elsewhere";
  if (number(word) > number(written_[at].begun)) return "what nobody has written";
  if (number(word) < number(last)) return "what was written over";
  const bool is_last = word == last;  // and not a loose one
  if (is_last && before.cut[offset / fragment] > before.ended[at]) return "what was cut off";
  return nullptr;
}

const char* History::objection_to_append(const Before& before, std::size_t offset,
                                         Word word) const {
  const int appender = who(word) - first_appender;
  if (appender >= appenders) return "what nobody has written";
  const Appended& appended = appended_[appender];
  const std::uint64_t begun = appended.begun;
  if (number(word) > begun) return "what nobody has appended";
  // Of one that is long ago, all that is known is that it came before a later one.
  const std::uint64_t known =
      std::max(number(word), begun < remembered ? 0 : begun - remembered + 1);
  const Moment ended = appended.ended[known % remembered];
  if (ended == 0) return nullptr;
  const int at = slot_at(offset);
  const Word last = at < 0 ? 0 : before.written[at];
  if ((last & loose) == 0 && number(last) > ended) return "an append that was written over";
  if (before.cut[offset / fragment] > ended) return "an append that was cut off";
  return nullptr;
}

}  // namespace plumeria::stress
