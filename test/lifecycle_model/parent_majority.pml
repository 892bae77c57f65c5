/*
 * Rule 6 on all stores of a shard. In lifecycle.pml only one store lags, so the others always have the rows.
 * Here every store may lag. The parent splits OPS times, and the new half of split number n is half n.
 *
 * A displaced or empty replica needs a snapshot that overlaps none of the halves on its store. Any minority of the stores
 * may fail, so a majority must be able to send one.
 */
#include "switches.pml"
#include "shard_lifecycle.pml"

#define STORES 3
#define isMajority(count) (2 * (count) > STORES)
#define self _pid

/* The numbers of the parent's splits: those that are committed, and those in each replica's log and state. */
byte committedSplits;
byte loggedSplits[STORES];
byte appliedSplits[STORES];
bool isDisplaced[STORES];

/* An empty replica has no range that could keep a half out, and takes no entries before its first snapshot. */
bool isLastEmpty = EMPTY_PARENT;
#define isEmpty(store) (store == STORES - 1 && isLastEmpty)
#define hasRows(store) (!isDisplaced[store] && !isEmpty(store))

/* The initialized replicas of the halves on each store, and the halves that have committed an entry, as bits. */
byte halves[STORES];
byte committedHalves;

#define bitOf(half) (1 << (half))
#define hasCommitted(half) (committedHalves & bitOf(half))
#define lacksHalf(half) (half <= OPS && (anyHalves & bitOf(half)) && !(halves[self] & bitOf(half)))
#define anyHalves (halves[0] | halves[1] | halves[2])
#define countStores(test, value) (test(0, value) + test(1, value) + test(2, value))
#define hasLogged(store, splits) (loggedSplits[store] >= splits)
#define hasHalf(store, half) ((halves[store] & bitOf(half)) != 0)

/*
 * A split is proposed after the previous one was applied, so its append carries the commit of that one. Only the
 * case with an empty replica relies on that.
 */
#define knownSplits(store) \
  (EMPTY_PARENT && loggedSplits[store] > appliedSplits[store] -> loggedSplits[store] - 1 : appliedSplits[store])

/* The parent's state on one store overlaps none of the halves on another. */
#define fits(from, to, splits) \
  (hasRows(from) && (isEmpty(to) || splits > appliedSplits[to]) && halves[to] < bitOf(splits + 1))
#define canRepair(from, to) fits(from, to, appliedSplits[from])
#define willRepair(from, to) fits(from, to, knownSplits(from))

inline receiveParent(from) {
  printf("store %d installs a snapshot of the parent from store %d\n", self, from);
  appliedSplits[self] = appliedSplits[from];
  loggedSplits[self] = (hasLogged(self, appliedSplits[self]) -> loggedSplits[self] : appliedSplits[self]);
  isLastEmpty = isLastEmpty && !isEmpty(self);
  isDisplaced[self] = false
}

/* The version of a descriptor is the number of splits before it. No record has the keys of a half. */
#define inRange(key, shard) false
typedef Epoch {
  byte version;
  byte confVer
}
hidden Epoch offered, localParent, recordedParent;

/* The offer of a snapshot either displaces the parent or is accepted, so that a store can crash in between. */
inline receiveHalf(half) {
  offered.version = half;
  localParent.version = appliedSplits[self];
  recordedParent.version = committedSplits;
  if
  :: appliedSplits[self] >= half ||
     (isEmpty(self) &&
      (hasCommitted(half) || parentAdmits(offered, localParent, recordedParent) || WITHOUT_PARENT_FIRST)) ||
     (isDisplaced[self] && (hasCommitted(half) || WITHOUT_CLOSED_RANGE)) ->
     printf("store %d installs a snapshot of half %d\n", self, half);
     halves[self] = halves[self] | bitOf(half)
  :: appliedSplits[self] < half && hasRows(self) && appliedSplits[self] == knownSplits(self) &&
     (hasCommitted(half) || WITHOUT_COMMIT_PROOF) ->
     printf("half %d displaces the parent on store %d\n", half, self);
     isDisplaced[self] = true
  :: else
  fi
}

inline commitInHalf(half) {
  printf("half %d commits an entry\n", half);
  committedHalves = committedHalves | bitOf(half)
}

active [STORES] proctype Store() {
  do
  :: d_step {
       hasRows(self) && loggedSplits[self] <= committedSplits && loggedSplits[self] < OPS ->
       loggedSplits[self]++;
       printf("store %d appends split %d\n", self, loggedSplits[self])
     }
  :: d_step { isMajority(countStores(hasLogged, committedSplits + 1)) -> committedSplits++ }
  :: d_step {
       hasRows(self) && appliedSplits[self] < loggedSplits[self] && appliedSplits[self] < committedSplits ->
       appliedSplits[self]++;
       printf("store %d applies split %d\n", self, appliedSplits[self]);
       halves[self] = halves[self] | bitOf(appliedSplits[self])
     }
  :: d_step { canRepair(0, self) -> receiveParent(0) }
  :: d_step { canRepair(1, self) -> receiveParent(1) }
  :: d_step { canRepair(2, self) -> receiveParent(2) }
  :: d_step { lacksHalf(1) -> receiveHalf(1) }
  :: d_step { lacksHalf(2) -> receiveHalf(2) }
  :: d_step { !hasCommitted(1) && isMajority(countStores(hasHalf, 1)) -> commitInHalf(1) }
  :: d_step { !hasCommitted(2) && isMajority(countStores(hasHalf, 2)) -> commitInHalf(2) }
  :: d_step {
       isDisplaced[self] && !isMajority(countStores(willRepair, self)) ->
       printf("VIOLATION: a majority of the parent cannot repair a displaced replica\n");
       assert(false)
     }
  :: d_step {
       isEmpty(self) && !isMajority(countStores(willRepair, self)) ->
       printf("VIOLATION: a majority of the parent cannot initialize an empty replica\n");
       assert(false)
     }
  od
}
