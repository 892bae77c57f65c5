/* Placement's table of shards (placement/state). */

hidden byte holderId, candidateId, isAccepted, isMergedAway;

/* Sets holderId to the record with the highest start key up to `key`, or to 0 if that record lacks the key. */
inline findHolder(key) {
  holderId = 0;
  forEachShard(candidateId) {
    when(hasRecord(candidateId) && recorded(candidateId).startKey <= key)
      when(!holderId || recorded(candidateId).startKey > recorded(holderId).startKey)
        holderId = candidateId
      fi
    fi
  };
  when(holderId && !inRange(key, recorded(holderId)))
    holderId = 0
  fi
}

/* Rule 2: a key keeps its version even while no record has it. Version 1 rejects nothing, and is not stored. */
inline raiseKeyVersions(id) {
  when(keepsKeyVersions && hasRecord(id) && recorded(id).version > 1)
    for (eachKey : recorded(id).startKey .. recorded(id).endKey - 1) {
      keyVersion[eachKey] = higherOf(keyVersion[eachKey], recorded(id).version)
    }
  fi
}

/* Deletes the records that a report makes obsolete. Clears isAccepted if another one has its start key. */
inline deleteObsoleteRecords(id, report) {
  forEachShard(otherId) {
    when(otherId != id && hasRecord(otherId))
      if
      :: (keepsKeyVersions -> supersedes(report, recorded(otherId)) : hasMerged(report, otherId)) ->
         recordedLength[otherId] = 0
      :: else ->
         isAccepted = isAccepted && recorded(otherId).startKey != report.startKey
      fi
    fi
  }
}

inline reportShard(id, index) {
  when(isLive(id) && index == lastIndex(id))
    hasReported[id] = true;
    hasProgressed = true
  fi;
  findHolder(entryAt(id, index).startKey);
  isAccepted = index >= recordedLength[id] && keyVersion[entryAt(id, index).startKey] <= entryAt(id, index).version;
  when(!hasRecord(id) && holderId && recorded(holderId).version > entryAt(id, index).version)
    isAccepted = false
  fi;
  when(isAccepted)
    deleteObsoleteRecords(id, entryAt(id, index))
  fi;
  when(isAccepted)
    recordedLength[id] = index + 1;
    raiseKeyVersions(id)
  fi;
  printf("shard %d reports version %d, accepted: %d\n", id, entryAt(id, index).version, isAccepted)
}

/* Sets holderId to the shard itself, or else to one that lists it as merged, or else to that of the key. */
inline lookUpRecord(wantedId, wantedKey) {
  findHolder(wantedKey);
  forEachShard(candidateId) {
    when(hasRecord(candidateId) && hasMerged(recorded(candidateId), wantedId))
      holderId = candidateId
    fi
  };
  when(hasRecord(wantedId))
    holderId = wantedId
  fi
}

/* The lagging store asks what became of the shard of one of its replicas. Sets isMergedAway and holderId. */
inline queryPlacement(id) {
  lookUpRecord(id, applied(id).startKey);
  isMergedAway = !hasRecord(id) && holderId && recorded(holderId).version > applied(id).version
}

/* Cluster version 12 applies rule 2 to the stored table once, and the leaders report again. */
inline activateLifecycleVersion() {
  printf("cluster version 12 is active\n");
  hasLifecycleVersion = true;
  forEachShard(otherId) {
    forEachShard(candidateId) {
      when(hasRecord(otherId) && hasRecord(candidateId) && supersedes(recorded(candidateId), recorded(otherId)))
        recordedLength[otherId] = 0
      fi
    };
    raiseKeyVersions(otherId);
    hasReported[otherId] = isLive(otherId) && isRecordCurrent(otherId)
  }
}
