/* The ballot that replaces a coordinator which still beats (docs/design/election.md, "The ballot").
 *
 * Three machines have a mount each. Any of them may be unable to connect to any other, and may be
 * unable to fence. These faults never heal. Machine 0 coordinates at first, and may invite another
 * machine once. Votes arrive one by one, and challengers act on what they have read earlier.
 *
 * That a claim at any moment is safe is shown by election.pml. This model is about progress:
 *   - The coordinator changes a bounded number of times.
 *   - One that can fence is never replaced by one that cannot, or that fewer machines reach.
 *   - At the end, two machines that reach each other and can fence have a coordinator that they
 *     both reach and that can fence, unless the third machine is as good a partner for one of them.
 */
#define N 3
#define BIT(m) (1 << (m))
#define COUNT(set) (((set) & 1) + (((set) >> 1) & 1) + (((set) >> 2) & 1))
#define NONE 255

byte reached_by[N]; /* the machines that can connect to each */
bool fences[N];

byte coordinator, term;
byte votes[N];         /* the machines that have voted for each candidate */
byte challengers;      /* the register: machines, */
byte published = NONE; /* the coordinator's count, */
byte invited = NONE;   /* and who wins a tie */
byte won_in[N] = NONE; /* the term in which a challenger has found that it leads */

#define REACHES(m, c) (reached_by[c] & BIT(m))
#ifdef FAULT_FENCE_IS_NO_CAUSE
#define DOES_BETTER(m) false
#else
#define DOES_BETTER(m) (fences[m] && !fences[coordinator])
#endif
#define HAS_CAUSE(m) (!REACHES(m, coordinator) || DOES_BETTER(m) || invited == m)
#ifdef FAULT_TIE_WINS
#define WINS_TIE(m) 1
#else
#define WINS_TIE(m) (invited == m -> 1 : 0)
#endif
#ifdef FAULT_CHALLENGER_DOES_NOT_PROBE
#define IS_FIT(m) true
#else
#define IS_FIT(m) (fences[m] || !fences[coordinator])
#endif
#define LEADS(m) (DOES_BETTER(m) || (IS_FIT(m) && COUNT(votes[m]) + WINS_TIE(m) > published))
#ifdef FAULT_COUNT_PUBLISHED_EARLY
#define HAS_COUNTED true
#else
#define HAS_COUNTED (votes[coordinator] == reached_by[coordinator])
#endif
#ifdef FAULT_CLAIM_OF_ANY_TERM
#define MAY_CLAIM(m) (won_in[m] != NONE)
#else
#define MAY_CLAIM(m) (won_in[m] == term)
#endif

#define STANDS(c) ((challengers & BIT(c)) || (challengers && coordinator == c))
#define VOTE(m, c) \
  :: d_step { STANDS(c) && REACHES(m, c) && !(votes[c] & BIT(m)) -> votes[c] = votes[c] | BIT(m) }

inline claim(m) {
  assert(!fences[coordinator] ||
         (fences[m] && COUNT(reached_by[m]) >= COUNT(reached_by[coordinator])));
  coordinator = m;
  term++;
  assert(term <= N);
  won_in[m] = NONE;
  votes[0] = 0; votes[1] = 0; votes[2] = 0;
  challengers = 0; published = NONE; invited = NONE
}

#define MACHINE(m)                                                                         \
  VOTE(m, 0) VOTE(m, 1) VOTE(m, 2)                                                         \
  :: d_step { coordinator != m && HAS_CAUSE(m) && !(challengers & BIT(m)) ->               \
       challengers = challengers | BIT(m) }                                                \
  :: d_step { (challengers & BIT(m)) && published != NONE && LEADS(m) && won_in[m] != term -> \
       won_in[m] = term }                                                                  \
  :: d_step { MAY_CLAIM(m) -> claim(m) }

#define ARE_HEALTHY(a, b) (fences[a] && fences[b] && REACHES(a, b) && REACHES(b, a))
#define IS_SICK(c) (!fences[c] || reached_by[c] == BIT(c))
#define ARE_SERVED(a, b) (fences[coordinator] && REACHES(a, coordinator) && REACHES(b, coordinator))
#define CHECK_END(a, b, c) assert(!(ARE_HEALTHY(a, b) && IS_SICK(c)) || ARE_SERVED(a, b))

active proctype everything() {
  byte i, pick;
  for (i : 0 .. N - 1) {
    select(pick : 0 .. 15);
    reached_by[i] = (pick & 7) | BIT(i);
    fences[i] = pick >> 3;
    pick = 0
  };
  if
  :: invited = 1
  :: skip
  fi;
  do
  MACHINE(0) MACHINE(1) MACHINE(2)
  :: d_step { challengers && published == NONE && HAS_COUNTED ->
       published = COUNT(votes[coordinator]) }
  :: else -> break
  od;
  CHECK_END(0, 1, 2); CHECK_END(0, 2, 1); CHECK_END(1, 2, 0)
}
