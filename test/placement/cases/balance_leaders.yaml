of: balance-leaders
cases:
  - name: the store with the most leaders transfers to the one with the fewest until they are balanced
    stores: [up, up, up]
    shards:
      - { replicas: '1 2 3', leader: 1, times: 4 }
    plans:
      - '1: transfer leader to store 2'
      - '2: transfer leader to store 3'
  - name: a lagging voter, a learner or an unreachable store cannot become the leader
    stores: [up, up, silent, up]
    shards:
      - { replicas: '1 2! 3 4l', leader: 1, times: 4 }
    plans: []
  - name: a store gets no leaders while it is unreachable, even briefly
    stores: [up, lost, mute, up]
    shards:
      - { replicas: '1 2 3 4', leader: 1, times: 4 }
    plans:
      - '1: transfer leader to store 4'
      - '2: transfer leader to store 4'
  - name: a draining store is not balanced
    stores: [draining, up]
    shards:
      - { replicas: '1 2', leader: 1, times: 4 }
    plans: []
  - name: a leader on a store with the policy's leader labels stays
    stores: [zone=a, zone=b, zone=b]
    rules: { voters: 3, leader: { zone: a } }
    shards: [{ replicas: '1 2 3', times: 6 }]
    plans: []
  - name: a store in maintenance gets no leaders
    stores: [up, maintenance, up]
    shards: [{ replicas: '1 2 3', times: 4 }]
    plans:
      - '1: transfer leader to store 3'
      - '2: transfer leader to store 3'
  - name: a difference of one leader is within tolerance
    stores: [up, up]
    shards: ['1 2']
    plans: []
  - name: a hot leader moves to a store with less load if no other leader can move
    stores: [up, up]
    shards: [{ replicas: '1 2', leader: 1, reads: 300, times: 3 }, { replicas: '1', leader: 1 }]
    plans:
      - '1: transfer leader to store 2'
  - name: a hot leader stays if the target would get most of the load
    stores: [up, up]
    shards:
      - { replicas: '1 2', leader: 1, reads: 3000 }
      - { replicas: '1', leader: 1, times: 2 }
    plans: []
  - name: a leader that is not hot moves before a hot one
    stores: [up, up]
    shards:
      - { replicas: '1 2', leader: 1, reads: 300, times: 3 }
      - { replicas: '1 2', leader: 1 }
    plans:
      - '4: transfer leader to store 2'
      - '1: transfer leader to store 2'
  - name: busy and idle leaders move in equal numbers
    stores: [up, up]
    shards:
      - { replicas: '1 2', leader: 1, reads: 100, times: 30 }
      - { replicas: '1 2', leader: 1, times: 30 }
    limits: { transfersPerStore: 8 }
    plans:
      - '1: transfer leader to store 2'
      - '31: transfer leader to store 2'
      - '33: transfer leader to store 2'
      - '2: transfer leader to store 2'
      - '6: transfer leader to store 2'
      - '32: transfer leader to store 2'
      - '40: transfer leader to store 2'
      - '3: transfer leader to store 2'
