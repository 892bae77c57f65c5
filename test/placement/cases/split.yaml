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
    shards: [{ replicas: '1 2 3', reads: 95000, writes: 6000 }]
    finds: 'split-shard: split where the load divides'
  - name: a shard exactly at the size threshold is not split
    stores: [up, up, up]
    shards: [{ replicas: '1 2 3', bytes: 256 MiB, keys: 4000000, reads: 100000 }]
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
    shards: [{ replicas: '1 2 3', bytes: 21 MiB, writes: 8300 }]
    finds: 'healthy'
  - name: such a keyspace also splits at a lower load
    stores: [up, up, up]
    perStore: 4
    shards: [{ replicas: '1 2 3', writes: 8400 }]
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
  - name: a shard that saturates its store is split at any rate
    stores: [utilization=0.9, utilization=0.4, utilization=0.4]
    shards: [{ replicas: '1 2 3', writes: 900 }]
    finds: 'split-shard: split where the load divides'
  - name: a busy shard whose store keeps up is not split
    stores: [utilization=0.7, utilization=0.2, utilization=0.2]
    shards: [{ replicas: '1 2 3', reads: 60000 }]
    finds: 'healthy'
  - name: a split cannot relieve a store if the others are nearly saturated too
    stores: [utilization=0.9, utilization=0.7, utilization=0.7]
    shards: [{ replicas: '1 2 3', writes: 9000 }]
    finds: 'healthy'
  - name: a store that is being drained is no relief
    stores: [utilization=0.9, utilization=0.7, utilization=0.7, draining utilization=0.1]
    shards: [{ replicas: '1 2 3', writes: 9000 }]
    finds: 'healthy'
  - name: a shard that is a small part of its saturated store is not split
    stores: [utilization=0.9, utilization=0.4, utilization=0.4]
    shards: [{ replicas: '1 2 3', reads: 3000 }, { replicas: '1 2 3', reads: 4000 }]
    finds: 'healthy'
  - name: a store that is saturated without requests causes no split
    stores: [utilization=1, utilization=0.1, utilization=0.1]
    shards: [{ replicas: '1 2 3', reads: 100 }]
    finds: 'healthy'
