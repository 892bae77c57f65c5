/*
 * The life cycle of shards and replicas. README.md has the assumptions. This file lists the steps, which Spin
 * takes in every possible order. Each d_step is atomic, and is possible while its first expression is true.
 */
#include "switches.pml"
#include "state.pml"
#include "shard_lifecycle.pml"
#include "shard_logs.pml"
#include "placement.pml"
#include "merge_outcome.pml"
#include "lagging_store.pml"
#include "properties.pml"

/* Nondeterministic choices. Each is reset after its use, so that it does not multiply the states. */
byte sentIndex, initialBounds;

#define mayChange(id) \
  (operationCount < OPS && !isHomeStoreDown && !lostId && isServing(id) && isRecordCurrent(id))
#define maySplit(id, key) \
  (mayChange(id) && shardCount < SHARDS_MAX && latest(id).startKey < key && key < latest(id).endKey)
#define hasNextEntry(id) (isInitialized(id) && applied(id).replicaId && appliedIndex[id] < lastIndex(id))
#define mayBeMisjudged(id) (PAUSE && !isHomeStoreDown && !isRecordedMember(id))

/* Delivers a report, a Raft message or a snapshot that a leader sent at any entry of its log. */
inline deliverAnyMessage(id) {
  do
  :: sentIndex < lastIndex(id) -> sentIndex++
  :: break
  od;
  /* A break cannot jump into a d_step. */
  skip;
  if
  :: d_step { sentIndex >= recordedLength[id] -> reportShard(id, sentIndex) }
  :: d_step {
       entryAt(id, sentIndex).replicaId > localReplicaId[id] -> receiveMessage(id, entryAt(id, sentIndex).replicaId)
     }
  :: d_step { isBehind(id, sentIndex) -> receiveSnapshot(id, sentIndex) }
  :: d_step { isBehind(id, sentIndex) -> displaceBlocker(id, sentIndex, false) }
  :: else
  fi;
  sentIndex = 0
}

#define self (_pid + 1)

active [SHARDS_MAX] proctype Shard() provided (!isMemberLost && self <= shardCount) {
  do
  /* Placement starts an operation. */
  :: d_step { maySplit(self, 1) -> splitShard(self, 1) }
  :: d_step { maySplit(self, 2) -> splitShard(self, 2) }
  :: d_step { mayChange(self) && latest(self).startKey > 0 -> prepareMerge(self, latest(self).startKey - 1) }
  :: d_step { mayChange(self) && latest(self).endKey < KEYS -> prepareMerge(self, latest(self).endKey) }
  :: d_step { mayChange(self) -> moveAllReplicas(self) }
  :: d_step { mayChange(self) -> addOrRemoveLaggingReplica(self) }

  /* The leader of a source finishes its merge. */
  :: d_step { canCommitMerge(self) -> commitMerge(self) }
  :: d_step { canDecideMerge(self) -> forbidMerge(self) }
  :: d_step { latest(self).into -> rollBackIfAborted(self, HOME) }
  :: d_step { latest(self).into -> rollBackIfAborted(self, LAGGING) }

  /* The lagging store catches up or cleans up. */
  :: d_step { hasNextEntry(self) -> applyNextEntry(self) }
  :: d_step { hasDescriptor(self) && !isRecordedMember(self) -> destroyIfStale(self) }
  :: d_step { phase[self] == EMPTY && (!isMember(self) || mayBeMisjudged(self)) -> discardEmptyReplica(self) }

  :: d_step {
       LOSS && !lostId && isLive(self) && isRecordCurrent(self) ->
       printf("shard %d loses its majority\n", self);
       lostId = self
     }

  :: atomic { !isHomeStoreDown || hasLeader(self) -> deliverAnyMessage(self) }
  od
}

inline createInitialShard(key) {
  shardCount++;
  logLength[shardCount] = 1;
  latest(shardCount).startKey = key;
  latest(shardCount).version = 1;
  latest(shardCount).replicaId = 1;
  recordedLength[shardCount] = 1;
  hasReported[shardCount] = true;
  phase[shardCount] = INITIALIZED;
  localReplicaId[shardCount] = 1
}

/* Divides the keys in any way. initialBounds has one bit for each pair of adjacent keys. */
inline createKeyspace() {
  select(initialBounds : 0 .. 3);
  skip;
  d_step {
    for (eachKey : 0 .. KEYS - 1) {
      when(eachKey == 0 || ((initialBounds >> (eachKey - 1)) & 1))
        createInitialShard(eachKey)
      fi;
      latest(shardCount).endKey = eachKey + 1;
      printf("key %d is in shard %d\n", eachKey, shardCount)
    };
    initialBounds = 0
  }
}

active proctype Cluster() provided (!isMemberLost) {
  atomic { createKeyspace() };
  do
  :: d_step {
       checkSafety();
       checkProgress();
       skip
     }
  :: d_step {
       OUTAGE && !isHomeStoreDown ->
       printf("a home store fails\n");
       isHomeStoreDown = true
     }
  :: d_step {
       !isLaggingUpgraded ->
       printf("the lagging store is upgraded\n");
       isLaggingUpgraded = true
     }
  :: d_step {
       !isHomeUpgraded ->
       printf("the home stores are upgraded\n");
       isHomeUpgraded = true
     }
  od
}
