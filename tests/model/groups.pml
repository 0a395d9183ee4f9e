/* A lock goes from one lock server to another while both live (docs/design/lock-servers.md,
 * "Several lock servers").
 *
 * Two clerks, two servers, one lock, exclusive only. The coordinator, which manages the clerks'
 * leases and changes the layout, is neither of the two: its actions are steps of the model. A
 * change gives the lock to the other server or leaves it where it is, while other locks move.
 * Clerks and servers hear of each layout at any time or never, so that a server that was paused is
 * one that has not heard yet. With LEASE_ENDS clerk 0 has the lock at first and may lose its lease;
 * the lease itself is in lease.pml. With CRASHES a server may instead die with the lock, and be
 * started again with an empty table in the next epoch; what it has sent is still on the way. Each
 * clerk asks at most ASKS times.
 *
 * The network: whatever was sent once can be received at any time, any number of times or never.
 *
 * Safety      Two clerks never use the lock at once. Whoever has it finds every change in place.
 *             No server is told of two holders.
 * Progress    With HEALS the faults may end in any state. Then all take turns, except the server
 *             that does not have the lock, which may have crashed; every live clerk must be served.
 *             With FAIR no live clerk waits for ever in any run that is weakly fair to each step of
 *             the live clerks and of the server that has the lock. Duplicates never end there.
 */
#ifndef EPOCHS
#define EPOCHS 3
#endif
#ifndef ASKS
#define ASKS 1
#endif
#define NOBODY 2

/* The layouts: who has the lock in this epoch, and since when. */
byte epoch = 1;
byte owner[4], since[4];

/* Clerk 0's lease, and its log. */
#define LIVE 0
#define EXPIRED 1  /* it does not use its locks any more */
#define GONE 2     /* its log is replayed */
byte lease;
bool changed;      /* by clerk 0, and not in place */
byte gone_at;      /* the epoch in which it was gone */

/* At the servers. */
byte at[2] = 1;    /* the epoch that it knows */
byte holder[2] = NOBODY, number[2];
byte reported[4];  /* server * 2 + clerk: the epoch of the last report */
byte waits[4];     /* number of the request, or 0 */
bool grants_it[2], knows_gone[2]; /* It grants once the lock is proven, or all leases are known. */

/* The order of arrival matters only for progress. */
#if defined(FAIR) && !defined(FAULT_NO_ORDER_OF_ARRIVAL)
bit last[2];       /* the clerk whose request came last */
#define ARRIVES(c, s) last[s] = c
#define IS_NEXT(c, s) (last[s] != (c) || !waits[(s) * 2 + 1 - (c)])
#else
#define ARRIVES(c, s) skip
#define IS_NEXT(c, s) true
#endif
#define MAY_GRANT(c, s) (grants_it[s] && holder[s] == NOBODY && waits[(s) * 2 + (c)] && IS_NEXT(c, s))

/* At the clerks. */
byte known[2] = 1;
byte told[4];      /* clerk * 2 + server: the epoch in which that server surely knew what we held */
bool holds[2], asked[2], lost;
byte seq[2];

byte next;         /* Arguments of inlines are evaluated where they stand. */

/* On the way, one bit for each epoch and number, or server, epoch and number. */
short requests[2], releases[2], grants[2];
int reports[2];
#define AT(e, n) (1 << (((e) - 1) * 2 + (n) - 1))
#define GRANT_AT(s, e, n) (1 << ((s) * 6 + ((e) - 1) * 2 + (n) - 1))
#define REPORT_AT(s, e, n) (1 << ((s) * 9 + ((e) - 1) * 3 + (n)))

#define USES(c) (holds[c] && ((c) == 1 || lease == LIVE))
#define CHECK() assert(!(USES(0) && USES(1)))

/* Removes messages that would be ignored, so that equivalent states compare equal. */
#define EPOCHS_BELOW(e) ((1 << (((e) - 1) * 2)) - 1)
#define REPORTS_BELOW(s, e) (((1 << (((e) - 1) * 3)) - 1) << ((s) * 9))
#if defined(FAULT_OLD_SERVER_BELIEVED) || defined(FAULT_EPOCH_NOT_LOOKED_AT)
#define CLEAN_CLERK(c, e) skip
#else
#define CLEAN_CLERK(c, e)                                                            \
  grants[c] = grants[c] & ~(EPOCHS_BELOW(e + 1) << ((1 - owner[e]) * 6));            \
  grants[c] = grants[c] & ~(EPOCHS_BELOW(since[e]) << (owner[e] * 6))
#endif

/* ---- The servers ---- */

inline forget(s) {
  holder[s] = NOBODY;
  number[s] = 0;
  waits[(s) * 2] = 0;
  waits[(s) * 2 + 1] = 0;
  grants_it[s] = false
}

inline hears_of_end(s) {
  knows_gone[s] = true;
  waits[(s) * 2] = 0;
  if
  :: holder[s] == 0 -> holder[s] = NOBODY; number[s] = 0
  :: else
  fi
}

/* The coordinator's messages are ordered: to know an epoch is to know all that came before it. */
inline server_learns(s, e) {
  if
  :: owner[e] != (s) || since[e] > at[s] -> forget(s)
  :: else
  fi;
  at[s] = e;
  if
  :: lease == GONE && gone_at < e && !knows_gone[s] -> hears_of_end(s)
  :: else
  fi;
  reports[0] = reports[0] & ~REPORTS_BELOW(s, e);
  reports[1] = reports[1] & ~REPORTS_BELOW(s, e);
  if
  :: at[0] >= since[e] && at[1] >= since[e] && since[e] > 1 ->
    requests[0] = requests[0] & ~EPOCHS_BELOW(since[e]);
    requests[1] = requests[1] & ~EPOCHS_BELOW(since[e]);
    releases[0] = releases[0] & ~EPOCHS_BELOW(since[e]);
    releases[1] = releases[1] & ~EPOCHS_BELOW(since[e])
  :: else
  fi
}

/* Until then it was silent, like any server that takes no step. */
inline restart(s) {
  forget(s);
  reported[(s) * 2] = 0;
  reported[(s) * 2 + 1] = 0;
  epoch++;
  owner[epoch] = s;
#ifdef FAULT_RESTART_NOT_TOLD
  since[epoch] = since[epoch - 1];
#else
  since[epoch] = epoch;
#endif
  server_learns(s, epoch)
}

#define HAS_IT(s, e) (owner[at[s]] == (s) && (e) >= since[at[s]] && (e) <= at[s])
#ifdef FAULT_REPORT_OF_THE_DEAD_AWAITED
#define IS_KNOWN(s, c) (reported[(s) * 2 + (c)] == at[s])
#else
#define IS_KNOWN(s, c) (reported[(s) * 2 + (c)] == at[s] || ((c) == 0 && knows_gone[s]))
#endif
#ifdef FAULT_GRANTS_DURING_REBUILD
#define COMPLETE(s) true
#else
#define COMPLETE(s) (IS_KNOWN(s, 0) && IS_KNOWN(s, 1))
#endif
#define HEARS(s, c) ((c) == 1 || !knows_gone[s])

inline server_request(c, s, e, n) {
  if
  :: HAS_IT(s, e) && HEARS(s, c) ->
    if
    :: holder[s] == (c) && (n) > number[s] ->
      holder[s] = NOBODY; /* A request says that its sender holds nothing. */
      number[s] = 0
    :: else
    fi;
    if
    :: holder[s] != (c) && (n) > waits[(s) * 2 + (c)] -> waits[(s) * 2 + (c)] = n; ARRIVES(c, s)
    :: else
    fi
  :: else
  fi
}

inline server_grant(c, s) {
  holder[s] = c;
  number[s] = waits[(s) * 2 + (c)];
  waits[(s) * 2 + (c)] = 0;
  grants[c] = grants[c] | GRANT_AT(s, at[s], number[s])
}

inline server_release(c, s, e, n) {
  if
  :: HAS_IT(s, e) && HEARS(s, c) && holder[s] == (c) && number[s] == (n) ->
    holder[s] = NOBODY;
    number[s] = 0
  :: else
  fi
}

inline server_report(c, s, e, n) {
  if
  :: at[s] == (e) && HEARS(s, c) && reported[(s) * 2 + (c)] < (e) ->
    if
    :: (n) > 0 && owner[e] == (s) && since[e] > reported[(s) * 2 + (c)] && !grants_it[s] ->
      if
      :: waits[(s) * 2 + (c)] < (n) ->
        waits[(s) * 2 + (c)] = 0;
        holder[s] = c;
        number[s] = n
      :: else
      fi;
      grants_it[s] = true
    :: else
    fi;
#ifdef FAULT_ANY_REPORT_PROVES_LOCK
    grants_it[s] = owner[e] == (s);
#endif
    /* A hold that is passed over was granted here, or has ended. */
    assert(!((n) > 0 && USES(c) && known[c] == (e) && owner[e] == (s)) || holder[s] == (c));
    reported[(s) * 2 + (c)] = e;
    reports[c] = reports[c] & ~REPORTS_BELOW(s, e + 1)
  :: else
  fi
}

/* ---- The clerks ---- */

inline send_report(c, s, e) {
  if
  :: holds[c] && owner[e] == (s) && since[e] > told[(c) * 2 + (s)] ->
    reports[c] = reports[c] | REPORT_AT(s, e, seq[c])
  :: else -> reports[c] = reports[c] | REPORT_AT(s, e, 0)
  fi
#ifdef FAULT_REPORT_NOT_CONFIRMED
  ; told[(c) * 2 + (s)] = e
#endif
}

inline clerk_learns(c, e) {
  known[c] = e;
  CLEAN_CLERK(c, e);
  send_report(c, 0, e);
  send_report(c, 1, e);
  if
#ifndef FAULT_REQUEST_NOT_SENT_TO_GAINER
  :: asked[c] -> requests[c] = requests[c] | AT(e, seq[c])
#endif
  :: else
  fi
}

#define MAY_SAY(s, e, c) (owner[known[c]] == (s) && (e) >= since[known[c]])
#if defined(FAULT_OLD_SERVER_BELIEVED)
#define HEEDED(s, e, c) true
#elif defined(FAULT_EPOCH_NOT_LOOKED_AT)
#define HEEDED(s, e, c) (owner[known[c]] == (s))
#else
#define HEEDED(s, e, c) MAY_SAY(s, e, c)
#endif

inline clerk_grant(c, s, e, n) {
  if
  :: HEEDED(s, e, c) && !((c) == 0 && lost) && asked[c] && seq[c] == (n) ->
    asked[c] = false;
    holds[c] = true;
    CHECK();
    assert((c) == 0 || !changed)
  :: HEEDED(s, e, c) && !((c) == 0 && lost) && !(seq[c] == (n) && (asked[c] || holds[c])) ->
    releases[c] = releases[c] | AT(known[c], n)
  :: else
  fi
}

inline clerk_releases(c) {
  changed = changed && (c) != 0;
  holds[c] = false;
  releases[c] = releases[c] | AT(known[c], seq[c])
}

/* ---- When the faults have ended ---- */

#define WHEN(condition, step) if :: (condition) -> step :: else fi
#define LIVES(c) ((c) == 1 || lease == LIVE)
#define TURNS 8 /* four of each clerk */
hidden byte turn, who, gainer, sent_in, sent_as;

/* The clerk does what it can, and what it and the server have sent each other arrives. */
inline takes_turn(c, s) {
  WHEN(known[c] < epoch, clerk_learns(c, epoch));
  WHEN(holds[c], clerk_releases(c));
  for (sent_as : 0 .. ASKS) {
    WHEN(reports[c] & REPORT_AT(s, epoch, sent_as), server_report(c, s, epoch, sent_as))
  };
  WHEN(COMPLETE(s), grants_it[s] = true);
  WHEN(asked[c] && (requests[c] & AT(epoch, seq[c])), server_request(c, s, epoch, seq[c]));
  WHEN(MAY_GRANT(c, s), server_grant(c, s));
  for (sent_in : 1 .. epoch) {
    for (sent_as : 1 .. ASKS) {
      WHEN(grants[c] & GRANT_AT(s, sent_in, sent_as), clerk_grant(c, s, sent_in, sent_as));
      WHEN(releases[c] & AT(sent_in, sent_as), server_release(c, s, sent_in, sent_as))
    }
  }
}

inline heal() {
  gainer = owner[epoch];
  WHEN(lease == EXPIRED, changed = false; lease = GONE; gone_at = epoch);
  WHEN(at[gainer] < epoch, server_learns(gainer, epoch));
  WHEN(lease == GONE, hears_of_end(gainer));
  for (turn : 1 .. TURNS) {
    who = turn % 2;
    WHEN(LIVES(who), takes_turn(who, gainer))
  };
  assert(!(asked[0] && LIVES(0)) && !asked[1])
}

/* ---- Fairness ---- */

/* SPIN's own fairness is between processes, and this model has only one. So `duty` cycles through
 * the steps that can recur, and passes each when it is taken or impossible. Anything may happen in
 * between. A run is weakly fair if it cycles for ever and all steps that happen only once have been
 * taken (SETTLED). This is for two epochs, a lock that moves, and one operation of each clerk. */
#ifdef FAIR
byte duty;
#define DUTIES 10
#define HAS_TOLD(c) (!LIVES(c) || (known[c] == 2 && (reports[c] & (7 * REPORT_AT(1, 2, 0))) == 0))
#define SETTLED (at[1] == 2 && (lease == LIVE || knows_gone[1]) && HAS_TOLD(0) && HAS_TOLD(1) && \
                 (grants_it[1] || !COMPLETE(1)))
#define WAITS ((asked[0] && LIVES(0)) || asked[1])

inline do_duty(c) {
  if
  :: duty / 2 == 0 && (requests[c] & AT(2, 1)) -> server_request(c, 1, 2, 1)
  :: duty / 2 == 1 && MAY_GRANT(c, 1) -> server_grant(c, 1)
  :: duty / 2 == 2 && (grants[c] & GRANT_AT(1, 2, 1)) -> clerk_grant(c, 1, 2, 1)
  :: duty / 2 == 3 && holds[c] -> clerk_releases(c)
  :: duty / 2 == 4 && (releases[c] & AT(2, 1)) -> server_release(c, 1, 2, 1)
  :: else
  fi
}
#endif

/* ---- What can happen ---- */

#if ASKS == 2
#define NUMBERS(M, x, y, e) M(x, y, e, 1) M(x, y, e, 2)
#else
#define NUMBERS(M, x, y, e) M(x, y, e, 1)
#endif
#if EPOCHS == 4
#error "the bits of messages are for three epochs"
#endif
#define EPOCHS_OF(M, x, y) M(x, y, 1) M(x, y, 2) M(x, y, 3)
#define ALL(M) EPOCHS_OF(M, 0, 0) EPOCHS_OF(M, 0, 1) EPOCHS_OF(M, 1, 0) EPOCHS_OF(M, 1, 1)

#define REQUEST(c, s, e, n)  :: d_step { (requests[c] & AT(e, n)) -> server_request(c, s, e, n) }
#define RELEASE(c, s, e, n)  :: d_step { (releases[c] & AT(e, n)) -> server_release(c, s, e, n) }
#define REPORT(c, s, e, n)   :: d_step { (reports[c] & REPORT_AT(s, e, n)) -> server_report(c, s, e, n) }
#define GRANT(c, s, e, n)    :: d_step { (grants[c] & GRANT_AT(s, e, n)) -> clerk_grant(c, s, e, n) }
#define REQUESTS(c, s, e)    NUMBERS(REQUEST, c, s, e)
#define RELEASES(c, s, e)    NUMBERS(RELEASE, c, s, e)
#define REPORTS(c, s, e)     REPORT(c, s, e, 0) NUMBERS(REPORT, c, s, e)
#define GRANTED(c, s, e)     NUMBERS(GRANT, c, s, e)
#define CONFIRMED(c, s)                                                              \
  :: d_step { reported[(s) * 2 + (c)] == known[c] && told[(c) * 2 + (s)] < known[c] -> \
       told[(c) * 2 + (s)] = known[c] }

#define SERVER(s)                                                                    \
  :: d_step { at[s] < epoch -> next = at[s] + 1; server_learns(s, next); next = 0 }  \
  :: d_step { at[s] + 1 < epoch -> server_learns(s, epoch) }                         \
  :: d_step { lease == GONE && !knows_gone[s] && at[s] >= gone_at -> hears_of_end(s) } \
  :: d_step { owner[at[s]] == (s) && !grants_it[s] && COMPLETE(s) -> grants_it[s] = true } \
  :: d_step { MAY_GRANT(0, s) -> server_grant(0, s) } \
  :: d_step { MAY_GRANT(1, s) -> server_grant(1, s) }

#define CLERK(c)                                                                     \
  :: d_step { known[c] < epoch && !((c) == 0 && lost) -> next = known[c] + 1; clerk_learns(c, next); next = 0 } \
  :: d_step { known[c] + 1 < epoch && !((c) == 0 && lost) -> clerk_learns(c, epoch) } \
  :: d_step { !((c) == 0 && lost) && !holds[c] && !asked[c] && seq[c] < ASKS ->      \
       seq[c]++; asked[c] = true; requests[c] = requests[c] | AT(known[c], seq[c]) } \
  :: d_step { holds[c] && !((c) == 0 && (lost || (changed && lease >= EXPIRED))) ->  \
       clerk_releases(c) }

active proctype everything() {
  since[1] = 1;
  reported[0] = 1;
  reported[1] = 1;
  reported[2] = 1;
  reported[3] = 1;
  grants_it[0] = true;
#ifdef LEASE_ENDS
  seq[0] = 1;
  holds[0] = true;
  holder[0] = 0;
  number[0] = 1;
#endif
end:
  do
  /* The coordinator. */
  :: d_step { epoch < EPOCHS -> epoch++; owner[epoch] = 1 - owner[epoch - 1]; since[epoch] = epoch }
#ifdef CRASHES
  :: d_step { epoch < EPOCHS -> next = owner[epoch]; restart(next); next = 0 }
#endif
#ifndef ALWAYS_MOVES
  :: d_step { epoch < EPOCHS -> epoch++; owner[epoch] = owner[epoch - 1];
       since[epoch] = since[epoch - 1] }
#endif
#ifdef LEASE_ENDS
  :: d_step { lease == LIVE -> lease = EXPIRED }
#ifdef FAULT_EXPIRED_COUNTS_AS_GONE
  :: d_step { lease == EXPIRED -> lease = GONE; gone_at = epoch }
#else
  :: d_step { lease == EXPIRED -> changed = false; lease = GONE; gone_at = epoch }
#endif
  :: d_step { lease >= EXPIRED && !lost -> lost = true; holds[0] = false; asked[0] = false }
  :: d_step { holds[0] && lease == LIVE && !changed -> changed = true }
#endif
#ifdef HEALS
  :: d_step { asked[0] || asked[1] -> heal() }
#endif
  SERVER(0) SERVER(1)
  CLERK(0) CLERK(1)
#ifdef FAIR /* What is confirmed matters only for a lock that stays, or in a third epoch. */
  :: d_step { duty < DUTIES && SETTLED && WAITS -> who = duty % 2; WHEN(LIVES(who), do_duty(who)); duty++ }
  :: duty == DUTIES ->
accept_waiting:
     duty = 0
#else
  CONFIRMED(0, 0) CONFIRMED(0, 1) CONFIRMED(1, 0) CONFIRMED(1, 1)
#endif
  ALL(REQUESTS) ALL(RELEASES) ALL(REPORTS) ALL(GRANTED)
  od
}
