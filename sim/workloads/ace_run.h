// Runs one generated sequence on a simulated mount, cuts the power at its sync calls (fsync and the
// like), and checks what survives:
//
// Names     Every operation on names and attributes is in the mount's log, in order. An fsync of a
//           file, a directory or everything makes all earlier records durable. So after a power cut
//           the tree (names, kinds, links, modes, extended attributes) is as it was after some
//           operation at or after the last sync call.
// Contents  A file is at least as new as at the last fsync of that file, or of everything. Its size
//           is one that it has had since, and so is each byte within that size. Two writes that
//           were not fsynced can survive in part and in any order, but a byte that the file never
//           had at that offset never appears.
// Space     What was fsynced last occupies as much space (st_blocks) as before the cut. On a pool
//           that figure is approximate.
// Store     fsck finds nothing, both before and after the store is mounted again.
//
// Without a power cut, every operation must have the same effect as on the reference.
#pragma once

#include <cstdint>
#include <string>

#include "sim/workloads/ace_sequence.h"

namespace plumeria::sim::ace {

struct Outcome {
  bool impossible = false;  // an operation had no effect on the reference either: not worth a run
  std::string failure;      // empty: all is well
  std::uint64_t cuts = 0;   // power cuts after which the store was looked at
};

enum class Cuts {
  one,   // after the last step, of a kind that the seed decides; now and then one at any moment
  many,  // after each call like fsync all unflushed writes dropped, all kept, two at random; and
         // one at any moment
};

// Of the mount that does the operations; the power of all is cut at once.
enum class Deployment { embedded, served, pool };

// The same arguments take the same course.
Outcome run(const Sequence& sequence, std::uint64_t seed, Cuts cuts,
            Deployment deployment = Deployment::embedded);

}  // namespace plumeria::sim::ace
