# A sample Prometheus configuration; see docs/operations/monitoring.md.
global:
  scrape_interval: 15s
  evaluation_interval: 15s

rule_files:
  - alerts.yaml

scrape_configs:
  # The rules and the dashboard select job="spined", and tell clusters apart by the label `cluster`.
  - job_name: spined
    scheme: https
    tls_config:
      ca_file: ca.pem
      # If the members demand client certificates:
      # cert_file: prometheus.pem
      # key_file: prometheus-key.pem
    static_configs:
      - targets: ["10.0.0.1:2379", "10.0.0.2:2379", "10.0.0.3:2379"]
        labels: {cluster: production}
