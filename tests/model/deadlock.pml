/* Deadlocks of fcntl locks, if some calls wait in a clerk and others at the server
 * (docs/design/application-locks.md, "Delegations").
 *
 * Three owners take and release the exclusive locks of three files in any order. Owners 0 and 1
 * share a clerk, which gets and returns delegations at any time. The clerk and the server each see
 * only their own waiters. Calls take time to reach the server; delegation.pml has the other
 * messages.
 *
 * Safety      No owners wait for each other in a cycle.
 */
#define WHEN(condition, step) if :: (condition) -> step :: else fi
#define NONE 3
#define STRANGER 2
/* Where an owner's call is. */
#define UNDER_WAY 1
#define IN_CLERK 2
#define AT_SERVER 4

byte holder[4] = NONE, wanted[4] = NONE, place[4];
bool is_delegated[4];

#define BLOCKER(o) holder[wanted[o]]
#define NEXT(o, places) (place[o] & (places) -> BLOCKER(o) : NONE)
hidden byte next, in_cycle;

inline find_cycle(o, places) {
  next = NEXT(o, places);
  next = NEXT(next, places);
  in_cycle = next == o || NEXT(next, places) == o
}

inline end_call(o) {
  place[o] = 0;
  wanted[o] = NONE
}

inline decide(o) {
  place[o] = (is_delegated[wanted[o]] -> IN_CLERK : AT_SERVER);
  find_cycle(o, place[o]);
  WHEN(in_cycle, end_call(o))
}

/* The file's waiters make their calls again. */
inline move(f) {
  is_delegated[f] = !is_delegated[f];
  WHEN(wanted[0] == f, place[0] = UNDER_WAY);
  WHEN(wanted[1] == f, place[1] = UNDER_WAY)
}

#define MAY_WAIT_AT_SERVER(o) (wanted[o] != NONE && !is_delegated[wanted[o]])
inline after_step() {
#ifndef FAULT_WAITER_STAYS
  WHEN(place[0] == IN_CLERK && MAY_WAIT_AT_SERVER(BLOCKER(0)), move(wanted[0]));
  WHEN(place[1] == IN_CLERK && MAY_WAIT_AT_SERVER(BLOCKER(1)), move(wanted[1]));
#endif
  find_cycle(0, IN_CLERK | AT_SERVER);
  assert(!in_cycle);
  find_cycle(1, IN_CLERK | AT_SERVER);
  assert(!in_cycle)
}

#define STEP(condition, step) :: d_step { (condition) -> step; after_step() }
#define LOCK(o, f)                                                                                 \
  STEP(!place[o] && holder[f] != o, wanted[o] = f; place[o] = UNDER_WAY)                           \
  STEP(!place[o] && holder[f] == o, holder[f] = NONE)
#define OWNER(o)                                                                                   \
  LOCK(o, 0) LOCK(o, 1) LOCK(o, 2)                                                                 \
  STEP(place[o] == UNDER_WAY && (o != STRANGER || !is_delegated[wanted[o]]), decide(o))            \
  STEP(place[o] > UNDER_WAY && BLOCKER(o) == NONE, BLOCKER(o) = o; end_call(o))
#define DELEGATION(f)                                                                              \
  STEP(holder[f] != STRANGER && (wanted[STRANGER] != f || place[STRANGER] == UNDER_WAY), move(f))

active proctype everything() {
  do
  OWNER(0) OWNER(1) OWNER(2)
  DELEGATION(0) DELEGATION(1) DELEGATION(2)
  od
}
