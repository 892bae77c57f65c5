of: checkers
cases:
  - name: a healthy shard needs no repair
    stores: [up, up, up, up]
    shards:
      - '1 2 3'
    finds: 'healthy'
  - name: a shard without a leader cannot be repaired
    stores: [up, up, up]
    shards:
      - { replicas: '1 2 3', leader: 0 }
    finds: 'blocked: its group has to elect a leader; the shard has no reachable leader'
  - name: a shard whose leader cannot be reached cannot be repaired
    stores: [silent, up, up]
    shards:
      - { replicas: '1 2 3', leader: 1 }
    finds: 'blocked: its group has to elect a leader; the shard has no reachable leader'
  - name: an abandoned joint configuration is left before any other repair
    stores: [up, up, down, up]
    shards:
      - '1 2 3o 4i'
    finds: 'leave-joint: leave joint'
  - name: a missing voter is added as a learner first
    stores: [up, up, up]
    shards:
      - '1 2'
    finds: 'add-replica: add learner on store 3; promote learner on store 3'
  - name: a missing voter is reported if no store can accept it
    stores: [up, up]
    shards:
      - '1 2'
    finds: 'blocked: 2 of 3 voters; no store can accept the replica: store 1 already holds a replica, store 2 already holds a replica'
  - name: a full disk takes no replica
    stores: [up, up, disk-full]
    shards:
      - '1 2'
    finds: 'blocked: 2 of 3 voters; no store can accept the replica: store 1 already holds a replica, store 2 already holds a replica, store 3 has a full disk'
  - name: the learner of an only voter says what it waits for
    stores: [up, up]
    shards:
      - '1 2l'
    finds: 'blocked: 1 of 3 voters, and the learner on store 2 waits for a third store; no store can accept the replica: store 1 already holds a replica, store 2 already holds a replica'
  - name: an orphaned learner becomes the missing voter
    stores: [up, up, up, up]
    shards:
      - '1 2 3l'
    finds: 'promote-learner: wait for learner on store 3; promote learner on store 3'
  - name: an orphaned learner replaces a voter on a store that is down
    stores: [up, down, up, up]
    shards:
      - '1 2 3 4l'
    finds: 'promote-learner: wait for learner on store 4; enter joint: promote store 4, remove store 2; leave joint'
  - name: an orphaned learner on the same host as a voter is not promoted
    stores: [host=a, host=b, host=b, host=c]
    shards:
      - '1 2 3l'
    finds: 'remove-learner: remove replica on store 3'
  - name: an orphaned learner is removed if no voter is missing
    stores: [up, up, up, up]
    shards:
      - '1 2 3 4l'
    finds: 'remove-learner: remove replica on store 4'
  - name: a requested learner stays
    stores: [up, up, up, up]
    shards:
      - { replicas: '1 2 3 4l', target: { voters: 3, learners: [4] } }
    finds: 'healthy'
  - name: a requested learner is removed from a draining store
    stores: [up, up, up, draining]
    shards:
      - { replicas: '1 2 3 4l', target: { voters: 3, learners: [4] } }
    finds: 'remove-learner: remove replica on store 4'
  - name: a requested learner is removed from a store that is down
    stores: [up, up, up, down]
    shards:
      - { replicas: '1 2 3 4l', target: { voters: 3, learners: [4] } }
    finds: 'remove-learner: remove replica on store 4'
  - name: a voter on a store that is down is replaced in one joint change
    stores: [up, down, up, up]
    shards:
      - '1 2 3'
    finds: 'replace-down-replica: add learner on store 4; enter joint: promote store 4, remove store 2; leave joint'
  - name: a voter on a briefly disconnected store is not replaced
    stores: [up, silent, up, up]
    shards:
      - '1 2 3'
    finds: 'healthy'
  - name: a voter on a store that is down is reported if no store can replace it
    stores: [up, down, up]
    shards:
      - '1 2 3'
    finds: 'blocked: store 2 is down; no store can accept the replica: store 1 already holds a replica, store 3 already holds a replica'
  - name: a corrupt voter is replaced immediately if another store can accept it
    stores: [up, up, up, up]
    shards:
      - '1 2x 3'
    finds: 'replace-damaged-replica: add learner on store 4; enter joint: promote store 4, remove store 2; leave joint'
  - name: a corrupt voter that no other store can accept is removed and recreated on its own store
    stores: [up, up, up]
    shards:
      - '1 2x 3'
    finds: 'renew-damaged-replica: remove replica on store 2; add learner on store 2; promote learner on store 2'
  - name: a corrupt voter stays while another voter has not caught up
    stores: [up, up, up]
    shards:
      - '1 2x 3!'
    finds: 'blocked: the replica on store 2 lost data; a majority of the other voters must catch up first'
  - name: a corrupt voter stays while another voter is unreachable
    stores: [up, up, silent]
    shards:
      - '1 2x 3'
    finds: 'blocked: the replica on store 2 lost data; a majority of the other voters must catch up first'
  - name: a corrupt voter on a full disk is not removed, because it could not be replaced
    stores: [up, disk-full, up]
    shards:
      - '1 2x 3'
    finds: 'blocked: the replica on store 2 lost data; no store can accept the replica: store 1 already holds a replica, store 3 already holds a replica'
  - name: if two of five voters are corrupt, one is recreated
    stores: [up, up, up, up, up]
    shards:
      - '1 2 3 4x 5x'
    replicaCount: 5
    finds: 'renew-damaged-replica: remove replica on store 4; add learner on store 4; promote learner on store 4'
  - name: a second corrupt voter waits until the first has been replaced
    stores: [up, up, up, up, up]
    shards:
      - '1 2 3 5x'
    replicaCount: 5
    finds: 'add-replica: add learner on store 4; promote learner on store 4'
  - name: a second corrupt voter waits even if the first cannot be replaced
    stores: [up, up, up, disk-full, up]
    shards:
      - '1 2 3 5x'
    replicaCount: 5
    finds: 'blocked: 4 of 5 voters; no store can accept the replica: store 1 already holds a replica, store 2 already holds a replica, store 3 already holds a replica, store 4 has a full disk, store 5 already holds a replica'
  - name: a corrupt voter is recreated even if another voter is down and cannot be replaced
    stores: [up, up, up, down, up]
    shards:
      - '1 2 3 4 5x'
    replicaCount: 5
    finds: 'renew-damaged-replica: remove replica on store 5; add learner on store 5; promote learner on store 5'
  - name: with too many voters, a corrupt one is removed first
    stores: [up, up, up, up]
    shards:
      - '1 2 3x 4'
    finds: 'remove-extra-replica: remove replica on store 3'
  - name: a corrupt orphaned learner is not promoted
    stores: [up, up, up]
    shards:
      - '1 2 3lx'
    finds: 'remove-learner: remove replica on store 3'
  - name: an orphaned learner replaces a corrupt voter
    stores: [up, up, up, up]
    shards:
      - '1 2x 3 4l'
    finds: 'promote-learner: wait for learner on store 4; enter joint: promote store 4, remove store 2; leave joint'
  - name: a corrupt requested learner is recreated
    stores: [up, up, up, up]
    shards:
      - { replicas: '1 2 3 4lx', target: { voters: 3, learners: [4] } }
    finds: 'replace-damaged-learner: remove replica on store 4; add learner on store 4'
  - name: a draining store transfers leadership before its voter is removed
    stores: [draining, up, up, up]
    shards:
      - { replicas: '1 2 3', leader: 1 }
    finds: 'drain-replica: transfer leader to store 2; add learner on store 4; enter joint: promote store 4, remove store 1; leave joint'
  - name: leadership is not transferred to a store whose disk is stalled
    stores: [draining, disk-stalled, up, up]
    shards:
      - { replicas: '1 2 3', leader: 1 }
    finds: 'drain-replica: transfer leader to store 3; add learner on store 4; enter joint: promote store 4, remove store 1; leave joint'
  - name: with too many voters, one on a store that is down is removed first
    stores: [up, up, down, up]
    shards:
      - '1 2 3 4'
    finds: 'remove-extra-replica: remove replica on store 3'
  - name: with too many voters, one that shares its host is removed before the others
    stores: [host=a, host=b, host=c, host=c]
    shards:
      - { replicas: '1 2 3 4', leader: 3 }
    finds: 'remove-extra-replica: remove replica on store 4'
  - name: with too many voters, the leader stays
    stores: [up, up, up, up]
    shards:
      - { replicas: '1 2 3 4', leader: 1 }
    finds: 'remove-extra-replica: remove replica on store 2'
  - name: a manually added voter stays
    stores: [up, up, up, up]
    shards:
      - { replicas: '1 2 3 4', target: { voters: 4 } }
    finds: 'healthy'
  - name: a manually removed voter is not added again
    stores: [up, up, up, up]
    shards:
      - { replicas: '1 2', target: { voters: 2 } }
    finds: 'healthy'
  - name: two voters on one host are moved apart
    stores: [host=a, host=a, host=b, host=c]
    shards:
      - { replicas: '1 2 3', leader: 3 }
    finds: 'move-misplaced-replica: add learner on store 4; enter joint: promote store 4, remove store 1; leave joint'
  - name: two voters on one host are reported if there is no other host
    stores: [host=a, host=a, host=b]
    shards:
      - { replicas: '1 2 3', leader: 3 }
    finds: 'blocked: two of its replicas share a host; no store can accept the replica: store 2 already holds a replica, store 3 already holds a replica'
  - name: a voter moves to a zone that has none
    stores: [zone=x, zone=x, zone=y, zone=z]
    shards:
      - { replicas: '1 2 3', leader: 3 }
    finds: 'move-misplaced-replica: add learner on store 4; enter joint: promote store 4, remove store 1; leave joint'
  - name: voters that already span all zones stay
    stores: [zone=x, zone=x, zone=y, zone=y]
    shards:
      - '1 2 3'
    finds: 'healthy'
  - name: a replacement goes to an unused zone regardless of load
    stores: [zone=x, down zone=y, zone=z, zone=x, zone=y]
    shards:
      - '1 2 3'
    finds: 'replace-down-replica: add learner on store 5; enter joint: promote store 5, remove store 2; leave joint'
  - name: a replacement avoids a nearly full disk, even in an unused zone
    stores: [zone=x, down zone=y, zone=z, zone=x, zone=y used=900]
    shards:
      - '1 2 3'
    finds: 'replace-down-replica: add learner on store 4; enter joint: promote store 4, remove store 2; leave joint'
  - name: a replacement goes to a disk that is nearly full if no other store is left
    stores: [zone=x, down zone=y, zone=z, zone=y used=900]
    shards:
      - '1 2 3'
    finds: 'replace-down-replica: add learner on store 4; enter joint: promote store 4, remove store 2; leave joint'
  - name: a disk of unknown size is not nearly full
    stores: [zone=x, down zone=y, zone=z, zone=x, zone=y capacity=0 used=900]
    shards:
      - '1 2 3'
    finds: 'replace-down-replica: add learner on store 5; enter joint: promote store 5, remove store 2; leave joint'
  - name: a voter does not move to a nearly full disk to gain a zone
    stores: [zone=x, zone=x, zone=z, zone=y used=900]
    shards:
      - '1 2 3'
    finds: 'healthy'
  - name: a requested learner on the only spare store replaces a lost voter
    stores: [up, down, up, up]
    shards:
      - { replicas: '1 2 3 4l', target: { voters: 3, learners: [4] } }
    finds: 'replace-down-replica: wait for learner on store 4; enter joint: promote store 4, remove store 2; leave joint'
