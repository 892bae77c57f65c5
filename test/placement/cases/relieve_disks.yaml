of: relieve-disks
cases:
  - name: replicas leave a disk that is too full, until it will be below the threshold
    stores: [used=930, used=100, used=100]
    rules: { voters: 2 }
    shards: [{ replicas: '1 2', leader: 2, bytes: 20 B, times: 6 }]
    plans:
      - '1: add learner on store 3; enter joint: promote store 3, remove store 1; leave joint'
      - '2: add learner on store 3; enter joint: promote store 3, remove store 1; leave joint'
  - name: a disk that is only nearly full keeps its replicas
    stores: [used=880, used=100, used=100]
    rules: { voters: 2 }
    shards: [{ replicas: '1 2', leader: 2, bytes: 20 B }]
    plans: []
  - name: no replica moves to a store that it would make nearly full
    stores: [used=950, used=100, used=840]
    rules: { voters: 2 }
    shards: [{ replicas: '1 2', leader: 2, bytes: 20 B }]
    plans: []
  - name: the replica on the full disk may lag, but the others may not
    stores: [used=990, up, up, used=100]
    shards: [{ replicas: '1 2 3!', leader: 2, bytes: 20 B }, { replicas: '1! 2 3', leader: 2, bytes: 20 B }]
    plans: ['2: add learner on store 4; enter joint: promote store 4, remove store 1; leave joint']
