# Scrapes the servers of compose.yaml. Every server serves /metrics at its metrics_address.
global:
  scrape_interval: 10s

rule_files: [alerts.yml]

scrape_configs:
  - job_name: skerry-store
    scheme: https
    tls_config: &tls
      ca_file: certs/ca.pem
      cert_file: certs/user-prometheus.pem
      key_file: certs/user-prometheus-key.pem
    static_configs:
      - targets: [store1:9100, store2:9100, store3:9100]
        # The alerts and the Grafana dashboard tell clusters apart by this label.
        labels: &cluster { skerry_cluster: main }
  - job_name: skerry-placement
    scheme: https
    tls_config: *tls
    static_configs:
      - targets: [placement1:9100, placement2:9100, placement3:9100]
        labels: *cluster
