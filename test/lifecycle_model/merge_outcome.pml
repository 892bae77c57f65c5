/* How the leader of a source finds out that its merge was aborted (store/replicas/merge_driver.ts). */

hidden byte isAborted, witnessId;

/* Without the target's side or without marks, the list can give the proof (store/shard/merge_rules.ts). */
#define listProvesAbort(evidenceId, evidence, id) \
  ((!latest(id).targetSide || !evidence.hasMarks) && \
   (evidenceId == latest(id).into || hasMerged(evidence, latest(id).into)) && \
   isPastEpoch(evidence, expectedTarget(latest(id))) && \
   (UNBOUNDED_LIST || evidence.mergedAt < mergeVersion(latest(id))) && \
   !hasMerged(evidence, id))

#define isMergeAborted(id, evidenceId, evidence) \
  (provesAbort(evidenceId, evidence, latest(id)) || listProvesAbort(evidenceId, evidence, id))

inline examineRecord(id) {
  isAborted = isAborted || (holderId && isMergeAborted(id, holderId, recorded(holderId)))
}

/* The queries of the driver, on which progress relies. Sets isAborted. */
inline findAbortInPlacement(id) {
  isAborted = false;
  when(latest(id).targetSide != RIGHT)
    findHolder(latest(id).startKey - 1);
    examineRecord(id)
  fi;
  when(latest(id).targetSide != LEFT)
    findHolder(latest(id).endKey);
    examineRecord(id)
  fi;
  when(!latest(id).targetSide)
    lookUpRecord(latest(id).into, latest(id).endKey);
    examineRecord(id)
  fi
}

/* Safety must hold with any descriptor that ever existed, whether local or from placement. Sets isAborted. */
inline findAbortInHistory(id) {
  isAborted = false;
  forEachShard(otherId) {
    for (eachIndex : 0 .. lastIndex(otherId)) {
      isAborted = isAborted || isMergeAborted(id, otherId, entryAt(otherId, eachIndex))
    }
  }
}

#define isOnStore(id, store, source) \
  (store == LAGGING -> isInitialized(id) : isLive(id) && latest(id).home == source.home)
#define onStore(id, store) entryAt(id, (store == LAGGING -> appliedIndex[id] : lastIndex(id)))
#define mayHaveForgotten(witness, source) (!UNBOUNDED_LIST && witness.mergedAt > expectedTarget(source).version)

/* Release 0.5.0 reads the list of the local target, or of the shard that absorbed it. Sets isAborted. */
inline findAbortByList(id, source, store) {
  witnessId = 0;
  forEachShard(otherId) {
    when(isOnStore(otherId, store, source) && hasMerged(onStore(otherId, store), source.into))
      witnessId = otherId
    fi
  };
  when(store == LAGGING && phase[source.into] == EMPTY)
    witnessId = 0
  fi;
  when(isOnStore(source.into, store, source))
    witnessId = source.into
  fi;
  isAborted = (
    witnessId &&
    (witnessId != source.into || isPastEpoch(onStore(witnessId, store), expectedTarget(source))) &&
    !hasMerged(onStore(witnessId, store), id) &&
    !mayHaveForgotten(onStore(witnessId, store), source)
  )
}

/* The lagging store may lead a source that the other stores have already absorbed. */
inline rollBackIfAborted(id, store) {
  when(latest(id).into && (store == LAGGING -> isCaughtUp(id) : hasLeader(id)))
    if
    :: readsMarks(store) && store == HOME -> findAbortInPlacement(id)
    :: readsMarks(store) && store == LAGGING -> findAbortInHistory(id)
    :: else -> findAbortByList(id, latest(id), store)
    fi;
    when(isAborted)
      rollbackMerge(id)
    fi
  fi
}
