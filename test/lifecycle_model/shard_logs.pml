/* The commands that change a descriptor (store/shard/merge_rules.ts and split_shard.ts). */

byte operationCount;
hidden byte highestReplicaId;

/* Copies everything but the fields that describe a single entry. */
inline inherit(heir, origin) {
  heir.startKey = origin.startKey;
  heir.endKey = origin.endKey;
  heir.version = origin.version;
  heir.confVer = origin.confVer;
  heir.replicaId = origin.replicaId;
  heir.home = origin.home;
  heir.hasMarks = origin.hasMarks;
  heir.mergedAt = origin.mergedAt;
  heir.merged = origin.merged;
  heir.startMark = origin.startMark;
  heir.endMark = origin.endMark;
  heir.rows = origin.rows
}

/* Commits the writes since the latest entry, and a new entry that the caller then changes. */
inline appendEntry(id) {
  inherit(entryAt(id, logLength[id]), latest(id));
  entryAt(id, logLength[id]).rows = latest(id).rows + writesAfter(latest(id));
  acknowledgedRows = acknowledgedRows + writesAfter(latest(id));
  logLength[id]++;
  hasReported[id] = false;
  hasProgressed = true
}

#define newHalf latest(shardCount)

inline splitShard(id, splitKey) {
  operationCount++;
  shardCount++;
  printf("shard %d splits at key %d, and the new half is shard %d\n", id, splitKey, shardCount);
  appendEntry(id);
  latest(id).version++;
  latest(id).splitOff = shardCount;
  logLength[shardCount] = 1;
  inherit(newHalf, latest(id));
  latest(id).endKey = splitKey;
  latest(id).rows = rowsInside(latest(id).rows, latest(id));
  newHalf.startKey = splitKey;
  newHalf.rows = rowsInside(newHalf.rows, newHalf);
  markSplit(latest(id), newHalf)
}

inline moveAllReplicas(id) {
  operationCount++;
  printf("shard %d moves to other stores\n", id);
  appendEntry(id);
  latest(id).confVer++;
  latest(id).home = 1 - latest(id).home;
  latest(id).replicaId = 0
}

inline addOrRemoveLaggingReplica(id) {
  operationCount++;
  highestReplicaId = 0;
  for (eachIndex : 0 .. lastIndex(id)) {
    highestReplicaId = higherOf(highestReplicaId, entryAt(id, eachIndex).replicaId)
  };
  appendEntry(id);
  latest(id).confVer++;
  latest(id).replicaId = (latest(id).replicaId -> 0 : highestReplicaId + 1);
  printf("the member of shard %d on the lagging store is now replica %d\n", id, latest(id).replicaId)
}

#define haveSameStores(one, other) (one.home == other.home && (one.replicaId > 0) == (other.replicaId > 0))

inline prepareMerge(id, targetKey) {
  targetId = 0;
  forEachShard(otherId) {
    when(isServing(otherId) && inRange(targetKey, latest(otherId)))
      targetId = otherId
    fi
  };
  when(targetId && hasRecord(targetId) && haveSameStores(latest(id), latest(targetId)))
    operationCount++;
    printf("shard %d prepares its merge into shard %d\n", id, targetId);
    appendEntry(id);
    latest(id).version++;
    latest(id).into = targetId;
    latest(id).intoIndex = lastIndex(targetId);
    when(writesMarks)
      latest(id).targetSide = (isLeftNeighbour(latest(targetId), latest(id)) -> LEFT : RIGHT)
    fi
  fi
}

#define isMergeOpen(id) (latest(id).into && lastIndex(latest(id).into) == latest(id).intoIndex)
#define canDecideMerge(id) (isMergeOpen(id) && hasLeader(id) && hasLeader(latest(id).into))
/* Rule 3 also waits for the replicas of the target. Any store may lead, so all of them must have the rule. */
#define waitsForTarget (waitsForNeighbours && isHomeUpgraded)
#define canCommitMerge(id) \
  (canDecideMerge(id) && areAllInitialized(id) && (!waitsForTarget || haveAllAcknowledged(latest(id).into)))

#define waitsWithoutSide(id) (isLive(id) && latest(id).into && !latest(id).targetSide)
#define united latest(targetId)

inline commitMerge(id) {
  targetId = latest(id).into;
  printf("shard %d absorbs shard %d\n", targetId, id);
  appendEntry(targetId);
  isAbsorbed[id] = true;
  hasReported[id] = false;
  united.absorbs = id;
  united.version = mergeVersion(latest(id));
  united.rows = united.rows | latest(id).rows;
  if
  :: isLeftNeighbour(latest(id), united) ->
     united.startKey = latest(id).startKey;
     markMerge(united, latest(id), united)
  :: else ->
     united.endKey = latest(id).endKey;
     markMerge(united, united, latest(id))
  fi;
  united.merged = (UNBOUNDED_LIST -> united.merged | latest(id).merged : 0) | (1 << id);
  united.hasMarks = writesMarks;
  when(!united.hasMarks)
    getMarks(united)
  fi;
  forEachShard(otherId) {
    when(UPGRADE && waitsWithoutSide(otherId) && overlaps(united, expectedTarget(latest(otherId))))
      mayNeedRecovery[otherId] = true
    fi
  };
  mayNeedRecovery[id] = false
}

inline forbidMerge(id) {
  targetId = latest(id).into;
  printf("shard %d forbids the merge of shard %d\n", targetId, id);
  appendEntry(targetId);
  latest(targetId).version++
}

inline rollbackMerge(id) {
  printf("shard %d rolls back its merge\n", id);
  require(CHECK_SAFE, !isMergeOpen(id), "an open merge is rolled back");
  appendEntry(id);
  latest(id).version++;
  /* A wrong verdict revives an absorbed source, which checkSafety() then finds. */
  isAbsorbed[id] = false;
  mayNeedRecovery[id] = false
}
