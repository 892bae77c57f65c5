# Three placement members and three stores.
#   docker compose -f deploy/compose.yaml up --build
#   docker compose -f deploy/compose.yaml exec placement1 node bin/skerry.js cluster status
# Stop with `down`; add -v to delete the data too. README.md explains how to connect from outside the containers.
name: skerry

# Docker's default driver keeps logs until the disk is full; this one rotates them.
x-logging: &logging { driver: local }
x-placement: &placement
  image: skerry
  # A server that is not process 1 can be killed by its watchdog if a hung disk blocks its exit.
  init: true
  restart: unless-stopped
  stop_grace_period: 30s
  logging: *logging
  depends_on: { certificates: { condition: service_completed_successfully } }
x-store: &store
  image: skerry
  init: true
  restart: unless-stopped
  stop_grace_period: 30s
  logging: *logging
  depends_on:
    certificates: { condition: service_completed_successfully }
    placement1: { condition: service_started }
x-user: &user
  SKERRY_PLACEMENT: placement1:4000,placement2:4000,placement3:4000
  SKERRY_TLS_CA: /certs/ca.pem
  SKERRY_TLS_CERT: /certs/user-admin.pem
  SKERRY_TLS_KEY: /certs/user-admin-key.pem
x-members: &members
  SKERRY_PLACEMENT_MEMBERS: 1=placement1:4000,2=placement2:4000,3=placement3:4000
  SKERRY_PLACEMENT_DATA_DIR: /data
  SKERRY_PLACEMENT_METRICS_ADDRESS: 0.0.0.0:9100
  SKERRY_PLACEMENT_TLS_CA: /certs/ca.pem
  SKERRY_PLACEMENT_TLS_REVOKED: /certs/revoked.pem
  SKERRY_PLACEMENT_TLS_CERT: /certs/placement.pem
  SKERRY_PLACEMENT_TLS_KEY: /certs/placement-key.pem
x-cluster: &cluster
  SKERRY_STORE_PLACEMENT: placement1:4000,placement2:4000,placement3:4000
  SKERRY_STORE_DATA_DIR: /data
  SKERRY_STORE_METRICS_ADDRESS: 0.0.0.0:9100
  SKERRY_STORE_TLS_CA: /certs/ca.pem
  SKERRY_STORE_TLS_REVOKED: /certs/revoked.pem
  SKERRY_STORE_TLS_CERT: /certs/store.pem
  SKERRY_STORE_TLS_KEY: /certs/store-key.pem

services:
  # A CA for development. docs/security.md explains how to use your own.
  certificates:
    image: skerry
    build: { context: .., dockerfile: deploy/Dockerfile }
    command:
      - node
      - bin/skerry.js
      - cert
      - --dir=/certs
      - --hosts=placement1,placement2,placement3,store1,store2,store3,localhost,127.0.0.1
      - --users=admin,prometheus
    volumes: ['certs:/certs']
  placement1:
    <<: *placement
    command: [node, bin/skerry-placement.js]
    environment: { <<: [*user, *members], SKERRY_PLACEMENT_MEMBER_ID: '1', SKERRY_PLACEMENT_ADDRESS: '0.0.0.0:4000' }
    volumes: ['placement1:/data', 'certs:/certs:ro']
    # The port is bound to loopback. To publish it, add the host name that clients use to the certificates.
    ports: ['127.0.0.1:4000:4000']
  placement2:
    <<: *placement
    command: [node, bin/skerry-placement.js]
    environment: { <<: [*user, *members], SKERRY_PLACEMENT_MEMBER_ID: '2', SKERRY_PLACEMENT_ADDRESS: '0.0.0.0:4000' }
    volumes: ['placement2:/data', 'certs:/certs:ro']
  placement3:
    <<: *placement
    command: [node, bin/skerry-placement.js]
    environment: { <<: [*user, *members], SKERRY_PLACEMENT_MEMBER_ID: '3', SKERRY_PLACEMENT_ADDRESS: '0.0.0.0:4000' }
    volumes: ['placement3:/data', 'certs:/certs:ro']
  store1:
    <<: *store
    command: [node, bin/skerry-store.js]
    environment:
      <<: [*user, *cluster]
      SKERRY_STORE_ADDRESS: 0.0.0.0:4101
      SKERRY_STORE_ADVERTISE_ADDRESS: store1:4101
      SKERRY_STORE_LABELS: host=store1
    volumes: ['store1:/data', 'certs:/certs:ro']
    ports: ['127.0.0.1:4101:4101']
  store2:
    <<: *store
    command: [node, bin/skerry-store.js]
    environment:
      <<: [*user, *cluster]
      SKERRY_STORE_ADDRESS: 0.0.0.0:4102
      SKERRY_STORE_ADVERTISE_ADDRESS: store2:4102
      SKERRY_STORE_LABELS: host=store2
    volumes: ['store2:/data', 'certs:/certs:ro']
    ports: ['127.0.0.1:4102:4102']
  store3:
    <<: *store
    command: [node, bin/skerry-store.js]
    environment:
      <<: [*user, *cluster]
      SKERRY_STORE_ADDRESS: 0.0.0.0:4103
      SKERRY_STORE_ADVERTISE_ADDRESS: store3:4103
      SKERRY_STORE_LABELS: host=store3
    volumes: ['store3:/data', 'certs:/certs:ro']
    ports: ['127.0.0.1:4103:4103']

volumes: { certs: {}, placement1: {}, placement2: {}, placement3: {}, store1: {}, store2: {}, store3: {} }
