# Usage: skerry-store --config store.yaml
# Flags override environment variables (SKERRY_STORE_...), which override this file.
# docs/configuration.md lists all settings.
address: 0.0.0.0:4100
# The address at which clients and other stores connect to this store.
advertise_address: store1.example.net:4100
placement:
  - placement1.example.net:4000
  - placement2.example.net:4000
  - placement3.example.net:4000
tls:
  cert: /etc/skerry/certs/store.pem
  key: /etc/skerry/certs/store-key.pem
  ca: /etc/skerry/certs/ca.pem
  revoked: /etc/skerry/certs/revoked.pem
data_dir: /var/lib/skerry/store
# Placement never puts two replicas of a shard on one host, and spreads them over as many zones as possible.
labels:
  host: store1
  zone: a
# The number of stores on this machine, or auto for one per two cores. They use consecutive ports.
processes: 1
# The memory of all stores of this machine. It defaults to the limit of their container or systemd unit.
# memory_bytes: 2GiB
metrics_address: 127.0.0.1:9100
log_level: info
