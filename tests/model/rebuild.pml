/* What a new lock server may grant before every lease has reported (docs/design/lock-servers.md,
 * "Proven locks").
 *
 * Three clerks, the old server, which goes on serving those that have not heard of the new one, and
 * two locks: an inode's lock and its open lock, each in both modes. A clerk moves to the new server
 * at any time or never, and its report arrives lock by lock. Clerk 0 may die. Grants and releases
 * take no time here: groups.pml has the messages, and transfer.pml the deltas.
 *
 * Safety      No two clerks hold the inode's lock in conflicting modes. A clerk that has both locks
 *             exclusively, and so may free the inode, is the only one that has the open lock.
 */
#define NONE 0
#define SHARED 1
#define EXCLUSIVE 2
#define INODE 0
#define OPEN 3
#define WHEN(condition, step) if :: (condition) -> step :: else fi

/* These are indexed by the sum of a lock and a clerk. */
byte held[6], at_old[6], at_new[6];
byte in_report[6];
byte proven[4];
bool has_moved[3], is_gone;

#define FIT(a, b) ((a) + (b) <= EXCLUSIVE)
#define IS_FREE(table, l, c, m) (FIT(table[l + (c + 1) % 3], m) && FIT(table[l + (c + 2) % 3], m))
#define LIVES(c) ((c) != 0 || !is_gone)
#define IS_KNOWN(c) (!LIVES(c) || (has_moved[c] && !in_report[INODE + c] && !in_report[OPEN + c]))
#define COMPLETE (IS_KNOWN(0) && IS_KNOWN(1) && IS_KNOWN(2))
#ifdef FAULT_OPEN_LOCK_WITHOUT_PROOF
#define FOLLOWS(l, m) (l == OPEN && m == SHARED)
#else
#define FOLLOWS(l, m) (l == OPEN && m == SHARED && proven[INODE] == EXCLUSIVE)
#endif
#define MAY_GRANT(l, m) (COMPLETE || proven[l] >= m || FOLLOWS(l, m))

inline check(c) {
  assert(IS_FREE(held, INODE, c, held[INODE + c]));
  assert(held[INODE + c] < EXCLUSIVE || held[OPEN + c] < EXCLUSIVE ||
         IS_FREE(held, OPEN, c, EXCLUSIVE))
}

inline grant(l, c, m) {
  held[l + c] = m;
  check(0);
  check(1);
  check(2)
}

inline rejoin(c) {
  has_moved[c] = true;
#ifndef FAULT_OPEN_LOCK_STAYS_EXCLUSIVE
  WHEN(held[OPEN + c] == EXCLUSIVE, held[OPEN + c] = SHARED);
#endif
  in_report[INODE + c] = held[INODE + c];
  in_report[OPEN + c] = held[OPEN + c]
}

inline server_report(l, c) {
  WHEN(proven[l] != EXCLUSIVE && !at_new[l + c], at_new[l + c] = in_report[l + c]);
#ifdef FAULT_SHARED_REPORT_PROVES_LOCK
  proven[l] = EXCLUSIVE;
#else
  WHEN(!proven[l], proven[l] = in_report[l + c]);
#endif
  in_report[l + c] = NONE
}

/* The old server hears of this only together with the new layout, and then grants no more. */
inline drop(l) {
  held[l] = NONE;
  in_report[l] = NONE;
#ifdef FAULT_GONE_BEFORE_LAYOUT
  at_old[l] = NONE;
#endif
  at_new[l] = NONE
}

#define MODE(l, c, m)                                                                              \
  :: d_step { LIVES(c) && !held[l + c] && !has_moved[c] && IS_FREE(at_old, l, c, m) ->             \
       at_old[l + c] = m; grant(l, c, m) }                                                         \
  :: d_step { LIVES(c) && !held[l + c] && has_moved[c] && IS_FREE(at_new, l, c, m) &&              \
       MAY_GRANT(l, m) -> at_new[l + c] = m; grant(l, c, m) }
#define LOCK(l, c)                                                                                 \
  MODE(l, c, SHARED) MODE(l, c, EXCLUSIVE)                                                         \
  :: d_step { held[l + c] -> held[l + c]--; WHEN(!has_moved[c], at_old[l + c]--) }                 \
  :: d_step { at_new[l + c] > held[l + c] -> at_new[l + c] = held[l + c] }                         \
  :: d_step { in_report[l + c] -> server_report(l, c) }
#define CLERK(c)                                                                                   \
  LOCK(INODE, c) LOCK(OPEN, c)                                                                     \
  :: d_step { LIVES(c) && !has_moved[c] -> rejoin(c) }

active proctype everything() {
end:
  do
  :: d_step { !is_gone -> is_gone = true; drop(INODE); drop(OPEN) }
  CLERK(0) CLERK(1) CLERK(2)
  od
}
