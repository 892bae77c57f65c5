of: hot-shards
cases:
  - name: the hottest shard whose transfer improves the balance is transferred
    stores: [up, up, up]
    shards:
      - { replicas: '1 2 3', leader: 1, reads: 6000 }
      - { replicas: '1 2 3', leader: 1, reads: 4000 }
      - { replicas: '1 2 3', leader: 2, reads: 1000 }
      - { replicas: '1 2 3', leader: 3, reads: 2000 }
    plans:
      - '2: transfer leader to store 2'
  - name: one shard that is hotter than all others together stays where it is
    stores: [up, up]
    shards: [{ replicas: '1 2', leader: 1, reads: 9000 }, { replicas: '1 2', leader: 2, reads: 100 }]
    plans: []
  - name: low load is not balanced
    stores: [up, up]
    shards: [{ replicas: '1 2', leader: 1, reads: 900, times: 2 }, { replicas: '1 2', leader: 2 }]
    plans: []
  - name: stores within a fifth of the mean are within tolerance
    stores: [up, up]
    shards:
      [{ replicas: '1 2', leader: 1, reads: 11000, times: 2 }, { replicas: '1 2', leader: 2, reads: 9500, times: 2 }]
    plans: []
  - name: a hot shard goes only to a voter that has caught up, on a store that may lead
    stores: [up, slow, up, up]
    shards: [{ replicas: '1 2 3! 4', leader: 1, reads: 4000, times: 2 }]
    plans:
      - '1: transfer leader to store 4'
