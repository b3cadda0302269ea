# A configuration of Prometheus for a secure cluster on three machines; see docs/monitoring.md. Put alerts.yaml and the
# cluster's ca.pem beside it. Without identities, delete scheme and tls_config.
global: {scrape_interval: 15s, evaluation_interval: 15s}
rule_files: [alerts.yaml]
scrape_configs:
  - job_name: kring # one job for all members of a cluster
    scheme: https
    tls_config:
      ca_file: ca.pem
      server_name: kring # every identity has this name, and no address
    static_configs:
      - targets: [10.0.0.1:7103, 10.0.0.2:7103, 10.0.0.3:7103] # --metrics of the coordinators
      - targets: [10.0.0.1:7203, 10.0.0.2:7203, 10.0.0.3:7203] # --metrics of the nodes
      - targets: [10.0.0.1:7303, 10.0.0.2:7303] # --metrics-listen of the gateways
