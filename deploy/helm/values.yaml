# An image built from deploy/Dockerfile.
image:
  repository: skerry
  tag: ''
  pullPolicy: IfNotPresent

placement:
  # 1, 3 or 5. It is fixed at installation; use `skerry placement member` to change the members later.
  replicas: 3
  # The ordinals of pods that lost their volume and rejoined as new members, such as [2]. See deploy/README.md.
  joined: []
  storage: { size: 2Gi, className: '' }
  resources: { requests: { cpu: 250m, memory: 512Mi } }
  # Settings of deploy/config/placement.yaml, except those that the chart sets: member_id, members, addresses,
  # data_dir and the TLS files.
  config: {}

store:
  # The number of stores. It must be at least the number of replicas per shard.
  replicas: 3
  storage: { size: 50Gi, className: '' }
  resources: { requests: { cpu: '1', memory: 2Gi } }
  # Settings of deploy/config/store.yaml, except those that the chart sets: addresses, placement, data_dir,
  # labels and the TLS files.
  config: {}
  # Serve Redis clients on port 6379, and Deno KV clients on 4512, each through one Service in front of all stores.
  redis: false
  denoKv: false
  # The seconds that a stopping store has to transfer its leaders and close its Raft log.
  terminationGracePeriodSeconds: 120

tls:
  # The cert-manager issuer of the certificates. It must support URI SANs, as a CA issuer does.
  issuer: { name: '', kind: Issuer }
  # Alternatively, name Secrets with tls.crt, tls.key and ca.crt. docs/security.md lists their requirements.
  # `metrics` is the client certificate of Prometheus, for serviceMonitor. Default: RELEASE-metrics-tls.
  secrets: { placement: '', store: '', metrics: '' }
  # Alternatively, disable TLS. Anyone who can reach a port then has full control of the cluster.
  insecure: false

# Labels each store with the zone of its node, so that replicas are spread across zones. It needs to read nodes.
zones: true

# The DNS domain of the Kubernetes cluster, for the names of the Redis and Deno KV services in certificates.
clusterDomain: cluster.local

# A ServiceMonitor for the Prometheus Operator.
serviceMonitor: { enabled: false, labels: {} }
