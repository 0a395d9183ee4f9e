// Inodes that the kernel is told of in place of a file, for the time of one call.
//
// The kernel looks up the old name and then the new one, and if both lead to one inode it returns
// success without a request. So it would if another mount makes the same rename between the two:
// both callers believe that the file is theirs. With a stand-in it sends the RENAME, and the file
// system decides (docs/kernel.md, "Two renames"). Who makes or removes a name gets one for a
// directory that was moved there, which the kernel may be unable to move at that moment. And so
// does the second try of a rename(2) that would have had the kernel move the wrong file.
//
// A stand-in's name is not cached, so nobody else gets at it, and no number is given twice in a
// row.
//
// Threads  The executor's.
#pragma once

#include <algorithm>
#include <cstdint>
#include <map>
#include <string>
#include <vector>

#include "base/number.h"
#include "format/alloc_group.h"
#include "fs/operations.h"

namespace plumeria::fuse {

class StandIns {
 public:
  // The node id of a new one.
  std::uint64_t make(std::uint32_t thread, fs::Dentry dentry, fs::InodeNumber inode) {
    if (given_.size() >= calls_max) given_.clear();
    given_.emplace(thread, Given{Name(dentry), inode});
    return mark | (++count_ << inode_bits) | raw(inode);
  }
  bool was_given(std::uint32_t thread, fs::Dentry dentry) const {
    const auto [first, end] = given_.equal_range(thread);
    return std::any_of(first, end, [&](const auto& given) { return given.second.name.is(dentry); });
  }
  // At its RENAME or RMDIR: the files that the kernel will not know to have changed.
  std::vector<fs::InodeNumber> take(std::uint32_t thread) {
    refused_.erase(thread);
    std::vector<fs::InodeNumber> inodes;
    while (const auto given = given_.extract(thread)) inodes.push_back(given.mapped().inode);
    return inodes;
  }
  // A RENAME was refused, and the kernel looks its names up once more. There is no third try.
  void refused(std::uint32_t thread, fs::Dentry from, fs::Dentry to) {
    if (refused_.size() >= calls_max) refused_.clear();
    refused_.insert_or_assign(thread, Refused{Name(from), Name(to)});
  }
  bool was_refused(std::uint32_t thread, fs::Dentry dentry) const {
    const auto found = refused_.find(thread);
    return found != refused_.end() &&
           (found->second.from.is(dentry) || found->second.to.is(dentry));
  }
  // The file that any node id means.
  static fs::InodeNumber inode_of(std::uint64_t node) {
    return fs::InodeNumber{(node & mark) != 0 ? node % (1ull << inode_bits) : node};
  }

 private:
  static constexpr std::uint64_t mark = 1ull << 63;
  static constexpr int inode_bits = 40;
  static_assert(format::alloc_group_limit * format::units_per_alloc_group(format::Unit::inode) <=
                1ull << inode_bits);
  static constexpr std::size_t calls_max = 4096;  // of calls that the kernel has refused itself

  struct Name {
    explicit Name(fs::Dentry dentry) : parent(dentry.parent), name(dentry.name) {}
    bool is(fs::Dentry dentry) const { return parent == dentry.parent && name == dentry.name; }
    fs::InodeNumber parent;
    std::string name;
  };
  struct Given {
    Name name;
    fs::InodeNumber inode;
  };
  struct Refused {
    Name from, to;
  };

  std::multimap<std::uint32_t, Given> given_;  // by thread
  std::map<std::uint32_t, Refused> refused_;   // by thread
  std::uint64_t count_ = 0;
};

}  // namespace plumeria::fuse
