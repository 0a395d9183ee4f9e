/* The notices of a file's size (docs/design/namespace.md, "Notices").
 *
 * Two writers take turns with the inode's lock, and grow or cut the file. A listener opens and
 * closes it, and its lease may run out once. Messages can be lost at each hop, but keep their order
 * on one connection. So a release follows the writer's notices, and a grant those that the server
 * has forwarded before. A writer may repeat its notice at any time.
 *
 * Safety      While the file is open and no call is under way, the listener's kernel has the true
 *             size, except between its absence and the correction that follows.
 */
#define WHEN(condition, step) if :: (condition) -> step :: else fi
#define LISTENER 2
#define CALLS 3
/* A notice has the size to which the file has grown, or this. */
#define UNSPECIFIED 0

byte size = 1, kernel_size, holder, calls;
bool is_open, listens, is_silent, was_silent, is_behind;

/* The writers. `pending` is the serial number of the notice that a call waits for. */
byte pending[2], grown_to[2];
bool is_listened[2], has_same_grant[2];
chan sent[2] = [1] of { byte, byte };
/* The listener: writer, serial number, size; and the notices for which it needs the lock. */
chan forwarded = [2] of { byte, byte, byte };
byte to_follow[2];

byte writer, serial, told;

#define IS_HEARD (listens && !is_silent)
#define MAY_LEAVE (holder == LISTENER || len(sent[holder % 2]) == 0)

inline check() {
  writer = 0; serial = 0; told = 0;
  assert(!is_open || is_behind || pending[0] || pending[1] || kernel_size == size)
}

inline move_lock(to) {
#ifndef FAULT_RELEASED_WITHOUT_LISTENING
  WHEN(holder == LISTENER && is_open, listens = true);
#endif
#ifndef FAULT_SIZE_REPEATED_UNDER_ANY_GRANT
  has_same_grant[0] = false;
  has_same_grant[1] = false;
#endif
  holder = to
}

inline change(w, to) {
  calls++;
  if
  :: is_listened[w] ->
     pending[w] = calls;
     grown_to[w] = (to > size -> to : UNSPECIFIED);
     has_same_grant[w] = true;
     sent[w] ! calls, grown_to[w]
  :: else
  fi;
  size = to;
  check()
}

inline confirm(w, number) { WHEN(pending[w] == number, pending[w] = 0) }

inline forward(w) {
  sent[w] ? serial, told;
  if
  :: IS_HEARD ->
     forwarded ! w, serial, told;
#ifdef FAULT_CONFIRMATION_NOT_AWAITED
     confirm(w, serial)
#endif
  :: else -> WHEN(pending[w] == serial && has_same_grant[w], is_listened[w] = false);
     confirm(w, serial)
  fi;
  check()
}

inline receive(is_answered) {
  forwarded ? writer, serial, told;
  if
  :: told != UNSPECIFIED && holder != LISTENER ->
     WHEN(kernel_size < told, kernel_size = told);
     WHEN(is_answered, confirm(writer, serial))
  :: else -> to_follow[writer] = serial
  fi;
  check()
}

#ifdef FAULT_GRANT_NOT_MARKED
#define MARK false
#else
#define MARK IS_HEARD
#endif
#define MAY_CHANGE(w) (holder == w && !pending[w] && len(sent[w]) == 0 && calls < CALLS)

#define WRITER(w)                                                                                  \
  :: d_step { holder != w && MAY_LEAVE && !(holder == LISTENER && is_silent) ->                    \
       move_lock(w); is_listened[w] = MARK }                                                       \
  :: d_step { MAY_CHANGE(w) -> change(w, size + 1) }                                               \
  :: d_step { MAY_CHANGE(w) && size > 0 -> change(w, 0) }                                          \
  :: d_step { pending[w] && len(sent[w]) == 0 ->                                                   \
       sent[w] ! pending[w], (has_same_grant[w] -> grown_to[w] : UNSPECIFIED) }                    \
  :: d_step { nempty(sent[w]) -> sent[w] ? _, _ }                                                  \
  :: d_step { nempty(sent[w]) && nfull(forwarded) -> forward(w) }                                  \
  :: d_step { to_follow[w] && holder == LISTENER && !is_silent ->                                  \
       kernel_size = size; confirm(w, to_follow[w]); to_follow[w] = 0; check() }

active proctype everything() {
end:
  do
  WRITER(0) WRITER(1)
  :: d_step { holder != LISTENER && MAY_LEAVE && !is_silent && len(forwarded) == 0 ->
       move_lock(LISTENER) }
  :: d_step { nempty(forwarded) -> forwarded ? _, _, _ }
  :: d_step { nempty(forwarded) -> receive(true) }
  :: d_step { nempty(forwarded) -> receive(false) }
  :: d_step { !is_open && holder == LISTENER && !is_silent ->
       is_open = true;
#ifndef FAULT_OPEN_DOES_NOT_CORRECT
       kernel_size = size;
#endif
       check() }
  :: d_step { is_open -> is_open = false; listens = false }
  :: d_step { !was_silent -> is_silent = true; was_silent = true; is_behind = true }
  :: d_step { is_silent ->
       is_silent = false;
#ifdef FAULT_NO_CATCHING_UP
       is_behind = false;
#endif
       check() }
  :: d_step { is_behind && !is_silent && holder == LISTENER ->
       kernel_size = size; is_behind = false; check() }
  od
}
