/* The state of the cluster, and the expressions that read it. Shard ids begin at 1, and 0 means none. */

#define KEYS 3
#define SHARDS_MAX 5
/* An operation appends at most two entries to a log: PrepareMerge and RollbackMerge. */
#define ENTRIES_MAX (2 * OPS + 1)

#define LEFT 1
#define RIGHT 2

/* A log entry, in the form of the descriptor and the rows that result from it. */
typedef Descriptor {
  unsigned startKey : 2;
  unsigned endKey : 2;
  unsigned version : 4;
  unsigned confVer : 3;
  unsigned replicaId : 2;   /* The member on the lagging store, or 0. */
  unsigned home : 1;        /* Which of two sets of stores has the other members. */
  unsigned into : 3;        /* The target of a prepared merge. */
  unsigned intoIndex : 4;   /* The target's entry with the epoch that the merge expects. */
  unsigned targetSide : 2;  /* LEFT or RIGHT, or 0 if the merge was prepared below cluster version 12. */
  unsigned splitOff : 3;    /* The new shard, if this entry is a split. */
  unsigned absorbs : 3;     /* The source, if this entry is a CommitMerge. */
  unsigned hasMarks : 1;    /* Whether a merge has stored marks, which needs cluster version 12. */
  unsigned mergedAt : 4;    /* The version of the latest merge. */
  unsigned merged : 6;      /* The list of merged shards, with one bit for each id. */
  unsigned startMark : 4;   /* The value of mergedAt when the bound was made. */
  unsigned endMark : 4;
  unsigned rows : 12
}

#define inRange(key, shard) (shard.startKey <= (key) && (key) < shard.endKey)
#define overlaps(one, other) (one.startKey < other.endKey && other.startKey < one.endKey)
#define isLeftNeighbour(left, right) (left.endKey == right.startKey)
#define hasMerged(shard, id) ((shard.merged >> (id)) & 1)

/* ---- Rows. A set of rows is a number with one hexadecimal digit per key, which counts its writes. ---- */

#define ONE_WRITE_PER_KEY (1 + 16 + 256)
#define digitsOf(shard) ((1 << 4 * shard.endKey) - (1 << 4 * shard.startKey))
#define rowsInside(all, shard) (all & digitsOf(shard))
#define rowsOutside(all, shard) (all & ~digitsOf(shard))
#define rowOf(all, key) ((all >> 4 * key) & 15)
/* Between two entries, a serving shard acknowledges one write to each of its keys. */
#define writesAfter(shard) (shard.into -> 0 : rowsInside(ONE_WRITE_PER_KEY, shard))

short acknowledgedRows;

/* ---- The committed logs ---- */

Descriptor entries[SHARDS_MAX * ENTRIES_MAX];
byte logLength[SHARDS_MAX + 1];
bool isAbsorbed[SHARDS_MAX + 1];
byte shardCount;

#define entryAt(id, index) entries[((id) - 1) * ENTRIES_MAX + (index)]
#define lastIndex(id) (logLength[id] - 1)
#define latest(id) entryAt(id, lastIndex(id))
#define expectedTarget(source) entryAt(source.into, source.intoIndex)
#define isLive(id) (logLength[id] > 0 && !isAbsorbed[id])
#define isServing(id) (isLive(id) && !latest(id).into)

/* ---- Placement ---- */

/* The length that a shard's log had at the descriptor that placement has on record, or 0. */
byte recordedLength[SHARDS_MAX + 1];
byte keyVersion[KEYS];
/* A leader need not repeat a report, even if placement rejects it. */
bool hasReported[SHARDS_MAX + 1];

#define hasRecord(id) (recordedLength[id] > 0)
#define recorded(id) entryAt(id, recordedLength[id] - 1)
#define isRecordCurrent(id) (recordedLength[id] == logLength[id])

/* ---- The lagging store ---- */

#define ABSENT 0
#define EMPTY 1
#define INITIALIZED 2
/* It has given up its rows, and keeps its descriptor, its log and its vote. */
#define DISPLACED 3

byte phase[SHARDS_MAX + 1];
/* While the replica is absent, this is the highest id that its tombstone rejects. */
byte localReplicaId[SHARDS_MAX + 1];
byte appliedIndex[SHARDS_MAX + 1];
short localRows;

#define applied(id) entryAt(id, appliedIndex[id])
#define isInitialized(id) (phase[id] == INITIALIZED)
#define isDisplaced(id) (phase[id] == DISPLACED)
#define hasDescriptor(id) (isInitialized(id) || isDisplaced(id))
#define isCaughtUp(id) (isInitialized(id) && appliedIndex[id] == lastIndex(id))
#define isMember(id) (isLive(id) && latest(id).replicaId && latest(id).replicaId == localReplicaId[id])
#define isRecordedMember(id) (hasRecord(id) && recorded(id).replicaId == localReplicaId[id])
#define areAllInitialized(id) (!latest(id).replicaId || (isMember(id) && isInitialized(id)))
/* A leader may not have noticed yet that a replica was displaced. */
#define haveAllAcknowledged(id) (!latest(id).replicaId || (isMember(id) && hasDescriptor(id)))

/* ---- Faults ---- */

bool isHomeStoreDown;
/* The shard that has lost its majority, or 0. */
byte lostId;
/* The replacement of a destroyed member is not modelled, so the run ends there. */
bool isMemberLost;

#define needsLaggingVote(id) (isHomeStoreDown && latest(id).replicaId)
#define hasLeader(id) \
  (isLive(id) && id != lostId && (!needsLaggingVote(id) || (isMember(id) && phase[id] != ABSENT)))

/* ---- The upgrade ---- */

bool isLaggingUpgraded = !UPGRADE;
bool isHomeUpgraded = !UPGRADE;
bool hasLifecycleVersion = !UPGRADE;
/* This source was prepared below cluster version 12, and the keys of its target have merged again. */
bool mayNeedRecovery[SHARDS_MAX + 1];

#define writesMarks (!WITHOUT_BOUND_MARKS && hasLifecycleVersion)
#define readsMarks(store) (!WITHOUT_BOUND_MARKS && (store == LAGGING -> isLaggingUpgraded : isHomeUpgraded))
#define keepsKeyVersions (!WITHOUT_KEY_VERSIONS && hasLifecycleVersion)
#define waitsForNeighbours (!WITHOUT_NEIGHBOUR_WAIT && isLaggingUpgraded)
#define createsByVote (!WITHOUT_CREATION_BY_VOTE && isLaggingUpgraded)
#define displaces (!WITHOUT_DISPLACEMENT && hasLifecycleVersion)
#define reusesIds (!WITHOUT_REUSABLE_IDS && isLaggingUpgraded)

/* ---- Notation ---- */

/* The store that takes a decision. */
#define HOME 0
#define LAGGING 1

/* `when(condition) ... fi` is an if statement without an else branch. */
#define when(condition) if :: else -> skip :: (condition) ->
#define higherOf(one, other) (one > other -> one : other)
#define forEachShard(id) for (id : 1 .. shardCount)
#define require(isChecked, condition, message) \
  when(isChecked && !(condition)) \
    printf("VIOLATION: "); \
    printf(message); \
    printf("\n"); \
    assert(false) \
  fi

/*
 * An inline has no result, and its variables would be a part of the state. Temporary values and results are
 * therefore hidden globals, which are valid only within one step. These are used in several files.
 */
hidden byte otherId, targetId, eachKey, eachIndex;
/* Set by every action that changes the state. See checkProgress(). */
hidden byte hasProgressed;
