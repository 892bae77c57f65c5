# An image made with deploy/Dockerfile.
image:
  repository: skerry
  tag: ''
  pullPolicy: IfNotPresent

placement:
  # 1, 3 or 5, and fixed by the installation: `skerry placement member` changes it later.
  replicas: 3
  # Numbers of the pods that lost their volume once, as [2]: they are new members since. deploy/README.md says more.
  joined: []
  storage: { size: 2Gi, className: '' }
  resources: { requests: { cpu: 250m, memory: 512Mi } }
  # Settings of deploy/config/placement.yaml, but for those that the chart makes: member_id, members, addresses,
  # data_dir and the files of TLS.
  config: {}

store:
  # At least as many as a shard has replicas.
  replicas: 3
  storage: { size: 50Gi, className: '' }
  resources: { requests: { cpu: '1', memory: 2Gi } }
  # Settings of deploy/config/store.yaml, but for those that the chart makes: addresses, placement, data_dir,
  # labels and the files of TLS.
  config: {}
  # Serve Redis clients on port 6379, and Deno KV clients on 4512, each under a service of that name for all stores.
  redis: false
  denoKv: false
  # Seconds for the leaders to leave and for the log to be closed.
  terminationGracePeriodSeconds: 120

tls:
  # cert-manager makes the certificates, by this issuer. It must be able to put URIs into them (a CA issuer can).
  issuer: { name: '', kind: Issuer }
  # Or name secrets with tls.crt, tls.key and ca.crt; docs/security.md says what must be in them.
  # `metrics` is the client certificate of Prometheus, for serviceMonitor. Default: RELEASE-metrics-tls.
  secrets: { placement: '', store: '', metrics: '' }
  # Or none: whoever reaches a port then owns the cluster.
  insecure: false

# Stores say in which zone they are, so that replicas are spread over zones. Reads the labels of nodes.
zones: true

# The DNS domain of the Kubernetes cluster, for the names of the Redis and Deno KV services in certificates.
clusterDomain: cluster.local

# For Prometheus Operator.
serviceMonitor: { enabled: false, labels: {} }
