// For tests: samples of every item. tests/protocol has their bytes, so they never change. A new one
// goes behind the others of its kind.
#pragma once

#include <string>
#include <vector>

#include "schema/lock/messages.h"

namespace plumeria::lock {

inline const LockName some_name{LockClass::inode, 0x123456789abcdef};
inline const ProgramName some_program_name{"jobs", std::string(program_name_max, 'x')};
inline const FileLock some_file_lock{5, true, 6, 7, 8, Mode::shared, 9};

inline Delta some_delta() {
  const SharedBytes bytes = SharedBytes::copy_of(as_bytes("data"));
  return {1, 2, 3, 4ms, 5000, -6, 7, true, {{0, bytes}, {4, bytes}, {4096, bytes}}};
}
inline InodeImage some_image() { return {8, to_bytes(as_bytes("inode")), true}; }

inline std::vector<ChangeRecord> some_change_records() {
  return {{ChangeKind::modified, false, false, true, {2, 3}, {{4, 5}, "a"}},
          {ChangeKind::moved, true, true, false, {2, 3}, {{4, 5}, "a"}, {{6, 7}, "b"}, {8, 9}}};
}

inline std::vector<Item> clerk_items() {
  return {Join{1, TimePoint(2ns), "host:/mnt", false},
          Renew{TimePoint(3ns)},
          Working{},
          Waiting{},
          Stalled{3s, true},
          ReleaseImages{{some_name, 5, {{2, 7, Bytes(30, std::byte{1})}, {3, 9, {}}}}},
          ImagesWanted{},
          StoreTime{WallTime{7}},
          Figures{to_bytes(as_bytes("{}"))},
          CountInodes{3, {4, 5}},
          AccessesMade{3, {{5, {WallTime{6}, 7}}}},
          AccessPageWanted{3, 4},
          ChangesMade{3, WallTime{4}, true, some_change_records()},
          Subscribe{},
          Leave{},
          Abandon{"broken disk"},
          Request{some_name, Sequence{4}, Mode::exclusive, true},
          Request{some_name, Sequence{4}, Mode::shared, true, {}, false, {}, true},
          Release{some_name, Sequence{5}, Mode::shared},
          Keep{some_name, Sequence{6}, 7},
          Unchanged{some_name, Sequence{6}, Mode::shared, 7, true},
          Report{3, true, {{some_name, Sequence{8}, Mode::shared}}, {some_file_lock}},
          FileLockCall{CallNumber{9}, CallNumber{2}, FileLockKind::drop, true, some_file_lock},
          DelegationRequest{CallNumber{9}, CallNumber{2}, 5},
          DelegationReturn{CallNumber{9}, CallNumber{2}, 5, CallNumber{1}, 3, {some_file_lock}},
          FileLockCopy{CallNumber{9}, CallNumber{2}, LeaseNumber{5}, {some_file_lock}},
          FileLockReclaim{{CallNumber{9}, CallNumber{2}, LeaseNumber{5}, {some_file_lock}}},
          FileLockInquiry{CallNumber{9}, CallNumber{2}, LeaseNumber{5}},
          EndSilentLeases{},
          Notice{{5, FileChangeKind::grown, 6}, 7},
          NoticeTaken{5, 7, LeaseNumber{8}},
          UseQuestion{writer_lock_of(5), 6, 7},
          UseClaim{{runner_lock_of(5), 6, 7}, LeaseNumber{8}},
          Named{lock_of(some_program_name), some_program_name},
          Request{some_name, Sequence{4}, Mode::shared, false, Range{5, 6}},
          Release{some_name, Sequence{5}, Mode::none, all_bytes},
          Keep{some_name, Sequence{6}, 7, Range{8, 8}},
          Report{0, false, {{some_name, Sequence{8}, Mode::shared, Range{9}}}, {}},
          Request{some_name, Sequence{4}, Mode::shared, false, {}, true, some_delta()},
          Release{some_name, Sequence{5}, Mode::none, {}, some_delta(), 9, some_image()},
          Report{1, true, {}, {}, {{some_name, some_delta()}}},
          Ping{},
          Unreachable{7},
          Serve{8, "host:7412", false, true, Epoch{3}, 4, 5},
          Evict{Epoch{4}, LeaseNumber{5}, "silent"}};
}
inline Layout some_layout() {
  Layout layout = layout_of_one(Epoch{2});
  layout.servers.push_back({8, "host:7412"});
  layout.groups[1] = {1, Epoch{3}};
  return layout;
}
inline std::vector<Item> server_items() {
  return {Joined{1, TimePoint(2ns), LeaseNumber{3}, 4, LeaseTerms{2s, 1020}, WallTime{6},
                 some_layout(), true},
          Denied{"read-only"},
          JoinRefused{1, "full"},
          Renewed{TimePoint(2ns), LeaseTerms{2s, 1020}, WallTime{7}},
          Rejoin{some_layout()},
          Lost{"silent"},
          Left{},
          Grant{some_name, Sequence{4}, Mode::shared, 13},
          Refused{some_name, Sequence{4}},
          Exceeded{{some_name, Sequence{4}}, "full"},
          Revoke{some_name, Sequence{4}, Mode::none, true, 12},
          Grant{some_name, Sequence{4}, Mode::shared, 13, all_bytes},
          Refused{some_name, Sequence{4}, Range{1, 2}},
          Revoke{some_name, Sequence{4}, Mode::none, false, 0, Range{3, 4}},
          Grant{some_name, Sequence{4}, Mode::exclusive, 13, {}, some_delta(), some_image()},
          Revoke{some_name, Sequence{4}, Mode::none, false, 0, {}, true},
          ListenedGrant{{some_name, Sequence{4}, Mode::exclusive, 13}},
          Listeners{5, 7, {LeaseNumber{8}}},
          NoticeForwarded{{{5, FileChangeKind::cut, 6}, 7}, LeaseNumber{8}},
          NoticeConfirmed{{5, 7, LeaseNumber{8}}},
          UsedGrant{
              {some_name, Sequence{4}, Mode::exclusive, 13}, true, {Others::some, Others::unknown}},
          UseQuestionForwarded{{writer_lock_of(5), 6, 7}, LeaseNumber{8}, Sequence{4}},
          UseAnswer{{writer_lock_of(5), 6, 7}, true},
          Intact{some_name, 7},
          Recall{some_name},
          ReportReceived{4},
          Ready{},
          FileLockAnswer{CallNumber{3}, FileLockResult::deadlock, some_file_lock, CallNumber{4}},
          DelegationRecall{5},
          Pong{},
          Withheld{},
          SilentLeases{{LeaseNumber{4}, LeaseNumber{7}}},
          GrantImages{{some_name, 13, {{2, 7, Bytes(30, std::byte{1})}}}},
          MembershipList{3,
                         1,
                         true,
                         some_layout(),
                         {{LeaseNumber{4}, true}, {LeaseNumber{5}, false, Principal{6}, true}},
                         30s,
                         {CertificateId{7}}},
          Removed{8, "out of reach"},
          FiguresWanted{17},
          InodesCounted{3, 9},
          AccessesStored{3},
          AccessPage{3, 0, {{5, {WallTime{6}, 7}}}},
          AccessesForwarded{{{5, {WallTime{6}, 7}}}},
          ChangesWanted{true},
          ChangesForwarded{3, WallTime{4}, some_change_records(), {"old"}},
          Evicted{"by order"},
          StoreRelease{ReleaseNumber{2}},
          RolledBack{9}};
}

}  // namespace plumeria::lock
