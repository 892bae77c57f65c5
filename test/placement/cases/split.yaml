of: checkers
cases:
  - name: a shard above the size threshold is split near its middle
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
    finds: 'split-shard: split where the load divides'
  - name: a shard exactly at the size threshold is not split
    stores: [up, up, up]
    shards: [{ replicas: '1 2 3', bytes: 256 MiB, keys: 4000000, reads: 20000 }]
    finds: 'healthy'
  - name: a shard with a replica that lags is split later
    stores: [up, up, up]
    shards: [{ replicas: '1 2 3!', bytes: 300 MiB }]
    finds: 'deferred: 300.0 MiB, above 256.0 MiB; not all of its replicas are up to date and in their final roles'
  - name: a large shard is repaired before it is split
    stores: [up, up, up]
    shards: [{ replicas: '1 2', bytes: 300 MiB }]
    finds: 'add-replica: add learner on store 3; promote learner on store 3'
  - name: an ordered keyspace with a twelfth of its target shard count splits at a twelfth of the size
    stores: [up, up, up]
    perStore: 4
    shards: [{ replicas: '1 2 3', bytes: 22 MiB }]
    finds: 'split-shard: split near the middle'
  - name: such a keyspace does not split below that size
    stores: [up, up, up]
    perStore: 4
    shards: [{ replicas: '1 2 3', bytes: 21 MiB, writes: 1600 }]
    finds: 'healthy'
  - name: such a keyspace also splits at a lower load
    stores: [up, up, up]
    perStore: 4
    shards: [{ replicas: '1 2 3', writes: 1700 }]
    finds: 'split-shard: split where the load divides'
  - name: a keyspace that has its target shard count uses the normal thresholds
    stores: [up]
    replicaCount: 1
    perStore: 2
    shards: [{ replicas: '1', bytes: 200 MiB }, { replicas: '1' }]
    finds: 'healthy'
  - name: a shard is split although no store can replace its lost voter
    stores: [up, up, down]
    shards: [{ replicas: '1 2 3', bytes: 300 MiB }]
    finds: 'split-shard: split near the middle'
