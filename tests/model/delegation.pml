/* The delegation of a file's locks (docs/design/application-locks.md, "Delegations").
 *
 * Two clerks with one owner each try and release an exclusive lock, without end. A clerk has at
 * most one lock call, one request for the delegation and one return outstanding. The server
 * executes each of them once, in any order and after any delay, which stands for loss and retries.
 * The clerk applies the answers in the server's order. It may return the delegation at any time,
 * which stands for recalls. The server may restart once, and the lease of clerk 0 may run out.
 *
 * Safety      No two owners have the lock. The server refuses it only if the other owner has it or
 *             is in a call.
 * Progress    In a state without any further step, no call is unanswered.
 */
#define WHEN(condition, step) if :: (condition) -> step :: else fi
#define NOBODY 2
/* The states of a message. */
#define IDLE 0
#define SENT 1
#define EXECUTED 2

mtype = { CHANGED, REFUSED, CROSSED, DELEGATED, NOT_DELEGATED, RETURNED };
chan answers[2] = [3] of { mtype };

/* The clerks. A delegation's number is the epoch in which it was granted; 0: none. */
bool holds[2], in_call[2], in_return[2], in_report[2];
byte call[2], request[2], giving_back[2];
byte delegation[2], number_in_return[2];
byte epoch_of[2] = 1;
bool is_suspended, is_gone;

/* The server. */
bool table[2];
bool has_reported[2] = true;
byte delegate = NOBODY, epoch = 1;

#define LIVES(c) ((c) != 0 || !is_gone)
#define IS_USABLE(c) ((c) != 0 || !is_suspended)
#define SERVES(c)                                                                                  \
  (LIVES(c) && epoch_of[c] == epoch && (has_reported[0] || is_gone) && has_reported[1])
#ifdef FAULT_USED_WHILE_SUSPENDED
#define MAY_DECIDE(c) delegation[c]
#else
#define MAY_DECIDE(c) (delegation[c] && IS_USABLE(c))
#endif
#ifdef FAULT_NOT_RECALLED
#define IS_DEFERRED(c) false
#else
#define IS_DEFERRED(c) (delegate == 1 - c && !holds[c])
#endif
#ifdef FAULT_GRANTED_BESIDE_HOLDER
#define IS_ALONE(c) true
#else
#define IS_ALONE(c) !table[1 - c]
#endif
#ifdef FAULT_CROSSING_CALL_EXECUTED
#define HAS_CROSSED(c) false
#else
#define HAS_CROSSED(c) (delegate == c)
#endif
#ifdef FAULT_RETURN_OF_ANY_NUMBER
#define IS_PRESENT(c) (delegate == c)
#else
#define IS_PRESENT(c) (delegate == c && number_in_return[c] == epoch)
#endif

/* A call takes the lock if its owner lacks it, and releases it otherwise. */
inline change(c) {
  holds[c] = !holds[c];
  in_call[c] = false;
  assert(!holds[c] || !holds[1 - c] || in_call[1 - c] || !IS_USABLE(1 - c))
}

inline give_back(c) {
  giving_back[c] = SENT;
  number_in_return[c] = delegation[c];
  in_return[c] = holds[c];
  delegation[c] = 0
}

inline rejoin(c) {
  epoch_of[c] = epoch;
  do :: answers[c] ? _ :: empty(answers[c]) -> break od;
  WHEN(call[c], call[c] = SENT);
  WHEN(request[c], request[c] = SENT);
  WHEN(giving_back[c], giving_back[c] = SENT);
#ifndef FAULT_OUTLIVES_EPOCH
  WHEN(delegation[c], give_back(c));
#endif
  in_report[c] = holds[c]
}

inline apply_answer(c) {
  if
  :: answers[c] ? CHANGED -> call[c] = IDLE; change(c)
  :: answers[c] ? REFUSED -> call[c] = IDLE; in_call[c] = false
  :: answers[c] ? CROSSED -> call[c] = IDLE
  :: answers[c] ? DELEGATED -> request[c] = IDLE; delegation[c] = epoch_of[c]
  :: answers[c] ? NOT_DELEGATED -> request[c] = IDLE
  :: answers[c] ? RETURNED -> giving_back[c] = IDLE; number_in_return[c] = 0; in_return[c] = false
  fi
}

inline server_call(c) {
  call[c] = EXECUTED;
  if
  :: HAS_CROSSED(c) -> answers[c] ! CROSSED
  :: !HAS_CROSSED(c) && !holds[c] && table[1 - c] ->
     assert(holds[1 - c] || in_call[1 - c]);
     answers[c] ! REFUSED
  :: else -> table[c] = !holds[c]; answers[c] ! CHANGED
  fi
}

inline server_request(c) {
  request[c] = EXECUTED;
  if
  :: delegate == NOBODY && IS_ALONE(c) -> delegate = c; table[c] = false; answers[c] ! DELEGATED
  :: else -> answers[c] ! NOT_DELEGATED
  fi
}

inline server_return(c) {
  giving_back[c] = EXECUTED;
  WHEN(IS_PRESENT(c), delegate = NOBODY; table[c] = in_return[c]);
  answers[c] ! RETURNED
}

inline end_lease() {
  is_gone = true;
#ifndef FAULT_OUTLIVES_LEASE
  WHEN(delegate == 0, delegate = NOBODY);
#endif
  table[0] = false
}

inline restart() {
  epoch++;
  delegate = NOBODY;
  table[0] = false;
  table[1] = false;
  has_reported[0] = false;
  has_reported[1] = false
}

#define CLERK(c)                                                                                   \
  :: d_step { goes_on && !in_call[c] -> in_call[c] = true }                                        \
  :: d_step { in_call[c] && !call[c] && MAY_DECIDE(c) -> change(c) }                               \
  :: d_step { in_call[c] && !call[c] && !delegation[c] -> call[c] = SENT }                         \
  :: d_step { goes_on && !request[c] && !delegation[c] -> request[c] = SENT }                      \
  :: d_step { delegation[c] && !giving_back[c] -> give_back(c) }                                   \
  :: d_step { LIVES(c) && epoch_of[c] < epoch -> rejoin(c) }                                       \
  :: d_step { LIVES(c) && nempty(answers[c]) -> apply_answer(c) }                                  \
  :: d_step { LIVES(c) && epoch_of[c] == epoch && !has_reported[c] ->                              \
       has_reported[c] = true; table[c] = in_report[c]; in_report[c] = false }                     \
  :: d_step { SERVES(c) && call[c] == SENT && !IS_DEFERRED(c) -> server_call(c) }                  \
  :: d_step { SERVES(c) && request[c] == SENT -> server_request(c) }                               \
  :: d_step { SERVES(c) && giving_back[c] == SENT -> server_return(c) }

active proctype everything() {
  bool goes_on = true;
  do
  :: d_step { goes_on -> goes_on = false }
  :: d_step { goes_on && epoch == 1 -> restart() }
  :: d_step { goes_on && !is_gone -> is_suspended = !is_suspended }
  :: d_step { is_suspended && !is_gone -> end_lease() }
  CLERK(0) CLERK(1)
  :: timeout -> break
  od;
  assert(!call[1] && (!call[0] || is_gone))
}
