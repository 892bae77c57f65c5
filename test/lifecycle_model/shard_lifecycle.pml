/* The decisions of src/model/shard_lifecycle.ts, under the same names. Their arguments are descriptors. */

/* The code derives absent marks when it reads them. The model stores the derived marks instead. */
inline getMarks(unmarked) {
  unmarked.startMark = unmarked.mergedAt;
  unmarked.endMark = unmarked.mergedAt
}

inline markSplit(left, right) {
  left.endMark = left.mergedAt;
  right.startMark = right.mergedAt
}

inline markMerge(result, left, right) {
  result.mergedAt = result.version;
  result.startMark = left.startMark;
  result.endMark = right.endMark
}

#define mergeVersion(source) (higherOf(source.version, expectedTarget(source).version) + 1)

#define isPastEpoch(shard, expected) \
  (shard.version > expected.version || (shard.version == expected.version && shard.confVer > expected.confVer))

/* Rule 1: the neighbour is past the expected epoch, and has the boundary that the merge would have removed. */
#define provesAbort(neighbourId, neighbour, source) \
  (isPastEpoch(neighbour, expectedTarget(source)) && ( \
    (isLeftNeighbour(neighbour, source) && \
     (source.targetSide == LEFT || neighbourId == source.into) && \
     neighbour.endMark < mergeVersion(source)) || \
    (isLeftNeighbour(source, neighbour) && \
     (source.targetSide == RIGHT || neighbourId == source.into) && \
     neighbour.startMark < mergeVersion(source))))

/* Rule 2: a descriptor makes the record of another shard obsolete, because it has taken its start key. */
#define supersedes(later, record) (later.version > record.version && inRange(record.startKey, later))

/* Rule 3: a snapshot may replace a local replica that it overlaps. */
#define snapshotReplaces(snapshot, isForInitialized, overlapped) \
  (isForInitialized && supersedes(snapshot, overlapped))

/* Rule 3: a local replica may still apply a merge, given the shard that placement has for its keys. */
#define mayAbsorb(neighbour, recordId) (!recordId || neighbour.version < recorded(recordId).version)

/* Rule 5: the highest replica id that the tombstone of an empty replica must reject. */
#define emptyTombstoneId(emptyId, mayHaveVoted) (mayHaveVoted -> emptyId : emptyId - 1)

/* Rule 6: the snapshot of a shard that has committed an entry may take the rows of an older local replica. */
#define snapshotDisplaces(snapshot, hasCommitted, overlapped, mayBeSource) \
  (hasCommitted && snapshot.version > overlapped.version && !mayBeSource)

/* Rule 6: a displaced replica still keeps out the snapshots of its keys that are older than its descriptor. */
#define displacedAdmits(displaced, snapshot, hasCommitted) (hasCommitted && snapshot.version > displaced.version)

/* Rule 6: a half that has committed nothing follows its parent to a store, unless that has changed since. */
#define parentAdmits(half, local, record) \
  (local.version >= half.version || (isPastEpoch(record, half) && !supersedes(record, half)))
