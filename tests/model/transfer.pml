/* Small dirty data travel with the lock (docs/design/file-data.md, "Dirty transfer").
 *
 * CLERKS clerks, one server, one lock, exclusive only. The file's content is the number of its last
 * write, and the inode has a version. A holder may at any time write, commit, fail to commit, or
 * release the lock with a delta, so the revokes need no messages. Up to DEATHS clerks die between
 * any two steps, also within a commit. With RESTARTS the server starts again with an empty table,
 * which is also what a clerk sees when the lock moves to another server. With PLAIN the last clerk
 * lacks the feature. Each clerk asks at most ASKS times, and there are at most WRITES writes.
 *
 * The network: whatever was sent once can be received at any time, any number of times or never.
 *
 * Safety      A holder finds the last write that any living clerk has made or seen, and the last
 *             one that anybody has synced.
 */
#ifndef CLERKS
#define CLERKS 2
#endif
#ifndef ASKS
#define ASKS 2
#endif
#ifndef WRITES
#define WRITES 2
#endif
#ifndef DEATHS
#define DEATHS 1
#endif
#define NOBODY CLERKS
#define WHEN(condition, step) if :: (condition) -> step :: else fi
#ifdef PLAIN
#define TAKES_DELTA(c) ((c) != CLERKS - 1)
#else
#define TAKES_DELTA(c) true
#endif

/* The disk, and what the applications know. */
byte version = 1, stored;
byte writes, synced, seen[CLERKS];

/* The deltas by their serial; 0 is none. They are numbered in the order of the grants under which
 * they are made, as fence numbers are. */
byte serials, base[WRITES + 1], content[WRITES + 1];

/* At the server. */
byte holder = NOBODY, number;
bool is_first_grant; /* of this number: stands for the comparison of the image's fence number */
byte waits[CLERKS];  /* number of the request, or 0 */
byte attached, image, keepers;
bool restarted;
byte unreported;     /* a bit for each lease that the rebuild waits for */
#define UNPROVEN 0
#define PROVEN 1
#define WITHDRAWN 2
byte proof;          /* during the rebuild */

/* At the clerks. */
#define LIVE 0
#define DEAD 1
#define GONE 2
byte life[CLERKS], deaths;
byte seq[CLERKS], copy[CLERKS];
bool asked[CLERKS], holds[CLERKS];
bool is_behind[CLERKS]; /* it has not heard of the restart */

/* At the one clerk that holds the lock. */
byte value, to_tell;
bool has_written, is_committing;

/* On the way. A request and a release are kept by clerk and number. */
typedef Message { bool is_sent; byte delta; byte told; byte block }
Message requests[CLERKS * ASKS], releases[CLERKS * ASKS];
Message grants[CLERKS];  /* only for the number that the clerk waits for */
Message reports[CLERKS]; /* `told` is the number that it holds, or 0 */
#define AT(c, n) ((c) * ASKS + (n) - 1)
#define SEND(m, d, t, b) m.is_sent = true; m.delta = d; m.told = t; m.block = b
#define UNSEND(m) m.is_sent = false; m.delta = 0; m.told = 0; m.block = 0
hidden byte i, found;
hidden byte its_delta, its_version, its_image; /* of the message that the server handles */

/* ---- The server ---- */

inline take(c) {
  if
  :: its_delta > attached ->
    WHEN(base[its_delta] != base[attached], keepers = 0);
    attached = its_delta
  :: else
  fi;
  WHEN(its_delta && base[its_delta] == base[attached], keepers = keepers | (1 << (c)))
}

inline drop() {
  attached = 0;
  image = 0;
  keepers = 0
}

#ifdef FAULT_COPY_IGNORED_IN_REBUILD
#define MAY_BRING(c) (holder == (c))
#else
#define MAY_BRING(c) (holder == (c) || unreported)
#endif

inline end_hold() {
  holder = NOBODY;
  number = 0;
  is_first_grant = false
}

inline server_request(c, n) {
  its_delta = requests[AT(c, n)].delta;
  WHEN(MAY_BRING(c), take(c));
  WHEN(holder == (c) && (n) > number, end_hold());
  WHEN(holder != (c) && (n) > waits[c], waits[c] = n)
}

inline server_release(c, n) {
  WHEN(MAY_BRING(c), take(c));
  if
  :: holder == (c) && number == (n) ->
#ifdef FAULT_DROPPED_AT_ANY_RELEASE
    WHEN(!its_delta, drop());
#endif
    WHEN(attached && base[attached] < its_version, drop());
#ifdef FAULT_IMAGE_OF_ANY_RELEASE
    WHEN(attached, image = its_image);
#else
    WHEN(attached && is_first_grant, image = its_image);
#endif
    end_hold()
  :: else -> WHEN(waits[c] == (n), waits[c] = 0)
  fi
}

#define IS_KNOWN (!unreported || proof == PROVEN)
#ifdef FAULT_GRANTED_WITHOUT_FEATURE
#define MAY_GRANT(c) (IS_KNOWN && holder == NOBODY && waits[c])
#else
#define MAY_GRANT(c) (IS_KNOWN && holder == NOBODY && waits[c] && (!attached || TAKES_DELTA(c)))
#endif

inline server_grant(c) {
  holder = c;
  number = waits[c];
  waits[c] = 0;
  is_first_grant = asked[c] && seq[c] == number;
  WHEN(is_first_grant, SEND(grants[c], attached, 0, image));
  WHEN(attached, keepers = keepers | (1 << (c)));
#ifndef FAULT_IMAGE_WITH_EVERY_GRANT
  image = 0
#endif
}

inline count_as_known(c) {
  unreported = unreported & ~(1 << (c));
  WHEN(!unreported, proof = UNPROVEN)
}

/* The hold comes on an earlier page than the delta. */
inline server_report_hold(c) {
  WHEN(reports[c].told > waits[c], waits[c] = 0; holder = c; number = reports[c].told);
  proof = PROVEN;
  reports[c].told = 0
}

inline server_report(c) {
  its_delta = reports[c].delta;
  take(c);
  count_as_known(c);
  UNSEND(reports[c])
}

inline forget_messages(c) {
  for (i : 1 .. ASKS) {
    UNSEND(requests[AT(c, i)]);
    UNSEND(releases[AT(c, i)])
  }
}

/* The dead clerk's log has been replayed. */
inline server_gone(c) {
  life[c] = GONE;
#ifndef FAULT_PROOF_OUTLIVES_HOLDER
  WHEN(proof && holder == (c), proof = WITHDRAWN);
#endif
#ifndef FAULT_PROOF_OUTLIVES_KEEPER
  WHEN(proof && holder == NOBODY && keepers == 1 << (c), proof = WITHDRAWN);
#endif
  WHEN(holder == (c), end_hold());
  count_as_known(c);
  keepers = keepers & ~(1 << (c));
  WHEN(!keepers, drop())
}

/* A grant of the former server can still reach a clerk that has not heard of the new one. */
inline restart() {
  restarted = true;
  end_hold();
  drop();
  for (found : 0 .. CLERKS - 1) {
    waits[found] = 0;
    forget_messages(found);
    is_behind[found] = life[found] == LIVE;
    WHEN(life[found] != GONE, unreported = unreported | (1 << found))
  };
  found = 0 /* A d_step must not end with a loop. */
}

/* ---- The clerks ---- */

inline send_request(c) {
#ifdef FAULT_REQUEST_WITHOUT_DELTA
  WHEN(!is_behind[c], SEND(requests[AT(c, seq[c])], 0, 0, 0))
#else
  WHEN(!is_behind[c], SEND(requests[AT(c, seq[c])], copy[c], 0, 0))
#endif
}

inline rejoin(c) {
  is_behind[c] = false;
  UNSEND(grants[c]);
#ifdef FAULT_LEFT_OUT_OF_REPORT
  SEND(reports[c], 0, (holds[c] -> seq[c] : 0), 0);
#else
  SEND(reports[c], copy[c], (holds[c] -> seq[c] : 0), 0);
#endif
  WHEN(asked[c], send_request(c))
}

inline drop_copy(c) {
  WHEN(copy[c], to_tell = base[copy[c]] + 1);
  copy[c] = 0
}

inline clerk_grant(c) {
  asked[c] = false;
  holds[c] = true;
  WHEN(TAKES_DELTA(c) && grants[c].delta > copy[c], copy[c] = grants[c].delta);
  found = (grants[c].block -> grants[c].block : version);
  UNSEND(grants[c]);
#ifndef FAULT_BASE_NOT_CHECKED
  WHEN(base[copy[c]] != found, drop_copy(c));
#endif
  value = (copy[c] -> content[copy[c]] : stored);
  assert(value >= synced);
  for (i : 0 .. CLERKS - 1) {
    assert(value >= seen[i])
  };
  seen[c] = value
}

/* A commit has two steps: the data become durable, and then the record. */
inline begin_commit(c) {
  is_committing = true;
#ifdef FAULT_RECORD_BEFORE_FLUSH
  version++
#else
  stored = value
#endif
}

inline end_commit(c) {
#if defined(FAULT_RECORD_BEFORE_FLUSH)
  stored = value;
#elif !defined(FAULT_FDATASYNC_WITHOUT_RECORD)
  version++;
#endif
  drop_copy(c);
  synced = value;
  is_committing = false;
  has_written = false
}

/* The disk refuses the data. The mount's own applications are told of what they have lost. */
inline fail_commit(c) {
  has_written = false;
  value = (copy[c] -> content[copy[c]] : stored);
  seen[c] = value;
#ifdef FAULT_FORGOTTEN_AFTER_FAILURE
  version++;
  drop_copy(c)
#endif
}

inline stop_holding(c) {
  holds[c] = false;
  value = 0;
  to_tell = 0;
  has_written = false;
  is_committing = false
}

inline clerk_releases(c) {
  if
  :: has_written ->
    serials++;
    base[serials] = version;
    content[serials] = value;
    copy[c] = serials
  :: else
  fi;
  WHEN(!is_behind[c], SEND(releases[AT(c, seq[c])], copy[c], to_tell, (copy[c] -> version : 0)));
#ifdef FAULT_COPY_DROPPED_AT_RELEASE
  copy[c] = 0;
#endif
  stop_holding(c)
}

/* The server takes nothing from a dying lease. */
inline dies(c) {
  deaths++;
  life[c] = DEAD;
  WHEN(holds[c], stop_holding(c));
  forget_messages(c);
  UNSEND(grants[c]);
  UNSEND(reports[c]);
  asked[c] = false;
  is_behind[c] = false;
  seq[c] = 0;
  waits[c] = 0;
  copy[c] = 0;
  seen[c] = 0
}

/* ---- What can happen ---- */

#define WORKS(c) (holds[c] && !is_committing)
#define IS_OVER(c, n) ((n) < seq[c] || ((n) == seq[c] && !asked[c] && !holds[c]))
#define RELEASE_OF(c, n) releases[AT(c, n)]

/* The last step is the clerk's answer to a grant or a revoke of a number that is over. */
#define NUMBER(c, n)                                                                               \
  :: d_step { requests[AT(c, n)].is_sent -> server_request(c, n) }                                 \
  :: d_step { RELEASE_OF(c, n).is_sent ->                                                          \
       its_delta = RELEASE_OF(c, n).delta; its_version = RELEASE_OF(c, n).told;                    \
       its_image = RELEASE_OF(c, n).block; server_release(c, n) }                                  \
  :: d_step { IS_OVER(c, n) && !is_behind[c] ->                                                    \
       its_delta = copy[c]; its_version = 0; its_image = 0; server_release(c, n) }
#if ASKS == 1
#define NUMBERS(c) NUMBER(c, 1)
#elif ASKS == 2
#define NUMBERS(c) NUMBER(c, 1) NUMBER(c, 2)
#else
#error "there are steps for two numbers"
#endif

#define CLERK(c)                                                                                   \
  :: d_step { life[c] == LIVE && !holds[c] && !asked[c] && seq[c] < ASKS ->                        \
       seq[c]++; asked[c] = true; send_request(c) }                                                \
  :: d_step { grants[c].is_sent -> clerk_grant(c) }                                                \
  :: d_step { WORKS(c) && writes < WRITES ->                                                       \
       writes++; value = writes; seen[c] = value; has_written = true }                             \
  :: d_step { WORKS(c) && (has_written || copy[c]) -> begin_commit(c) }                            \
  :: d_step { holds[c] && is_committing -> end_commit(c) }                                         \
  :: d_step { WORKS(c) && (has_written || copy[c]) -> fail_commit(c) }                             \
  :: d_step { WORKS(c) && (TAKES_DELTA(c) || !has_written) -> clerk_releases(c) }                  \
  :: d_step { is_behind[c] -> rejoin(c) }                                                          \
  :: d_step { life[c] == LIVE && deaths < DEATHS -> dies(c) }                                      \
  :: d_step { MAY_GRANT(c) -> server_grant(c) }                                                    \
  :: d_step { reports[c].told -> server_report_hold(c) }                                           \
  :: d_step { reports[c].is_sent && !reports[c].told -> server_report(c) }                         \
  :: d_step { life[c] == DEAD -> server_gone(c) }                                                  \
  NUMBERS(c)

active proctype everything() {
end:
  do
#ifdef RESTARTS
  :: d_step { !restarted -> restart() }
#endif
  CLERK(0) CLERK(1)
#if CLERKS == 3
  CLERK(2)
#endif
  od
}
