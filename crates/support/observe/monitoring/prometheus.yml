# Scrapes three nodes on this machine. The dashboard and the alert rules rely on the names of the
# jobs. The label `ledger` tells clusters apart: give each cluster a value of its own.
global:
  scrape_interval: 15s
  evaluation_interval: 15s

rule_files:
  - alerts.yml
  # If you run the Stripe worker:
  # - worker-alerts.yml

scrape_configs:
  - job_name: billingd
    # With TLS:
    # scheme: https
    # tls_config: { ca_file: ca.crt }
    # With TLS or roles, a token with the role `reader`:
    # authorization: { credentials_file: prometheus.token }
    static_configs:
      - targets: ["127.0.0.1:8101", "127.0.0.1:8102", "127.0.0.1:8103"]
        labels: { ledger: local }

  # If you run the Stripe worker, list the --http-listen address of each one.
  - job_name: billing-worker
    static_configs:
      - targets: []
        labels: { ledger: local }

  # The node exporters of the machines with billingd-backup.timer or billingd-reconcile.timer.
  - job_name: billingd-tasks
    params: { "collect[]": [textfile] }
    static_configs:
      - targets: ["127.0.0.1:9100"]
        labels: { ledger: local }
