# Usage: skerry-placement --config placement.yaml
# Flags override environment variables (SKERRY_PLACEMENT_...), which override this file.
# docs/configuration.md lists all settings.
member_id: 1
members:
  1: placement1.example.net:4000
  2: placement2.example.net:4000
  3: placement3.example.net:4000
address: 0.0.0.0:4000
tls:
  cert: /etc/skerry/certs/placement.pem
  key: /etc/skerry/certs/placement-key.pem
  ca: /etc/skerry/certs/ca.pem
  revoked: /etc/skerry/certs/revoked.pem
data_dir: /var/lib/skerry/placement
metrics_address: 127.0.0.1:9101
# The dashboard listens on loopback. To reach it remotely, use ssh -L 9102:127.0.0.1:9102.
dashboard_address: 127.0.0.1:9102
log_level: info
# Administrative requests are logged as JSON lines, to stderr or to the file named here.
audit_log: stderr
# If a store has not reported for this long, its replicas are rebuilt on other stores.
store_down_ms: 1800000
scrub:
  # Cron schedule for comparing the replicas of all shards, in this server's time zone. "" disables it.
  schedule: 0 3 * * *
  # The maximum rate at which each store reads data for the comparison.
  bytes_per_second: 33554432
