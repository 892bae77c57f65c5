of: checkers
cases:
  - name: a shard as it should be is sound
    stores: [up, up, up, up]
    shards:
      - '1 2 3'
    finds: 'sound'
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
  - name: a joint configuration left behind is left, before anything else
    stores: [up, up, down, up]
    shards:
      - '1 2 3o 4i'
    finds: 'leave-joint: leave joint'
  - name: a missing voter is added by way of a learner
    stores: [up, up, up]
    shards:
      - '1 2'
    finds: 'add-replica: add learner on store 3; promote learner on store 3'
  - name: a missing voter without a store to take it is said
    stores: [up, up]
    shards:
      - '1 2'
    finds: 'blocked: 2 of 3 voters; no store can accept the replica: store 1 already holds a replica, store 2 already holds a replica'
  - name: a full disk takes no replica
    stores: [up, up, disk-full]
    shards:
      - '1 2'
    finds: 'blocked: 2 of 3 voters; no store can accept the replica: store 1 already holds a replica, store 2 already holds a replica, store 3 has a full disk'
  - name: a learner left behind becomes the voter that is missing
    stores: [up, up, up, up]
    shards:
      - '1 2 3l'
    finds: 'promote-learner: add learner on store 3; promote learner on store 3'
  - name: a learner left behind replaces a voter on a store that is down
    stores: [up, down, up, up]
    shards:
      - '1 2 3 4l'
    finds: 'promote-learner: add learner on store 4; enter joint: promote store 4, remove store 2; leave joint'
  - name: a learner left behind on the host of a voter is of no use
    stores: [host=a, host=b, host=b, host=c]
    shards:
      - '1 2 3l'
    finds: 'remove-learner: remove replica on store 3'
  - name: a learner left behind is removed where no voter is missing
    stores: [up, up, up, up]
    shards:
      - '1 2 3 4l'
    finds: 'remove-learner: remove replica on store 4'
  - name: a learner that someone asked for stays
    stores: [up, up, up, up]
    shards:
      - { replicas: '1 2 3 4l', target: { voters: 3, learners: [4] } }
    finds: 'sound'
  - name: a learner that someone asked for leaves a draining store
    stores: [up, up, up, draining]
    shards:
      - { replicas: '1 2 3 4l', target: { voters: 3, learners: [4] } }
    finds: 'remove-learner: remove replica on store 4'
  - name: a learner that someone asked for leaves a store that is down
    stores: [up, up, up, down]
    shards:
      - { replicas: '1 2 3 4l', target: { voters: 3, learners: [4] } }
    finds: 'remove-learner: remove replica on store 4'
  - name: a voter on a store that is down is replaced in one joint change
    stores: [up, down, up, up]
    shards:
      - '1 2 3'
    finds: 'replace-down-replica: add learner on store 4; enter joint: promote store 4, remove store 2; leave joint'
  - name: a voter on a store that was silent for a moment is waited for
    stores: [up, silent, up, up]
    shards:
      - '1 2 3'
    finds: 'sound'
  - name: a voter on a store that is down, without one to replace it, is said
    stores: [up, down, up]
    shards:
      - '1 2 3'
    finds: 'blocked: store 2 is down; no store can accept the replica: store 1 already holds a replica, store 3 already holds a replica'
  - name: a damaged voter is replaced at once where another store can take it
    stores: [up, up, up, up]
    shards:
      - '1 2x 3'
    finds: 'replace-damaged-replica: add learner on store 4; enter joint: promote store 4, remove store 2; leave joint'
  - name: a damaged voter that no other store can take is removed and made anew on its own store
    stores: [up, up, up]
    shards:
      - '1 2x 3'
    finds: 'renew-damaged-replica: remove replica on store 2; add learner on store 2; promote learner on store 2'
  - name: a damaged voter stays while another one has not caught up
    stores: [up, up, up]
    shards:
      - '1 2x 3!'
    finds: 'blocked: the replica on store 2 lost data; a majority of the other voters must catch up first'
  - name: a damaged voter stays while another one cannot be reached
    stores: [up, up, silent]
    shards:
      - '1 2x 3'
    finds: 'blocked: the replica on store 2 lost data; a majority of the other voters must catch up first'
  - name: a damaged voter on a full disk is not removed, since nothing could take its place
    stores: [up, disk-full, up]
    shards:
      - '1 2x 3'
    finds: 'blocked: the replica on store 2 lost data; no store can accept the replica: store 1 already holds a replica, store 3 already holds a replica'
  - name: of two damaged voters of five one is made anew
    stores: [up, up, up, up, up]
    shards:
      - '1 2 3 4x 5x'
    replicaCount: 5
    finds: 'renew-damaged-replica: remove replica on store 4; add learner on store 4; promote learner on store 4'
  - name: a second damaged voter waits until the first has its successor
    stores: [up, up, up, up, up]
    shards:
      - '1 2 3 5x'
    replicaCount: 5
    finds: 'add-replica: add learner on store 4; promote learner on store 4'
  - name: a second damaged voter waits also when nothing can take the place of the first
    stores: [up, up, up, disk-full, up]
    shards:
      - '1 2 3 5x'
    replicaCount: 5
    finds: 'blocked: 4 of 5 voters; no store can accept the replica: store 1 already holds a replica, store 2 already holds a replica, store 3 already holds a replica, store 4 has a full disk, store 5 already holds a replica'
  - name: a damaged voter is made anew although another one is down that nobody can replace
    stores: [up, up, up, down, up]
    shards:
      - '1 2 3 4 5x'
    replicaCount: 5
    finds: 'renew-damaged-replica: remove replica on store 5; add learner on store 5; promote learner on store 5'
  - name: of too many voters, a damaged one goes first
    stores: [up, up, up, up]
    shards:
      - '1 2 3x 4'
    finds: 'remove-extra-replica: remove replica on store 3'
  - name: a damaged learner that was left behind is not made a voter
    stores: [up, up, up]
    shards:
      - '1 2 3lx'
    finds: 'remove-learner: remove replica on store 3'
  - name: a learner left behind replaces a damaged voter
    stores: [up, up, up, up]
    shards:
      - '1 2x 3 4l'
    finds: 'promote-learner: add learner on store 4; enter joint: promote store 4, remove store 2; leave joint'
  - name: a damaged learner that someone asked for is made anew
    stores: [up, up, up, up]
    shards:
      - { replicas: '1 2 3 4lx', target: { voters: 3, learners: [4] } }
    finds: 'replace-damaged-learner: remove replica on store 4; add learner on store 4'
  - name: a draining store hands its leader over before its voter goes
    stores: [draining, up, up, up]
    shards:
      - { replicas: '1 2 3', leader: 1 }
    finds: 'drain-replica: add learner on store 4; transfer leader to store 2; enter joint: promote store 4, remove store 1; leave joint'
  - name: a leader is not handed to a store whose disk does not sync
    stores: [draining, disk-stalled, up, up]
    shards:
      - { replicas: '1 2 3', leader: 1 }
    finds: 'drain-replica: add learner on store 4; transfer leader to store 3; enter joint: promote store 4, remove store 1; leave joint'
  - name: of too many voters, one on a store that is down goes first
    stores: [up, up, down, up]
    shards:
      - '1 2 3 4'
    finds: 'remove-extra-replica: remove replica on store 3'
  - name: of too many voters, one that shares its host goes before others
    stores: [host=a, host=b, host=c, host=c]
    shards:
      - { replicas: '1 2 3 4', leader: 3 }
    finds: 'remove-extra-replica: remove replica on store 4'
  - name: of too many voters, the leader stays
    stores: [up, up, up, up]
    shards:
      - { replicas: '1 2 3 4', leader: 1 }
    finds: 'remove-extra-replica: remove replica on store 2'
  - name: a voter that someone added by hand stays
    stores: [up, up, up, up]
    shards:
      - { replicas: '1 2 3 4', target: { voters: 4 } }
    finds: 'sound'
  - name: a voter that someone removed by hand is not brought back
    stores: [up, up, up, up]
    shards:
      - { replicas: '1 2', target: { voters: 2 } }
    finds: 'sound'
  - name: two voters on one host are moved apart
    stores: [host=a, host=a, host=b, host=c]
    shards:
      - { replicas: '1 2 3', leader: 3 }
    finds: 'move-misplaced-replica: add learner on store 4; enter joint: promote store 4, remove store 1; leave joint'
  - name: two voters on one host without another host are said
    stores: [host=a, host=a, host=b]
    shards:
      - { replicas: '1 2 3', leader: 3 }
    finds: 'blocked: two of its replicas share a host; no store can accept the replica: store 2 already holds a replica, store 3 already holds a replica, store 1 already holds a replica'
  - name: a voter moves to a zone that has none
    stores: [zone=x, zone=x, zone=y, zone=z]
    shards:
      - { replicas: '1 2 3', leader: 3 }
    finds: 'move-misplaced-replica: add learner on store 4; enter joint: promote store 4, remove store 1; leave joint'
  - name: voters that have as many zones as there are stay
    stores: [zone=x, zone=x, zone=y, zone=y]
    shards:
      - '1 2 3'
    finds: 'sound'
  - name: a replacement goes to a zone of its own, whatever its load
    stores: [zone=x, down zone=y, zone=z, zone=x, zone=y]
    shards:
      - '1 2 3'
    finds: 'replace-down-replica: add learner on store 5; enter joint: promote store 5, remove store 2; leave joint'
  - name: a replacement leaves out a disk that is nearly full, also for a zone of its own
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
  - name: a voter does not move to a zone of its own on a disk that is nearly full
    stores: [zone=x, zone=x, zone=z, zone=y used=900]
    shards:
      - '1 2 3'
    finds: 'sound'
