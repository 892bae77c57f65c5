/* How the lagging store creates, advances and destroys its replicas (store/replicas). */

hidden byte sourceId, halfId, adjoiningId, mayInstall, mayDestroy;
hidden int adjoiningKey;

inline destroyReplica(id) {
  printf("the lagging store destroys its replica of shard %d\n", id);
  require(CHECK_INTACT, !isMember(id), "an intact member is destroyed or quarantined");
  isMemberLost = isMemberLost || isMember(id);
  when(isInitialized(id))
    localRows = rowsOutside(localRows, applied(id))
  fi;
  phase[id] = ABSENT;
  appliedIndex[id] = 0;
  hasProgressed = true
}

/* ---- Empty replicas ---- */

inline receiveMessage(id, recipientId) {
  when(recipientId > localReplicaId[id])
    when(phase[id] != ABSENT)
      destroyReplica(id)
    fi;
    printf("the lagging store creates an empty replica of shard %d\n", id);
    phase[id] = EMPTY;
    localReplicaId[id] = recipientId;
    hasProgressed = true
  fi
}

/* Carries out a verdict of placement/leader/replica_judge.ts. Only an outage makes an empty replica vote. */
inline discardEmptyReplica(id) {
  when(reusesIds)
    localReplicaId[id] = emptyTombstoneId(localReplicaId[id], isHomeStoreDown)
  fi;
  destroyReplica(id)
}

/* ---- Log entries ---- */

#define mayInitialize(id, newReplicaId) \
  ((phase[id] == ABSENT && localReplicaId[id] < newReplicaId) || \
   (phase[id] == EMPTY && localReplicaId[id] == newReplicaId))

inline createNewHalf(parent) {
  halfId = parent.splitOff;
  if
  :: mayInitialize(halfId, parent.replicaId) ->
     phase[halfId] = INITIALIZED;
     localReplicaId[halfId] = parent.replicaId
  :: else ->
     localRows = rowsOutside(localRows, entryAt(halfId, 0))
  fi
}

#define hasSource(id) (isInitialized(id) && localReplicaId[id] == latest(id).replicaId)

/* CommitMerge waits until the local source has caught up, and quarantines the target if there is none. */
inline applyNextEntry(id) {
  sourceId = entryAt(id, appliedIndex[id] + 1).absorbs;
  if
  :: sourceId && !hasSource(sourceId) ->
     printf("the lagging store lacks the source, shard %d\n", sourceId);
     destroyReplica(id)
  :: sourceId && hasSource(sourceId) && !isCaughtUp(sourceId) ->
     skip
  :: else ->
     localRows = localRows + writesAfter(applied(id));
     appliedIndex[id]++;
     hasProgressed = true;
     printf("the lagging store applies entry %d of shard %d\n", appliedIndex[id], id);
     when(sourceId)
       phase[sourceId] = ABSENT;
       appliedIndex[sourceId] = 0
     fi;
     when(applied(id).splitOff)
       createNewHalf(applied(id))
     fi
  fi
}

/* ---- Snapshots ---- */

/* Release 0.5.0 keeps a prepared source while its local target has not passed the expected epoch. */
#define awaitsTarget(id) \
  (isInitialized(id) && applied(id).into && isInitialized(applied(id).into) && \
   !isPastEpoch(applied(applied(id).into), expectedTarget(applied(id))))

/* Sets mayInstall. */
inline checkOverlaps(id, snapshot) {
  mayInstall = waitsForNeighbours || !awaitsTarget(id);
  forEachShard(otherId) {
    when(otherId != id && isDisplaced(otherId) && overlaps(applied(otherId), snapshot))
      mayInstall = mayInstall && displacedAdmits(applied(otherId), snapshot, true)
    fi;
    when(mayInstall && otherId != id && isInitialized(otherId) && overlaps(applied(otherId), snapshot))
      if
      :: waitsForNeighbours ->
         mayInstall = snapshotReplaces(snapshot, hasDescriptor(id), applied(otherId))
      :: else ->
         queryPlacement(otherId);
         mayInstall = applied(otherId).version < snapshot.version && (isMergedAway || hasMerged(snapshot, otherId))
      fi
    fi
  }
}

inline destroyReplaced(id, snapshot) {
  forEachShard(otherId) {
    when(otherId != id && isInitialized(otherId))
      when(overlaps(applied(otherId), snapshot) || (!waitsForNeighbours && hasMerged(snapshot, otherId)))
        destroyReplica(otherId)
      fi
    fi
  }
}

#define isBehind(id, index) (phase[id] == EMPTY || (hasDescriptor(id) && appliedIndex[id] < index))

inline receiveSnapshot(id, index) {
  when(isBehind(id, index) && entryAt(id, index).replicaId == localReplicaId[id])
    checkOverlaps(id, entryAt(id, index));
    when(mayInstall)
      printf("the lagging store installs a snapshot of shard %d at entry %d\n", id, index);
      destroyReplaced(id, entryAt(id, index));
      when(isInitialized(id))
        localRows = rowsOutside(localRows, applied(id))
      fi;
      phase[id] = INITIALIZED;
      appliedIndex[id] = index;
      localRows = rowsOutside(localRows, applied(id)) | applied(id).rows;
      hasProgressed = true
    fi
  fi
}

/* ---- Displacement ---- */

hidden byte mayHavePrepared, scannedIndex;

#define blocks(other, id, snapshot) \
  (other != id && isInitialized(other) && overlaps(applied(other), snapshot) && \
   !snapshotReplaces(snapshot, hasDescriptor(id), applied(other)))

/* A merge is committed only after every replica of its source has PrepareMerge in its log. */
#define hasPrepared(id) (applied(id).into || (isAbsorbed[id] && hasSource(id)))

/* Sets mayHavePrepared, because the replica's log can contain any of the entries that it has not applied. */
inline scanForPrepare(id) {
  mayHavePrepared = false;
  for (scannedIndex : appliedIndex[id] .. lastIndex(id)) {
    mayHavePrepared = mayHavePrepared || entryAt(id, scannedIndex).into
  }
}

/*
 * Displaces the first replica that is in the way of a snapshot. The home stores are a majority, so every shard
 * counts as having committed an entry. Progress relies only on replicas whose logs cannot have PrepareMerge.
 */
inline displaceBlocker(id, index, isCertain) {
  when(displaces && isBehind(id, index) && entryAt(id, index).replicaId == localReplicaId[id])
    forEachShard(otherId) {
      when(blocks(otherId, id, entryAt(id, index)))
        scanForPrepare(otherId);
        mayHavePrepared = !WITHOUT_SPARED_SOURCES && (isCertain -> mayHavePrepared : hasPrepared(otherId));
        when(snapshotDisplaces(entryAt(id, index), true, applied(otherId), mayHavePrepared))
          printf("shard %d displaces the lagging store's replica of shard %d\n", id, otherId);
          localRows = rowsOutside(localRows, applied(otherId));
          phase[otherId] = DISPLACED;
          hasProgressed = true;
          break
        fi
      fi
    };
    skip
  fi
}

/* ---- Stale replicas ---- */

#define LEFTWARDS (-1)
#define RIGHTWARDS 1

/* Rule 3: clears mayDestroy if the nearest adjoining replica that is not merged away may be behind. */
inline checkNeighbours(firstKey, direction) {
  adjoiningKey = firstKey;
  do
  :: adjoiningId = 0;
     forEachShard(otherId) {
       when(isInitialized(otherId) && inRange(adjoiningKey, applied(otherId)))
         adjoiningId = otherId
       fi
     };
     when(!adjoiningId)
       break
     fi;
     findHolder(applied(adjoiningId).startKey);
     when(!mayAbsorb(applied(adjoiningId), holderId))
       break
     fi;
     queryPlacement(adjoiningId);
     when(!isMergedAway)
       mayDestroy = false;
       break
     fi;
     adjoiningKey = adjoiningKey + direction
  od;
  /* A break needs a statement to jump to within the same d_step. */
  skip
}

#define isBehindRecord(id) (phase[id] == EMPTY || (isInitialized(id) && applied(id).version < recorded(id).version))

inline destroyIfStale(id) {
  queryPlacement(id);
  if
  :: isMergedAway && isDisplaced(id) ->
     mayDestroy = true
  :: isMergedAway && !isDisplaced(id) && waitsForNeighbours ->
     mayDestroy = true;
     forEachShard(otherId) {
       mayDestroy = mayDestroy && (WITHOUT_DISPLACED_WAIT || !isDisplaced(otherId))
     };
     checkNeighbours(applied(id).startKey - 1, LEFTWARDS);
     checkNeighbours(applied(id).endKey, RIGHTWARDS)
  :: isMergedAway && !waitsForNeighbours ->
     mayDestroy = !awaitsTarget(id) && !isBehindRecord(holderId)
  :: else ->
     mayDestroy = recordedLength[id] > appliedIndex[id] && !isRecordedMember(id)
  fi;
  when(mayDestroy)
    destroyReplica(id)
  fi
}
