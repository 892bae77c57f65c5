of: checkers
cases:
  - name: a shard above the size is split near its middle
    stores: [up, up, up]
    shards: [{ replicas: '1 2 3', bytes: 300 MiB }]
    finds: 'split-shard: split near the middle'
  - name: a shard with too many keys is split
    stores: [up, up, up]
    shards: [{ replicas: '1 2 3', keys: 5000000 }]
    finds: 'split-shard: split near the middle'
  - name: a shard with too much load is split
    stores: [up, up, up]
    shards: [{ replicas: '1 2 3', reads: 15000, writes: 6000 }]
    finds: 'split-shard: split near the middle'
  - name: a shard at the size is not
    stores: [up, up, up]
    shards: [{ replicas: '1 2 3', bytes: 256 MiB, keys: 4000000, reads: 20000 }]
    finds: 'sound'
  - name: a shard with a replica that lags is split later
    stores: [up, up, up]
    shards: [{ replicas: '1 2 3!', bytes: 300 MiB }]
    finds: 'resting: 314572800 bytes, above 268435456; not all of its replicas are up-to-date voters'
  - name: what a large shard lacks comes before its split
    stores: [up, up, up]
    shards: [{ replicas: '1 2', bytes: 300 MiB }]
    finds: 'add-replica: add learner on store 3; promote learner on store 3'
  - name: an ordered keyspace with a twelfth of the shards that it should have splits at a twelfth of the size
    stores: [up, up, up]
    perStore: 4
    shards: [{ replicas: '1 2 3', bytes: 22 MiB }]
    finds: 'split-shard: split near the middle'
  - name: below that it does not
    stores: [up, up, up]
    perStore: 4
    shards: [{ replicas: '1 2 3', bytes: 21 MiB, writes: 1600 }]
    finds: 'sound'
  - name: a little load is enough for it, too
    stores: [up, up, up]
    perStore: 4
    shards: [{ replicas: '1 2 3', writes: 1700 }]
    finds: 'split-shard: split near the middle'
  - name: with as many shards as it should have it splits like any other
    stores: [up]
    replicaCount: 1
    perStore: 2
    shards: [{ replicas: '1', bytes: 200 MiB }, { replicas: '1' }]
    finds: 'sound'
