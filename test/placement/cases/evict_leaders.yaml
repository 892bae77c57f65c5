of: evict-leaders
cases:
  - name: all leaders of a draining store move to the stores with the fewest leaders
    stores: [draining, up, up]
    shards:
      - { replicas: '1 2 3', leader: 1, times: 3 }
    plans:
      - '1: transfer leader to store 2'
      - '2: transfer leader to store 3'
      - '3: transfer leader to store 2'
  - name: a leader stays if there is no healthy voter
    stores: [draining, up]
    shards:
      - { replicas: '1 2!', leader: 1 }
      - '1'
    plans: []
  - name: a store in maintenance transfers its leaders and keeps its replicas
    stores: [maintenance, up, up]
    shards: [{ replicas: '1 2 3', leader: 1 }]
    plans:
      - '1: transfer leader to store 2'
  - name: a store whose disk has been slow for a while transfers its leaders
    stores: [slow, up, up]
    shards: [{ replicas: '1 2 3', leader: 1 }]
    plans:
      - '1: transfer leader to store 2'
  - name: leaders stay if all disks are slow
    stores: [slow, slow, slow]
    shards: [{ replicas: '1 2 3', leader: 1 }]
    plans: []
  - name: leaders do not concentrate on the only disk that is not slow
    stores: [slow, slow, up]
    shards: [{ replicas: '1 2 3', leader: 1 }]
    plans: []
  - name: a store whose clock is wrong transfers its leaders and gets none
    stores: [clock-ahead, up, up, up]
    shards: [{ replicas: '1 2 3', leader: 1 }]
    plans:
      - '1: transfer leader to store 2'
  - name: with two stores, neither clock counts as wrong
    stores: [clock-ahead, up]
    shards: [{ replicas: '1 2', leader: 1 }]
    plans: []
