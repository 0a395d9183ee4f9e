/* The elected coordinator of a store on a pool (docs/design/election.md).
 *
 * One lock, exclusive only, over one block. Clerk 0 holds it at the start, changes the block up to
 * MODS times through its log, and may release it. It may stop at any point, for a while or for
 * ever. Clerk 1 wants the lock, keeps its lease, and changes the block in place once it has the
 * lock.
 *
 * There is one coordinator for each of EPOCHS epochs. A candidate may claim the view at any time,
 * whether the coordinator is silent or not. Every coordinator may stop between any two of its
 * steps, for a while or for ever. That covers a pause, a partition and a crash, also in the middle
 * of a replay. None has a timed lease of its own, and none ever notices that it was replaced.
 *
 * A write that was sent lands at any later time, unless the block's placement group knows by then
 * that the writer is blocklisted. A lock message that was sent can be received at any time, any
 * number of times or never. A renewal is received at once or never: a delay would only make the
 * coordinator wait longer.
 *
 * Safety      Two clerks never use the lock at once. Clerk 1 finds every acknowledged change in
 *             place. The block never goes back to an older version.
 *
 * With CLOCKS_AT_WILL there is no time, and a lease may be ended at any moment. Only the last two
 * properties hold then, but the search is small enough for a third coordinator.
 */
#ifndef EPOCHS
#define EPOCHS 2
#endif
#ifndef MODS
#define MODS 1
#endif
#ifdef CLOCKS_AT_WILL
#define TERM 0
#else
#define TERM 2 /* ticks of a clerk's lease; a renewal of this age is as good as none */
#endif
#define NOBODY 2
#define BIT(x) (1 << (x))
#define CLERK_0 BIT(0) /* as a writer; the coordinator of epoch e is BIT(e) */

/* The view. */
#define LIVE 0
#define EXPIRED 1
#define GONE 2
byte epoch = 1;
byte state = LIVE;     /* of clerk 0's lease */
byte servers = BIT(1); /* the coordinators whose leases it records */

/* The pool. */
byte block, logged; /* versions; `logged` is 0 while clerk 0's log is empty */
byte acknowledged;  /* the newest version that was durable */
byte blocklisted;   /* writers, at the monitors */
byte refused;       /* writers, at the placement group */

/* The candidate: the view as it was read, and whether the register still has that version. */
byte seen_epoch, seen_state, seen_servers;
bool is_unchanged;

/* The coordinators, by epoch. */
#define IDLE 0
#define SENT 1
#define LANDED 2
#define MINDS 0 /* the steps of clerk 0's death */
#define FENCES 1
#define READS 2
#define WRITES 3
#define TRIMS 4
#define RECORDS 5
#define BURIED 6
bool serves[EPOCHS + 1];
byte former[EPOCHS + 1];          /* earlier coordinators that it has not fenced yet */
byte left[EPOCHS + 1];            /* of clerk 0's lease */
byte waiting[EPOCHS + 1] = TERM;  /* age of the newest renewal that waits for a beat to begin */
byte covered[EPOCHS + 1] = TERM;  /* age of the newest one that came before the beat in flight */
byte beat[EPOCHS + 1];
byte death[EPOCHS + 1];
byte replayed[EPOCHS + 1];        /* the version that its replay is about to write */
byte holder[EPOCHS + 1] = NOBODY;
byte reported[EPOCHS + 1];        /* clerks */

/* The clerks. */
byte known[2] = 1; /* epoch */
bool holds[2];
byte age;          /* of clerk 0's lease */
byte version;      /* of the block in clerk 0's cache */
byte to_log, to_place; /* the versions in clerk 0's writes in flight */

/* On the way, one bit for each epoch. */
byte releases, grants, reports[2], reports_held[2];

#define CHECK() assert(!(holds[0] && age < TERM && holds[1]))
#define OLDER(a) a = (a < TERM -> a + 1 : TERM)
#define RENEWED(a) age = (known[0] == e && (a) < age -> (a) : age); CHECK()

inline put(v) {
  assert(v >= block);
  block = v
}

/* Every change of the view is a compare-and-swap, which fails once a successor has claimed. */
#define MAY_SWAP (epoch == e)
inline swapped() {
#ifndef FAULT_CLAIM_WITHOUT_COMPARE
  is_unchanged = false;
  seen_epoch = 0;
  seen_state = 0;
  seen_servers = 0
#else
  skip
#endif
}

/* A fence has returned when the placement group refuses the writer. */
#ifdef FAULT_FENCE_WITHOUT_BARRIER
#define IS_FENCED(writers) ((blocklisted & (writers)) == (writers))
#else
#define IS_FENCED(writers) ((refused & (writers)) == (writers))
#endif

#ifdef FAULT_REPLAY_BEFORE_FENCE
#define MAY_REPLAY true
#else
#define MAY_REPLAY (former[e] == 0)
#endif
#ifdef FAULT_FORGOTTEN_BEFORE_FENCE
#define MAY_FORGET true
#else
#define MAY_FORGET (former[e] == 0)
#endif

#define IS_REBUILT ((reported[e] & BIT(1)) && ((reported[e] & BIT(0)) || death[e] == BURIED))
#define TAKES_REPORT(c) (serves[e] && (reports[c] & BIT(e)) && !(reported[e] & BIT(c)))
inline take_report(c) {
  reported[e] = reported[e] | BIT(c);
  holder[e] = ((reports_held[c] & BIT(e)) -> c : holder[e])
}

proctype coordinator(byte e) {
  do
  /* Rule 1: a renewal is answered after a compare-and-swap that began after the renewal came. */
  :: d_step { serves[e] && known[0] == e && death[e] == MINDS ->
       left[e] = TERM;
#if defined(FAULT_RENEWAL_ANSWERED_FROM_MEMORY)
       RENEWED(0)
#elif defined(FAULT_RENEWAL_ANSWERED_BY_EARLIER_BEAT)
       if
       :: beat[e] == IDLE -> waiting[e] = 0
       :: else -> covered[e] = 0
       fi
#else
       waiting[e] = 0
#endif
     }
  :: d_step { beat[e] == IDLE && waiting[e] < TERM ->
       beat[e] = SENT; covered[e] = waiting[e]; waiting[e] = TERM }
  :: d_step { beat[e] == SENT && MAY_SWAP -> beat[e] = LANDED; swapped() }
  :: d_step { beat[e] == LANDED -> RENEWED(covered[e]); beat[e] = IDLE; covered[e] = TERM }

  /* Rules 5 and 6: former coordinators are fenced in the background, and only then forgotten. */
  :: d_step { former[e] & ~blocklisted -> blocklisted = blocklisted | former[e] }
  :: d_step { former[e] && IS_FENCED(former[e]) -> former[e] = 0 }
  :: d_step { MAY_SWAP && MAY_FORGET && servers != BIT(e) -> servers = BIT(e); swapped() }

  /* The order of death. */
  :: d_step { serves[e] && death[e] == MINDS && left[e] == 0 && MAY_SWAP ->
       state = EXPIRED; swapped(); death[e] = FENCES }
  :: d_step { death[e] == FENCES && !(blocklisted & CLERK_0) ->
       blocklisted = blocklisted | CLERK_0 }
  :: d_step { death[e] == FENCES && IS_FENCED(CLERK_0) -> death[e] = READS }
  :: d_step { death[e] == READS && MAY_REPLAY ->
       replayed[e] = (logged > block -> logged : 0); death[e] = WRITES }
  :: d_step { replayed[e] && !(refused & BIT(e)) -> put(replayed[e]); replayed[e] = 0 }
  :: d_step { death[e] == WRITES && !replayed[e] -> death[e] = TRIMS }
  :: d_step { death[e] == TRIMS && !(refused & BIT(e)) -> logged = 0; death[e] = RECORDS }
  :: d_step { death[e] == RECORDS && MAY_SWAP ->
       state = GONE; swapped(); death[e] = BURIED;
       holder[e] = (holder[e] == 0 -> NOBODY : holder[e]) }

  /* Rebuild and grant. Rule 7: a replaced coordinator goes on granting. */
  :: d_step { TAKES_REPORT(0) && death[e] == MINDS -> take_report(0) }
  :: d_step { TAKES_REPORT(1) -> take_report(1) }
  :: d_step { (releases & BIT(e)) && holder[e] == 0 && death[e] == MINDS -> holder[e] = NOBODY }
  :: d_step { IS_REBUILT && holder[e] == NOBODY -> holder[e] = 1; grants = grants | BIT(e) }
  od
}

/* Rule 4: one compare-and-swap, against the version that was read. */
proctype candidate() {
  do
  :: d_step { epoch < EPOCHS ->
       seen_epoch = epoch; seen_state = state; seen_servers = servers; is_unchanged = true }
  :: d_step { is_unchanged ->
       epoch = seen_epoch + 1;
       state = seen_state;
#ifdef FAULT_NEIGHBOUR_EXPIRED_AT_ONCE
       state = (state == LIVE -> EXPIRED : state);
#endif
#ifdef FAULT_LIVE_LOGS_REPLAYED
       replayed[epoch] = (logged > block -> logged : 0);
#endif
       servers = seen_servers | BIT(epoch);
       former[epoch] = seen_servers;
       serves[epoch] = true;
       left[epoch] = (state == LIVE -> TERM : 0);
       death[epoch] = (state == LIVE -> MINDS : (state == EXPIRED -> FENCES : BURIED));
       swapped();
       is_unchanged = false }
  od
}

inline rejoin(c) {
  known[c] = epoch;
  reports[c] = reports[c] | BIT(epoch);
  reports_held[c] = reports_held[c] | (holds[c] -> BIT(epoch) : 0)
}

#define MAY_WRITE (holds[0] && (age < TERM || TERM == 0) && !to_log && !to_place)
proctype clerks() {
  do
  :: d_step { known[0] < epoch -> rejoin(0) }
  :: d_step { known[1] < epoch -> rejoin(1) }
  :: d_step { MAY_WRITE && version < MODS -> version++; to_log = version }
  :: d_step { MAY_WRITE && block < version -> to_place = version }
  :: d_step { holds[0] && !to_log && !to_place && block >= version ->
       holds[0] = false; releases = releases | BIT(known[0]) }
  :: d_step { (grants & BIT(known[1])) && !holds[1] ->
       holds[1] = true;
       CHECK();
       assert(block == acknowledged);
       block = MODS + 1;
       acknowledged = block }
  od
}

proctype world() {
  byte i;
  do
  :: d_step { to_log && !(refused & CLERK_0) ->
       assert(to_log > acknowledged); logged = to_log; acknowledged = to_log; to_log = 0 }
  :: d_step { to_place && !(refused & CLERK_0) -> put(to_place); to_place = 0 }
  :: d_step { refused != blocklisted -> refused = blocklisted }
  :: d_step { true ->
       OLDER(age);
       for (i : 1 .. EPOCHS) {
         left[i] = (left[i] > 0 -> left[i] - 1 : 0);
         OLDER(waiting[i]);
         OLDER(covered[i])
       }
       i = 0 }
  od
}

init {
  byte i;
  atomic {
    serves[1] = true;
    left[1] = TERM;
    holds[0] = true;
    holder[1] = 0;
    reported[1] = BIT(0) | BIT(1);
    for (i : 1 .. EPOCHS) { run coordinator(i) }
    run candidate();
    run clerks();
    run world()
  }
}
