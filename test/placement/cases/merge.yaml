of: checkers
cases:
  - name: a small shard is merged with a small neighbour, the right one first
    stores: [up, up, up]
    initialShards: 1
    shards: [{ replicas: '1 2 3', bytes: 1 MiB, times: 2 }]
    finds: 'merge-shards: merge into shard 2'
  - name: a keyspace keeps its initial number of shards
    stores: [up, up, up]
    initialShards: 2
    shards: [{ replicas: '1 2 3', bytes: 1 MiB, times: 2 }]
    finds: 'healthy'
  - name: a shard that is not small stays
    stores: [up, up, up]
    initialShards: 1
    shards: [{ replicas: '1 2 3', bytes: 17 MiB }, { replicas: '1 2 3', bytes: 1 MiB }]
    finds: 'healthy'
  - name: a shard with many small keys stays
    stores: [up, up, up]
    initialShards: 1
    shards: [{ replicas: '1 2 3', bytes: 1 MiB, keys: 200000 }, { replicas: '1 2 3', bytes: 1 MiB }]
    finds: 'healthy'
  - name: a shard whose size is unknown is not merged
    stores: [up, up, up]
    initialShards: 1
    shards: ['1 2 3', { replicas: '1 2 3', bytes: 1 MiB }]
    finds: 'healthy'
  - name: an empty shard is merged
    stores: [up, up, up]
    initialShards: 1
    shards: [{ replicas: '1 2 3', bytes: 0 B }, { replicas: '1 2 3', bytes: 1 MiB }]
    finds: 'merge-shards: merge into shard 2'
  - name: a merge waits for a neighbour whose size is unknown
    stores: [up, up, up]
    initialShards: 1
    shards: [{ replicas: '1 2 3', bytes: 1 MiB }, '1 2 3']
    finds: 'deferred: less than 16.0 MiB and 200000 keys; shard 2 is not ready to merge: its replicas must be up to date and in their final roles, and its size must be known'
  - name: two shards are not merged if the result would soon be split by size
    stores: [up, up, up]
    initialShards: 1
    shards: [{ replicas: '1 2 3', bytes: 1 MiB }, { replicas: '1 2 3', bytes: 130 MiB }]
    finds: 'deferred: less than 16.0 MiB and 200000 keys; shard 2 would be too large after the merge'
  - name: two shards are not merged if the result would soon be split by key count
    stores: [up, up, up]
    initialShards: 1
    shards: [{ replicas: '1 2 3', bytes: 1 MiB }, { replicas: '1 2 3', bytes: 1 MiB, keys: 2000001 }]
    finds: 'deferred: less than 16.0 MiB and 200000 keys; shard 2 would be too large after the merge'
  - name: two shards are not merged if the result would soon be split by load
    stores: [up, up, up]
    initialShards: 1
    shards: [{ replicas: '1 2 3', bytes: 1 MiB, reads: 15000 }, { replicas: '1 2 3', bytes: 1 MiB, writes: 35001 }]
    finds: 'deferred: less than 16.0 MiB and 200000 keys; shard 2 would be too large after the merge'
  - name: a merge does not saturate a store again
    stores: [utilization=0.5, utilization=0.5, utilization=0.3]
    initialShards: 1
    shards:
      [{ replicas: '1 2 3', bytes: 1 MiB, reads: 900 }, { replicas: '1 2 3', leader: 2, bytes: 1 MiB, reads: 900 }]
    finds: 'deferred: less than 16.0 MiB and 200000 keys; shard 2 would get load that is better kept apart'
  - name: a merge waits for a neighbour with a lagging replica
    stores: [up, up, up]
    initialShards: 1
    shards: [{ replicas: '1 2 3', bytes: 1 MiB }, { replicas: '1 2 3!', bytes: 1 MiB }]
    finds: 'deferred: less than 16.0 MiB and 200000 keys; shard 2 is not ready to merge: its replicas must be up to date and in their final roles, and its size must be known'
  - name: a shard is not merged into a neighbour whose number of voters was changed manually
    stores: [up, up, up, up]
    initialShards: 1
    shards: [{ replicas: '1 2 3', bytes: 1 MiB }, { replicas: '1 2 3 4', bytes: 1 MiB, target: { voters: 4 } }]
    finds: 'deferred: less than 16.0 MiB and 200000 keys; shard 2 is beyond a boundary of a range or an override'
  - name: a shard under load is not merged
    stores: [up, up, up]
    initialShards: 1
    shards: [{ replicas: '1 2 3', bytes: 1 MiB, reads: 55000 }, { replicas: '1 2 3', bytes: 1 MiB }]
    finds: 'healthy'
  - name: shards of different keyspaces are not neighbours
    stores: [up, up, up]
    initialShards: 0
    shards: [{ replicas: '1 2 3', bytes: 1 MiB }, { replicas: '1 2 3', bytes: 1 MiB, keyspace: 2 }]
    finds: 'deferred: less than 16.0 MiB and 200000 keys; it has no neighbour'
  - name: shards with learners are merged
    stores: [up, up, up, up]
    initialShards: 1
    rules: { voters: 3, learners: [{ count: 1 }] }
    shards: [{ replicas: '1 2 3 4l', bytes: 1 MiB, times: 2 }]
    finds: 'merge-shards: merge into shard 2'
  - name: the replicas first take the roles that they have in the neighbour
    stores: [up, up, up, up]
    initialShards: 1
    rules: { voters: 3, learners: [{ count: 1 }] }
    shards: [{ replicas: '1 2 3 4l', bytes: 1 MiB }, { replicas: '1 2 3l 4', bytes: 1 MiB }]
    finds: 'merge-shards: wait for learner on store 4; enter joint: promote store 4, remove store 3; leave joint; add learner on store 3; merge into shard 2'
  - name: a replica on a different store first moves to the neighbour's store
    stores: [up, up, up, up]
    initialShards: 1
    shards: [{ replicas: '1 2 3', bytes: 1 MiB }, { replicas: '2 3 4', bytes: 1 MiB }]
    finds: 'merge-shards: add learner on store 4; enter joint: promote store 4, remove store 1; leave joint; merge into shard 2'
  - name: replicas that are all on different stores move together, and a new one leads before the old ones leave
    stores: [up, up, up, up, up, up]
    initialShards: 1
    shards: [{ replicas: '1 2 3', bytes: 1 MiB }, { replicas: '4 5 6', bytes: 1 MiB, leader: 5 }]
    finds: 'merge-shards: add learner on store 4; add learner on store 5; add learner on store 6; enter joint: promote store 4, 5, 6, remove store 1, 2, 3; transfer leader to store 5; leave joint; merge into shard 2'
  - name: nothing moves to a store that is being drained
    stores: [up, up, up, draining]
    initialShards: 1
    shards: [{ replicas: '1 2 3', bytes: 1 MiB }, { replicas: '2 3 4', bytes: 1 MiB }]
    finds: 'deferred: less than 16.0 MiB and 200000 keys; shard 2 is on a store that accepts no replicas'
  - name: replicas do not move to stores that satisfy the policy less well
    stores: [up zone=a, up zone=b, up zone=c, up zone=b]
    initialShards: 1
    shards: [{ replicas: '1 2 3', bytes: 1 MiB }, { replicas: '1 2 4', bytes: 1 MiB }]
    finds: 'deferred: less than 16.0 MiB and 200000 keys; shard 2 satisfies the placement policy less well'
