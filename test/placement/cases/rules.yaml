of: checkers
cases:
  - name: a voter on a store without the required labels moves to one that has them
    stores: [disk=ssd, disk=ssd, disk=hdd, disk=ssd]
    rules: { voters: 3, on: { disk: ssd } }
    shards: ['1 2 3']
    finds: 'move-misplaced-replica: add learner on store 4; enter joint: promote store 4, remove store 3; leave joint'
  - name: it is reported if no store has the required labels
    stores: [disk=ssd, disk=ssd, disk=hdd, disk=hdd]
    rules: { voters: 3, on: { disk: ssd } }
    shards: ['1 2 3']
    finds: 'blocked: store 3 does not have disk=ssd; no store can accept the replica: store 1 already holds a replica, store 2 already holds a replica, store 4 lacks a label that the policy requires'
  - name: a missing voter is added only on a store with the required labels
    stores: [disk=ssd, disk=ssd, disk=hdd, disk=ssd]
    rules: { voters: 3, on: { disk: ssd } }
    shards: ['1 2']
    finds: 'add-replica: add learner on store 4; promote learner on store 4'
  - name: three voters in two zones move apart if the policy requires three zones
    stores: [zone=a, zone=a, zone=b, zone=c]
    rules: { voters: 3, over: 3 }
    shards: ['1 2 3']
    finds: 'move-misplaced-replica: add learner on store 4; transfer leader to store 2; enter joint: promote store 4, remove store 1; leave joint'
  - name: it is reported if the policy requires three zones and there are only two
    stores: [zone=a, zone=a, zone=b, zone=b]
    rules: { voters: 3, over: 3 }
    shards: ['1 2 3']
    finds: 'blocked: its voters are in 2 of 3 values of zone; the policy requires 3 values of zone, which the stores do not provide'
  - name: voters are kept apart by the label that the policy names
    stores: [rack=r1 zone=a, rack=r1 zone=b, rack=r2 zone=a, rack=r3 zone=a]
    rules: { voters: 3, spread: rack }
    shards: ['1 2 3']
    finds: 'move-misplaced-replica: add learner on store 4; transfer leader to store 2; enter joint: promote store 4, remove store 1; leave joint'
  - name: the leader goes to a voter in the zone that the policy names
    stores: [zone=a, zone=b, zone=c]
    rules: { voters: 3, leader: { zone: b } }
    shards: ['1 2 3']
    finds: 'place-leader: transfer leader to store 2'
  - name: a leader in its zone stays
    stores: [zone=a, zone=b, zone=c]
    rules: { voters: 3, leader: { zone: a } }
    shards: ['1 2 3']
    finds: 'healthy'
  - name: a leader whose zone has only a lagging voter waits for it
    stores: [zone=a, zone=b, zone=c]
    rules: { voters: 3, leader: { zone: b } }
    shards: ['1 2! 3']
    finds: 'blocked: the leader should be on a store with zone=b; no other voter is caught up and on a store that accepts leaders'
  - name: if the leader's zone has no voter, one moves there from the zone that has two
    stores: [zone=b, zone=b, zone=c, zone=a]
    rules: { voters: 3, leader: { zone: a } }
    shards: ['1 2 3']
    finds: 'move-misplaced-replica: add learner on store 4; transfer leader to store 2; enter joint: promote store 4, remove store 1; leave joint'
  - name: a voter that must move is replaced in the leader's zone
    stores: [zone=a down, zone=b, zone=c, zone=d, zone=a]
    rules: { voters: 3, leader: { zone: a } }
    shards: [{ replicas: '1 2 3', leader: 2 }]
    finds: 'replace-down-replica: add learner on store 5; enter joint: promote store 5, remove store 1; leave joint'
  - name: a learner that the policy requires is added on a store with its labels
    stores: [zone=a, zone=b, zone=a, zone=c]
    rules: { voters: 3, on: { zone: [a, b] }, learners: [{ count: 1, on: { zone: c } }] }
    shards: ['1 2 3']
    finds: 'add-learner: add learner on store 4'
  - name: a learner that the policy requires stays
    stores: [zone=a, zone=b, zone=a, zone=c]
    rules: { voters: 3, on: { zone: [a, b] }, learners: [{ count: 1, on: { zone: c } }] }
    shards: ['1 2 3 4l']
    finds: 'healthy'
  - name: a learner in the wrong zone is removed, and another is added afterwards
    stores: [zone=a, zone=b, zone=a, zone=b, zone=c]
    rules: { voters: 3, on: { zone: [a, b] }, learners: [{ count: 1, on: { zone: c } }] }
    shards: ['1 2 3 4l']
    finds: 'remove-learner: remove replica on store 4'
  - name: a required learner is reported if no store can accept it
    stores: [zone=a, zone=b, zone=a, zone=c disk-full]
    rules: { voters: 3, on: { zone: [a, b] }, learners: [{ count: 1, on: { zone: c } }] }
    shards: ['1 2 3']
    finds: 'blocked: a learner is missing on a store with zone=c; no store can accept the replica: store 1 already holds a replica, store 2 already holds a replica, store 3 already holds a replica, store 4 has a full disk'
  - name: a learner on a draining store is replaced
    stores: [zone=a, zone=b, zone=a, zone=c draining, zone=c]
    rules: { voters: 3, on: { zone: [a, b] }, learners: [{ count: 1, on: { zone: c } }] }
    shards: ['1 2 3 4l']
    finds: 'drain-replica: add learner on store 5; remove replica on store 4'
  - name: reducing five voters to three removes those that contribute least to the zone spread
    stores: [zone=a, zone=a, zone=b, zone=b, zone=c]
    rules: { voters: 3 }
    shards: ['1 2 3 4 5']
    finds: 'remove-extra-replica: remove replica on store 2'
  - name: increasing three voters to five adds a fourth first
    stores: [up, up, up, up, up]
    rules: { voters: 5 }
    shards: ['1 2 3']
    finds: 'add-replica: add learner on store 4; promote learner on store 4'
  - name: three voters do not need a third zone if the policy requires two
    stores: [zone=a, zone=a, zone=b, zone=c]
    rules: { voters: 3, over: 2 }
    shards: ['1 2 3']
    finds: healthy
  - name: five voters over three zones move so that no zone has a majority
    stores: [zone=a, zone=a, zone=a, zone=b, zone=b, zone=c, zone=c]
    rules: { voters: 5 }
    shards: ['1 2 3 4 6']
    finds: 'move-misplaced-replica: add learner on store 5; transfer leader to store 2; enter joint: promote store 5, remove store 1; leave joint'
  - name: five voters stay if no zone has a majority
    stores: [zone=a, zone=a, zone=a, zone=b, zone=b, zone=c, zone=c]
    rules: { voters: 5 }
    shards: ['1 2 4 5 6']
    finds: healthy
  - name: five voters over two zones stay, since one always has a majority
    stores: [zone=a, zone=a, zone=a, zone=b, zone=b, zone=b]
    rules: { voters: 5 }
    shards: ['1 2 3 4 5']
    finds: healthy
  - name: five voters stay where only one host of each other zone is free to take them
    stores: [zone=a, zone=a, zone=a, zone=b, zone=c]
    rules: { voters: 5 }
    shards: ['1 2 3 4 5']
    finds: healthy
  - name: a missing fifth voter goes to a zone in which it does not form a majority
    stores: [zone=a, zone=a, zone=a, zone=b, zone=b, zone=c]
    rules: { voters: 5 }
    shards: ['1 2 4 6']
    finds: 'add-replica: add learner on store 5; promote learner on store 5'
  - name: reducing six voters to five removes one from the zone that would have a majority
    stores: [zone=b, zone=b, zone=a, zone=a, zone=a, zone=c]
    rules: { voters: 5 }
    shards: [{ replicas: '1 2 3 4 5 6', leader: 3 }]
    finds: 'remove-extra-replica: remove replica on store 4'
  - name: a voter that must move is replaced in the leader's zone, even on a nearly full disk
    stores: [zone=a down, zone=b, zone=c, zone=d, zone=a used=900]
    rules: { voters: 3, leader: { zone: a } }
    shards: [{ replicas: '1 2 3', leader: 2 }]
    finds: 'replace-down-replica: add learner on store 5; enter joint: promote store 5, remove store 1; leave joint'
  - name: zones that the policy requires take precedence over disk space
    stores: [zone=a, zone=b, zone=c draining, zone=c used=900, zone=a]
    rules: { voters: 3, over: 3 }
    shards: [{ replicas: '1 2 3', leader: 1 }]
    finds: 'drain-replica: add learner on store 4; enter joint: promote store 4, remove store 3; leave joint'
  - name: a drain waits if it would break the required spread
    stores: [zone=a, zone=b, zone=c draining, zone=a]
    rules: { voters: 3, over: 3 }
    shards: ['1 2 3']
    finds: 'blocked: store 3 is being drained; no store can accept the replica: store 1 already holds a replica, store 2 already holds a replica, store 4 would concentrate replicas in one zone'
  - name: a shard is split although its rule cannot be met
    stores: [zone=b, zone=b, zone=c]
    rules: { voters: 3, leader: { zone: a } }
    shards: [{ replicas: '1 2 3', bytes: 300 MiB }]
    finds: 'split-shard: split near the middle'
  - name: under a mistyped label, a lost voter is replaced in its region
    stores: [region=eu, region=eu, region=eu down, region=us, region=eu]
    rules: { voters: 3, on: { region: EU } }
    shards: ['1 2 3']
    finds: 'replace-down-replica: add learner on store 5; enter joint: promote store 5, remove store 3; leave joint'
  - name: a voter leaves the only store that can hold the learner
    stores: [up, up, disk=hdd, up]
    rules: { voters: 3, learners: [{ count: 1, on: { disk: hdd } }] }
    shards: ['1 2 3']
    finds: 'add-learner: add learner on store 4; enter joint: promote store 4, remove store 3; leave joint; add learner on store 3'
  - name: a former learner replaces a misplaced voter instead of being copied again
    stores: [zone=a, zone=b, zone=c, zone=d]
    rules: { voters: 3, on: { zone: [a, b, d] } }
    shards: ['1 2 3 4l']
    finds: 'promote-learner: wait for learner on store 4; enter joint: promote store 4, remove store 3; leave joint'
  - name: a mistyped rule does not delete the learner
    stores: [zone=a, zone=b]
    rules: { voters: 1, learners: [{ count: 1, on: { zone: B } }] }
    shards: ['1 2l']
    finds: 'blocked: a learner is missing on a store with zone=B; no store can accept the replica: store 1 already holds a replica, store 2 already holds a replica'
  - name: an unreachable extra voter is removed before a healthy one, even from the leader's zone
    stores: [zone=b, zone=c, zone=d, zone=a silent]
    rules: { voters: 3, leader: { zone: a } }
    shards: ['1 2 3 4']
    finds: 'remove-extra-replica: remove replica on store 4'
