/* The properties, which are checked in every state. switches.pml describes them. */

hidden byte checkedId, servingCount, replicaCount;

inline checkSafety() {
  for (eachKey : 0 .. KEYS - 1) {
    servingCount = 0;
    replicaCount = 0;
    forEachShard(checkedId) {
      servingCount = servingCount + (isServing(checkedId) && inRange(eachKey, latest(checkedId)));
      replicaCount = replicaCount + (isInitialized(checkedId) && inRange(eachKey, applied(checkedId)))
    };
    require(CHECK_SAFE, servingCount <= 1, "two shards serve a key");
    require(CHECK_SAFE, replicaCount <= 1, "replicas overlap on a store");
    require(CHECK_SAFE, replicaCount > 0 || rowOf(localRows, eachKey) == 0, "rows belong to no replica")
  };
  forEachShard(checkedId) {
    when(isLive(checkedId))
      require(CHECK_SAFE, latest(checkedId).rows == rowsInside(acknowledgedRows, latest(checkedId)), "a write is lost")
    fi;
    when(isInitialized(checkedId))
      require(CHECK_SAFE, applied(checkedId).rows == rowsInside(localRows, applied(checkedId)), "replicas differ")
    fi
  }
}

inline advanceUpgrade() {
  when(isLaggingUpgraded && isHomeUpgraded)
    activateLifecycleVersion()
  fi;
  isLaggingUpgraded = true;
  isHomeUpgraded = true;
  hasProgressed = true
}

/*
 * Release 0.5.0 relies on an absorbed source to apply the entries before PrepareMerge, which its log must have,
 * and PrepareMerge itself if the target was absorbed too.
 */
#define mustApplyOwnLog(id) \
  (isAbsorbed[id] && hasSource(id) && appliedIndex[id] < lastIndex(id) - (isAbsorbed[latest(id).into] -> 0 : 1))

#define otherwiseWhen(condition) when(!hasProgressed && (condition))

/* Takes the first step that is certain to happen. Logs may be compacted, so catching up takes a snapshot. */
inline takeCertainStep(id) {
  otherwiseWhen(hasLeader(id) && !hasReported[id])
    reportShard(id, lastIndex(id))
  fi;
  /* Rule 4: a shard without a leader sends only vote requests. */
  otherwiseWhen(hasLeader(id) || (isLive(id) && createsByVote))
    receiveMessage(id, latest(id).replicaId)
  fi;
  otherwiseWhen(hasLeader(id))
    receiveSnapshot(id, lastIndex(id))
  fi;
  otherwiseWhen(hasLeader(id))
    displaceBlocker(id, lastIndex(id), true)
  fi;
  otherwiseWhen(phase[id] == EMPTY && !isMember(id))
    discardEmptyReplica(id)
  fi;
  otherwiseWhen(!waitsForNeighbours && mustApplyOwnLog(id))
    applyNextEntry(id)
  fi;
  otherwiseWhen(canDecideMerge(id))
    forbidMerge(id)
  fi;
  otherwiseWhen(hasLeader(id))
    rollBackIfAborted(id, HOME)
  fi;
  /* Old descriptors may be gone, so progress by rule 1 must not rely on what the lagging store could use. */
  otherwiseWhen(isMember(id) && !readsMarks(LAGGING))
    rollBackIfAborted(id, LAGGING)
  fi;
  otherwiseWhen(hasDescriptor(id))
    destroyIfStale(id)
  fi
}

inline checkSettled(id) {
  when(isLive(id))
    require(CHECK_SERVED, hasLeader(id), "a shard with a majority elects no leader");
    require(CHECK_SERVED, isServing(id) || (mayNeedRecovery[id] && !NO_RECOVERY), "a source waits for ever")
  fi;
  require(CHECK_ROUTED, (isLive(id) -> isRecordCurrent(id) : !hasRecord(id)), "placement stays wrong");
  if
  :: isLive(id) && latest(id).replicaId ->
     require(CHECK_TIDY, isMember(id) && isCaughtUp(id), "a replica stays behind")
  :: else ->
     require(CHECK_TIDY, phase[id] == ABSENT, "a replica stays orphaned")
  fi
}

hidden byte isExempt;

/* Beside a lost shard, every other shard can use its replica, unless that waits for the source of a merge. */
inline checkIndependent(id) {
  when(hasLeader(id) && latest(id).replicaId && !isCaughtUp(id))
    isExempt = false;
    forEachShard(otherId) {
      when(otherId != id && isInitialized(otherId) && overlaps(applied(otherId), latest(id)))
        scanForPrepare(otherId);
        isExempt = isExempt || (mayHavePrepared && !NO_RECOVERY)
      fi
    };
    require(CHECK_SERVED, isExempt, "a replica waits for a shard without a majority")
  fi
}

/* Each certain step moves forward, so progress holds if every state without such a step is a good state. */
inline checkProgress() {
  hasProgressed = false;
  when(!hasLifecycleVersion)
    advanceUpgrade()
  fi;
  forEachShard(checkedId) {
    takeCertainStep(checkedId)
  };
  when(!hasProgressed)
    forEachShard(checkedId) {
      if
      :: lostId -> checkIndependent(checkedId)
      :: else -> checkSettled(checkedId)
      fi
    }
  fi
}
