/* The switches of a case, which Spin takes as -DNAME. Without any, the model is the current release. */

/* The number of splits, membership changes and merge attempts in a run. */
#ifndef OPS
#define OPS 2
#endif

/* ---- Faults ---- */

/* A home store may fail permanently. Elections then need the vote of the lagging store. */
#ifndef OUTAGE
#define OUTAGE false
#endif

/* Placement may take an old record for a current one when it judges an empty replica. */
#ifndef PAUSE
#define PAUSE false
#endif

/* One shard may lose its majority permanently. The others must not depend on it. */
#ifndef LOSS
#define LOSS false
#endif

/* ---- Rules. An omitted rule is replaced with the behaviour of release 0.5.0. ---- */

/* Rule 1: a surviving boundary proves an abort. */
#ifndef WITHOUT_BOUND_MARKS
#define WITHOUT_BOUND_MARKS false
#endif

/* Rule 2: in placement, the version of a key never goes back. */
#ifndef WITHOUT_KEY_VERSIONS
#define WITHOUT_KEY_VERSIONS false
#endif

/* Rule 3: a merged replica stays while a neighbour may absorb it. */
#ifndef WITHOUT_NEIGHBOUR_WAIT
#define WITHOUT_NEIGHBOUR_WAIT false
#endif

/* Rule 4: a vote request creates an empty replica. */
#ifndef WITHOUT_CREATION_BY_VOTE
#define WITHOUT_CREATION_BY_VOTE false
#endif

/* Rule 5: an empty replica that has not voted leaves no tombstone for its own id. */
#ifndef WITHOUT_REUSABLE_IDS
#define WITHOUT_REUSABLE_IDS false
#endif

/* Rule 6: an outdated replica gives up its rows for a later shard. */
#ifndef WITHOUT_DISPLACEMENT
#define WITHOUT_DISPLACEMENT false
#endif

/* Rule 6 spares the source of a merge. */
#ifndef WITHOUT_SPARED_SOURCES
#define WITHOUT_SPARED_SOURCES false
#endif

/* Rule 3 counts a displaced replica as one that may still absorb others. */
#ifndef WITHOUT_DISPLACED_WAIT
#define WITHOUT_DISPLACED_WAIT false
#endif

/* Rule 6 needs a shard that has committed an entry (parent_majority.pml). */
#ifndef WITHOUT_COMMIT_PROOF
#define WITHOUT_COMMIT_PROOF false
#endif

/* The range of a displaced replica stays closed to shards that have not (parent_majority.pml). */
#ifndef WITHOUT_CLOSED_RANGE
#define WITHOUT_CLOSED_RANGE false
#endif

/* Such a shard does not reach a store before its parent either (parent_majority.pml). */
#ifndef WITHOUT_PARENT_FIRST
#define WITHOUT_PARENT_FIRST false
#endif

/* The last store begins with an empty replica of the parent (parent_majority.pml). */
#ifndef EMPTY_PARENT
#define EMPTY_PARENT false
#endif

/* ---- Release 0.5.0 ---- */

/* The run begins on 0.5.0. The stores are upgraded at any moment, and cluster version 12 follows. */
#ifndef UPGRADE
#define UPGRADE false
#endif

/* No wait is exempt: neither that of a source with mayNeedRecovery, nor that for a source beside a lost shard. */
#ifndef NO_RECOVERY
#define NO_RECOVERY false
#endif

/* The list of merged shards never forgets. Otherwise it has one entry. */
#ifndef UNBOUNDED_LIST
#define UNBOUNDED_LIST false
#endif

/* ---- Properties. A case that names none checks all of them. ---- */

#if CHECK_SAFE || CHECK_INTACT || CHECK_SERVED || CHECK_ROUTED || CHECK_TIDY
#define CHECK_ALL false
#else
#define CHECK_ALL true
#endif

/* At most one shard serves a key, no write is lost, replicas agree, and none overlap on a store. */
#ifndef CHECK_SAFE
#define CHECK_SAFE CHECK_ALL
#endif

/* No member of a shard is destroyed or quarantined. Release 0.5.0 does not have this property. */
#ifndef CHECK_INTACT
#define CHECK_INTACT (CHECK_ALL && !UPGRADE)
#endif

/* Eventually, every key is served. */
#ifndef CHECK_SERVED
#define CHECK_SERVED CHECK_ALL
#endif

/* Eventually, placement has exactly the live shards. */
#ifndef CHECK_ROUTED
#define CHECK_ROUTED CHECK_ALL
#endif

/* Eventually, the lagging store has exactly its replicas, and they are current. */
#ifndef CHECK_TIDY
#define CHECK_TIDY CHECK_ALL
#endif
