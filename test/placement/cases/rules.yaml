of: checkers
cases:
  - name: a voter on a store without the labels asked for moves to one that has them
    stores: [disk=ssd, disk=ssd, disk=hdd, disk=ssd]
    rules: { voters: 3, on: { disk: ssd } }
    shards: ['1 2 3']
    finds: 'move-misplaced-replica: add learner on store 4; enter joint: promote store 4, remove store 3; leave joint'
  - name: where no store has the labels asked for, that is said
    stores: [disk=ssd, disk=ssd, disk=hdd, disk=hdd]
    rules: { voters: 3, on: { disk: ssd } }
    shards: ['1 2 3']
    finds: 'blocked: 1 of its voters are not on stores with disk=ssd; no store can accept the replica: store 2 already holds a replica, store 3 already holds a replica, store 4 lacks a label that the policy requires, store 1 already holds a replica'
  - name: a missing voter goes only to a store with the labels asked for
    stores: [disk=ssd, disk=ssd, disk=hdd, disk=ssd]
    rules: { voters: 3, on: { disk: ssd } }
    shards: ['1 2']
    finds: 'add-replica: add learner on store 4; promote learner on store 4'
  - name: three voters over three zones that are in two move apart
    stores: [zone=a, zone=a, zone=b, zone=c]
    rules: { voters: 3, over: 3 }
    shards: ['1 2 3']
    finds: 'move-misplaced-replica: add learner on store 4; transfer leader to store 2; enter joint: promote store 4, remove store 1; leave joint'
  - name: three voters over three zones where there are two is said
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
    finds: 'sound'
  - name: a leader whose zone has only a lagging voter waits for it
    stores: [zone=a, zone=b, zone=c]
    rules: { voters: 3, leader: { zone: b } }
    shards: ['1 2! 3']
    finds: 'blocked: the leader should be on a store with zone=b; no other voter is caught up and on a store that accepts leaders'
  - name: without a voter in the leader's zone one moves there, from the zone that has two
    stores: [zone=b, zone=b, zone=c, zone=a]
    rules: { voters: 3, leader: { zone: a } }
    shards: ['1 2 3']
    finds: 'move-misplaced-replica: add learner on store 4; transfer leader to store 2; enter joint: promote store 4, remove store 1; leave joint'
  - name: a voter that must go leaves its place to one in the leader's zone
    stores: [zone=a down, zone=b, zone=c, zone=d, zone=a]
    rules: { voters: 3, leader: { zone: a } }
    shards: [{ replicas: '1 2 3', leader: 2 }]
    finds: 'replace-down-replica: add learner on store 5; enter joint: promote store 5, remove store 1; leave joint'
  - name: a learner that the policy asks for is added where it asks for it
    stores: [zone=a, zone=b, zone=a, zone=c]
    rules: { voters: 3, on: { zone: [a, b] }, learners: [{ count: 1, on: { zone: c } }] }
    shards: ['1 2 3']
    finds: 'add-learner: add learner on store 4'
  - name: a learner that the policy asks for stays
    stores: [zone=a, zone=b, zone=a, zone=c]
    rules: { voters: 3, on: { zone: [a, b] }, learners: [{ count: 1, on: { zone: c } }] }
    shards: ['1 2 3 4l']
    finds: 'sound'
  - name: a learner in a zone that the policy does not ask for is removed, and another added afterwards
    stores: [zone=a, zone=b, zone=a, zone=b, zone=c]
    rules: { voters: 3, on: { zone: [a, b] }, learners: [{ count: 1, on: { zone: c } }] }
    shards: ['1 2 3 4l']
    finds: 'remove-learner: remove replica on store 4'
  - name: a learner that the policy asks for and no store can take is said
    stores: [zone=a, zone=b, zone=a, zone=c disk-full]
    rules: { voters: 3, on: { zone: [a, b] }, learners: [{ count: 1, on: { zone: c } }] }
    shards: ['1 2 3']
    finds: 'blocked: a learner is missing on a store with zone=c; no store can accept the replica: store 1 already holds a replica, store 2 already holds a replica, store 3 already holds a replica, store 4 has a full disk'
  - name: a learner on a draining store is replaced
    stores: [zone=a, zone=b, zone=a, zone=c draining, zone=c]
    rules: { voters: 3, on: { zone: [a, b] }, learners: [{ count: 1, on: { zone: c } }] }
    shards: ['1 2 3 4l']
    finds: 'remove-learner: remove replica on store 4'
  - name: five voters where three are wanted lose those that do least for the zones
    stores: [zone=a, zone=a, zone=b, zone=b, zone=c]
    rules: { voters: 3 }
    shards: ['1 2 3 4 5']
    finds: 'remove-extra-replica: remove replica on store 2'
  - name: three voters where five are wanted get a fourth first
    stores: [up, up, up, up, up]
    rules: { voters: 5 }
    shards: ['1 2 3']
    finds: 'add-replica: add learner on store 4; promote learner on store 4'
  - name: three voters over two zones do not ask for a third
    stores: [zone=a, zone=a, zone=b, zone=c]
    rules: { voters: 3, over: 2 }
    shards: ['1 2 3']
    finds: sound
  - name: five voters over three zones move so that no zone has a majority
    stores: [zone=a, zone=a, zone=a, zone=b, zone=b, zone=c, zone=c]
    rules: { voters: 5 }
    shards: ['1 2 3 4 6']
    finds: 'move-misplaced-replica: add learner on store 5; transfer leader to store 2; enter joint: promote store 5, remove store 1; leave joint'
  - name: five voters of which no zone has a majority stay
    stores: [zone=a, zone=a, zone=a, zone=b, zone=b, zone=c, zone=c]
    rules: { voters: 5 }
    shards: ['1 2 4 5 6']
    finds: sound
  - name: five voters over two zones stay, since one always has a majority
    stores: [zone=a, zone=a, zone=a, zone=b, zone=b, zone=b]
    rules: { voters: 5 }
    shards: ['1 2 3 4 5']
    finds: sound
  - name: five voters stay where only one host of each other zone is free to take them
    stores: [zone=a, zone=a, zone=a, zone=b, zone=c]
    rules: { voters: 5 }
    shards: ['1 2 3 4 5']
    finds: sound
  - name: a missing fifth voter goes to a zone that has no majority with it
    stores: [zone=a, zone=a, zone=a, zone=b, zone=b, zone=c]
    rules: { voters: 5 }
    shards: ['1 2 4 6']
    finds: 'add-replica: add learner on store 5; promote learner on store 5'
  - name: of six voters one leaves the zone that would have the majority of five
    stores: [zone=b, zone=b, zone=a, zone=a, zone=a, zone=c]
    rules: { voters: 5 }
    shards: [{ replicas: '1 2 3 4 5 6', leader: 3 }]
    finds: 'remove-extra-replica: remove replica on store 4'
  - name: a voter that must go leaves its place to one in the leader's zone, also on a disk that is nearly full
    stores: [zone=a down, zone=b, zone=c, zone=d, zone=a used=900]
    rules: { voters: 3, leader: { zone: a } }
    shards: [{ replicas: '1 2 3', leader: 2 }]
    finds: 'replace-down-replica: add learner on store 5; enter joint: promote store 5, remove store 1; leave joint'
  - name: zones that a policy counts come before the space on a disk
    stores: [zone=a, zone=b, zone=c draining, zone=c used=900, zone=a]
    rules: { voters: 3, over: 3 }
    shards: [{ replicas: '1 2 3', leader: 1 }]
    finds: 'drain-replica: add learner on store 4; enter joint: promote store 4, remove store 3; leave joint'
