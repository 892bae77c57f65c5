of: scatter-keyspaces
cases:
  - name: a keyspace that is on three of six stores exchanges a replica with a keyspace on the others
    stores: [up, up, up, up, up, up]
    shards: [{ replicas: '1 2 3', leader: 1, times: 8 }, { replicas: '4 5 6', leader: 4, keyspace: 2, times: 8 }]
    plans:
      - '1: add learner on store 6; transfer leader to store 2; enter joint: promote store 6, remove store 1; leave joint'
      - '9: add learner on store 1; enter joint: promote store 1, remove store 6; leave joint'
  - name: a keyspace that is spread stays
    stores: [up, up, up, up]
    shards: ['1 2 3', '2 3 4', '3 4 1', '4 1 2']
    plans: []
  - name: no replica moves to a store that already has more than its share
    stores: [up, up, up, up]
    shards: [{ replicas: '1 2 3', times: 6 }, { replicas: '4!', keyspace: 2, times: 20 }]
    plans: []
