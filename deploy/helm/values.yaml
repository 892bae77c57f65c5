# An image built from deploy/Dockerfile.
image:
  repository: skerry
  tag: ''
  pullPolicy: IfNotPresent
# For a private registry, such as [{ name: my-registry }].
imagePullSecrets: []

# A rollout stops the next pod only when all replicas have caught up. If this is false, it waits 30 seconds per
# store instead.
waitForHealth: true

placement:
  # 1, 3 or 5. It is fixed at installation; use `skerry placement member` to change the members later.
  replicas: 3
  # The ordinals of pods that lost their volume and rejoined as new members, such as [2]. See deploy/README.md.
  joined: []
  storage: { size: 2Gi, className: '' }
  resources: { requests: { cpu: 250m, memory: 512Mi } }
  nodeSelector: {}
  tolerations: []
  # Settings of deploy/config/placement.yaml, except those that the chart sets: member_id, members, addresses,
  # data_dir and the TLS files.
  config: {}

store:
  # The number of store pods. It must be at least the number of replicas per shard.
  replicas: 3
  # The stores in each pod, which share its volume. docs/planning.md says what each needs.
  processes: 1
  storage: { size: 50Gi, className: '' }
  # The stores of a pod size themselves to its memory limit, or else to its request. Give each of them 2Gi.
  resources: { requests: { cpu: '1', memory: 2Gi } }
  nodeSelector: {}
  tolerations: []
  # Settings of deploy/config/store.yaml, except those that the chart sets: addresses, placement, data_dir,
  # labels, processes and the TLS files.
  config: {}
  # Serve Redis clients on port 6379, and Deno KV clients on 4512, each through one Service in front of all stores.
  redis: false
  denoKv: false
  # The seconds that a stopping store has to wait until its shards can spare it (up to 60), transfer its leaders
  # (up to 30 more) and close its Raft log.
  terminationGracePeriodSeconds: 120

# A CronJob that takes incremental backups (docs/backup.md).
backup:
  enabled: false
  schedule: '0 3 * * *'
  # Such as Europe/Berlin. Default: the time zone of the Kubernetes control plane.
  timeZone: ''
  # The destination, as s3://bucket/prefix. Alternatively, name a volume claim, which is mounted at /backups.
  to: ''
  existingClaim: ''
  # The number of backups to keep. 0 keeps all of them.
  keep: 14
  # More arguments of `skerry backup create`, such as [--parallel, '1'].
  extraArgs: []
  # A Secret with environment variables, such as AWS_ACCESS_KEY_ID, AWS_SECRET_ACCESS_KEY and AWS_REGION.
  environmentSecret: ''
  # Alternatively, an existing service account that has a role with access to the bucket.
  serviceAccountName: ''
  # A Secret whose entry `key` encrypts the backups.
  encryptionKeySecret: ''
  resources: { requests: { cpu: 250m, memory: 512Mi } }
  nodeSelector: {}
  tolerations: []

# Mirrors that keep standby keyspaces in this cluster (docs/standby.md). Each keyspace gets a Deployment.
mirror:
  keyspaces: []
  # The placement members of the source cluster, as a list of host:port. Its stores must be reachable too.
  source: []
  # A Secret with tls.crt, tls.key and ca.crt for the source cluster.
  sourceTlsSecret: ''
  # A Secret with environment variables, such as SKERRY_SOURCE_TOKEN.
  environmentSecret: ''
  # Further pods wait, and one takes over if the first stops.
  replicas: 1
  # More arguments of `skerry mirror run`, such as [--recopy].
  extraArgs: []
  resources: { requests: { cpu: 250m, memory: 512Mi } }
  nodeSelector: {}
  tolerations: []

tls:
  # The cert-manager issuer of the certificates. It must support URI SANs, as a CA issuer does.
  issuer: { name: '', kind: Issuer }
  # Alternatively, name Secrets with tls.crt, tls.key and ca.crt. docs/security.md lists their requirements.
  # `metrics` is the client certificate of Prometheus, for serviceMonitor. Default: RELEASE-metrics-tls.
  # `backup` and `mirror` are the client certificates of the backup job and of the mirrors.
  secrets: { placement: '', store: '', metrics: '', backup: '', mirror: '' }
  # Alternatively, disable TLS. Anyone who can reach a port then has full control of the cluster.
  insecure: false

# Labels each store with the zone of its node, so that replicas are spread across zones. It needs to read nodes.
zones: true

# The host on which the servers listen. An IPv6-only cluster needs '::', which also accepts IPv4.
listenHost: 0.0.0.0

# The DNS domain of the Kubernetes cluster, for the names of the Redis and Deno KV services in certificates.
clusterDomain: cluster.local

# A ServiceMonitor for the Prometheus Operator.
serviceMonitor: { enabled: false, labels: {} }
