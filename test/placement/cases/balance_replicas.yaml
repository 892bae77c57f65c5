of: balance-replicas
cases:
  - name: an empty store gets followers before leaders, from the fullest stores in turn
    stores: [up, up, up, up]
    shards:
      - { replicas: '1 2 3', leader: 1, times: 3 }
    plans:
      - '1: add learner on store 4; enter joint: promote store 4, remove store 2; leave joint'
      - '2: add learner on store 4; enter joint: promote store 4, remove store 3; leave joint'
  - name: a difference of one replica is within tolerance
    stores: [up, up, up, up]
    shards:
      - '1 2 3'
    plans: []
  - name: a leader moves if no follower can, and transfers leadership first
    stores: [up, up]
    shards:
      - { replicas: '1', times: 2 }
    plans:
      - '1: add learner on store 2; enter joint: promote store 2, remove store 1; transfer leader to store 2; leave joint'
  - name: a shard with a spare learner or a lagging replica is not moved
    stores: [up, up, up, up]
    shards:
      - '1 2 3!'
      - { replicas: '1 2 3l', target: { voters: 2 } }
      - '1 2o 3i'
    plans: []
  - name: a draining, disconnected, full or briefly unreachable store gets no replicas
    stores: [up, up, up, draining, silent, disk-full, lost, mute]
    shards:
      - { replicas: '1 2 3', times: 4 }
    plans: []
  - name: balancing does not reduce the number of zones
    stores: [zone=x, zone=y, zone=z, zone=z]
    shards:
      - { replicas: '1 2 3', leader: 1, times: 3 }
    plans:
      - '1: add learner on store 4; enter joint: promote store 4, remove store 3; leave joint'
  - name: a store of half the capacity is balanced with half the replicas
    stores: [capacity=2000, capacity=1000]
    shards:
      - { replicas: '1', times: 4 }
      - { replicas: '2', times: 2 }
    plans: []
  - name: shards of different sizes are balanced by bytes
    stores: [up, up]
    shards:
      - { replicas: '1', bytes: 160 MiB }
      - { replicas: '1', bytes: 32 MiB, times: 2 }
      - { replicas: '2', bytes: 16 MiB, times: 3 }
    plans:
      - '2: add learner on store 2; enter joint: promote store 2, remove store 1; transfer leader to store 2; leave joint'
      - '3: add learner on store 2; enter joint: promote store 2, remove store 1; transfer leader to store 2; leave joint'
  - name: a hot shard moves if no other shard can
    stores: [up, up]
    shards: [{ replicas: '1', reads: 5000, times: 2 }]
    plans:
      - '1: add learner on store 2; enter joint: promote store 2, remove store 1; transfer leader to store 2; leave joint'
  - name: a shard that is not hot moves first, even its leader before a hot follower
    stores: [up, up, up]
    shards:
      - { replicas: '1 2', leader: 2, reads: 5000, times: 2 }
      - { replicas: '1 2', leader: 2 }
      - { replicas: '1 2', leader: 1 }
    plans:
      - '3: add learner on store 3; enter joint: promote store 3, remove store 1; leave joint'
      - '4: add learner on store 3; enter joint: promote store 3, remove store 2; leave joint'
  - name: where all shards are hot, a new store still gets its share
    stores: [up, up, up, up]
    shards:
      - { replicas: '1 2 3', leader: 1, reads: 300 }
      - { replicas: '1 2 3', leader: 2, reads: 300 }
      - { replicas: '1 2 3', leader: 3, reads: 300 }
    plans:
      - '2: add learner on store 4; enter joint: promote store 4, remove store 1; leave joint'
      - '1: add learner on store 4; enter joint: promote store 4, remove store 2; leave joint'
  - name: the last voter in the leader's zone is not moved out of it
    stores: [zone=a, zone=b, zone=c]
    rules: { voters: 1, leader: { zone: a } }
    shards: [{ replicas: '1', times: 4 }]
    plans: []
  - name: a store in maintenance neither loses nor gains replicas
    stores: [maintenance, up, maintenance]
    shards: [{ replicas: '1', times: 4 }, '2']
    plans: []
  - name: a store without the required labels gets no replicas
    stores: [disk=ssd, disk=hdd]
    rules: { voters: 1, on: { disk: ssd } }
    shards: [{ replicas: '1', times: 4 }]
    plans: []
  - name: the cluster-wide limit ends a round
    stores: [up, up, up, up]
    limits: { movesInCluster: 1 }
    shards: [{ replicas: '1 2 3', leader: 1, times: 3 }]
    plans: ['1: add learner on store 4; enter joint: promote store 4, remove store 2; leave joint']
  - name: balancing moves no replicas to a nearly full disk
    stores: [up, up, used=900]
    shards: [{ replicas: '1 2', leader: 1, times: 6 }]
    plans: []
  - name: nearly full disks are balanced among themselves
    stores: [used=960, used=860, used=860]
    rules: { voters: 1 }
    limits: { movesInCluster: 1 }
    shards: [{ replicas: '1', leader: 1, times: 6 }]
    plans:
      [
        '1: add learner on store 2; enter joint: promote store 2, remove store 1; transfer leader to store 2; leave joint',
      ]
  - name: an override's learner stays on its store
    stores: [region=us, region=us, region=us, region=eu, region=eu]
    rules: { voters: 3, on: { region: us } }
    shards: [{ replicas: '1 2 3 4l', target: { voters: 3, learners: [4] }, times: 2 }]
    plans: []
  - name: a learner of the policy is balanced
    stores: [region=us, region=us, region=us, region=eu, region=eu]
    rules: { voters: 3, on: { region: us }, learners: [{ count: 1, on: { region: eu } }] }
    shards: [{ replicas: '1 2 3 4l', times: 2 }]
    plans: ['1: add learner on store 5; remove replica on store 4']
