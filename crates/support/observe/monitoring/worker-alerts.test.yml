# Tests of worker-alerts.yml: `promtool test rules worker-alerts.test.yml`. Each test lists all
# alerts that fire. The cluster `ok` is close to the same trouble, and must stay silent.
rule_files: [alerts.yml, worker-alerts.yml]
evaluation_interval: 1m
tests:
  - name: a run that no worker takes raises one alert
    interval: 1m
    input_series:
      - series: billingd_applied_index{ledger="ill", instance="1"}
        values: 50+0x40
      - series: billingd_invoice_oldest_age_seconds{ledger="ill", instance="1", status="PENDING"}
        values: 60+60x40
      - series: billingd_invoices_needing_person{ledger="ill", instance="1", reason="no_worker"}
        values: 9+0x40
    promql_expr_test:
      - expr: count by (alertname, ledger) (ALERTS{alertstate="firing"})
        eval_time: 35m
        exp_samples:
          - { labels: '{alertname="BillingdInvoicesNeedPerson", ledger="ill"}', value: 1 }

  - name: a broken source and held rows alert, and a short outage does not
    interval: 1m
    input_series:
      - series: billingd_worker_source_up{ledger="ill", instance="w"}
        values: 0+0x90
      - series: billingd_worker_source_problems{ledger="ill", instance="w"}
        values: 2+0x90
      - series: billingd_worker_source_up{ledger="ok", instance="w"}
        values: 1+0x27 0+0x5 1+0x50
      - series: billingd_worker_source_problems{ledger="ok", instance="w"}
        values: 0+0x27 1+0x5 0+0x50
    promql_expr_test:
      - expr: count by (alertname, ledger) (ALERTS{alertstate="firing"})
        eval_time: 32m
        exp_samples:
          - { labels: '{alertname="BillingdSourceDown", ledger="ill"}', value: 1 }
          - { labels: '{alertname="BillingdSourceRowsHeld", ledger="ill"}', value: 1 }

  - name: a provider in trouble alerts, and declines by banks do not
    interval: 1m
    input_series:
      - series: billingd_worker_ready{ledger="ill", instance="w"}
        values: 0+0x90
      - series: billingd_gate_requests_total{ledger="ill", instance="w", answer="charged"}
        values: 0+70x90
      - series: billingd_gate_requests_total{ledger="ill", instance="w", answer="no_response"}
        values: 0+20x90
      - series: billingd_gate_requests_total{ledger="ill", instance="w", answer="rate_limited"}
        values: 0+10x90
      - series: billingd_gate_webhooks_total{ledger="ill", instance="w", result="bad_signature"}
        values: 0+1x90
      - series: billingd_worker_ready{ledger="ok", instance="w"}
        values: 1+0x90
      - series: billingd_gate_requests_total{ledger="ok", instance="w", answer="declined"}
        values: 0+90x90
      - series: billingd_gate_requests_total{ledger="ok", instance="w", answer="no_response"}
        values: 0+8x90
      - series: billingd_gate_requests_total{ledger="ok", instance="w", answer="rate_limited"}
        values: 0+2x90
      - series: billingd_gate_webhooks_total{ledger="ok", instance="w", result="bad_signature"}
        values: 0+1x90
      - series: billingd_gate_webhooks_total{ledger="ok", instance="w", result="ignored"}
        values: 0+9x90
    promql_expr_test:
      - expr: count by (alertname, ledger) (ALERTS{alertstate="firing"})
        eval_time: 32m
        exp_samples:
          - { labels: '{alertname="BillingdWorkerNotReady", ledger="ill"}', value: 1 }
          - { labels: '{alertname="BillingdProviderFailing", ledger="ill"}', value: 1 }
          - { labels: '{alertname="BillingdProviderLimitsRate", ledger="ill"}', value: 1 }
          - { labels: '{alertname="BillingdWebhooksRefused", ledger="ill"}', value: 1 }

  - name: the provider rejects the only payer of a quiet hour, and no engineer is woken
    interval: 1m
    input_series:
      - series: billingd_gate_requests_total{ledger="ok", instance="w", answer="ok"}
        values: 0+1x60
      - series: billingd_gate_requests_total{ledger="ok", instance="w", answer="rejected"}
        values: 0+2x60
      - series: billingd_api_calls_total{ledger="ok", route="charge", result="refused"}
        values: 0+1x60
      - series: billingd_api_calls_total{ledger="ok", route="charge", result="unavailable"}
        values: 0+0x60
    promql_expr_test:
      - expr: count by (alertname, ledger) (ALERTS{alertstate="firing"})
        eval_time: 30m
        exp_samples: []

  - name: a refused key and a finding without an invoice alert once they last
    interval: 1m
    input_series:
      - series: billingd_worker_secret_file_refused{ledger="ill", instance="w", secret="provider_key"}
        values: 1+0x20
      - series: billingd_worker_secret_file_refused{ledger="ok", instance="w", secret="provider_key"}
        values: 0+0x17 1 1 1
      - series: billingd_applied_index{ledger="ill", instance="1"}
        values: 9+0x20
      - series: billingd_findings_without_invoice{ledger="ill", instance="1"}
        values: 2+0x20
      - series: billingd_applied_index{ledger="ok", instance="1"}
        values: 9+0x20
      - series: billingd_findings_without_invoice{ledger="ok", instance="1"}
        values: 0+0x20
    promql_expr_test:
      - expr: count by (alertname, ledger) (ALERTS{alertstate="firing"})
        eval_time: 20m
        exp_samples:
          - { labels: '{alertname="BillingdSecretFileRefused", ledger="ill"}', value: 1 }
          - { labels: '{alertname="BillingdFindingsWithoutInvoice", ledger="ill"}', value: 1 }

  - name: a worker is down or refused, or its API fails
    interval: 1m
    input_series:
      - series: up{job="billing-worker", ledger="ill", instance="w"}
        values: 0+0x20
      - series: up{job="billing-worker", ledger="ok", instance="w"}
        values: 1+0x20
      - series: billingd_worker_account_errors_total{ledger="ill", instance="w"}
        values: 0+1x20
      - series: billingd_worker_account_errors_total{ledger="ok", instance="w"}
        values: 3+0x20
      - series: billingd_gate_searches_refused_total{ledger="ill", instance="w"}
        values: 0+1x20
      - series: billingd_gate_searches_refused_total{ledger="ok", instance="w"}
        values: 3+0x20
      - series: billingd_api_calls_total{ledger="ill", route="charge", result="unavailable"}
        values: 0+2x20
      - series: billingd_api_calls_total{ledger="ill", route="events", result="ok"}
        values: 0+90x20
      - series: billingd_api_calls_total{ledger="ok", route="charge", result="unavailable"}
        values: 0+2x20
      - series: billingd_api_calls_total{ledger="ok", route="charge", result="declined"}
        values: 0+90x20
    promql_expr_test:
      - expr: count by (alertname, ledger) (ALERTS{alertstate="firing"})
        eval_time: 10m
        exp_samples:
          - { labels: '{alertname="BillingdWorkerDown", ledger="ill"}', value: 1 }
          - { labels: '{alertname="BillingdAccountRefused", ledger="ill"}', value: 1 }
          - { labels: '{alertname="BillingdApiFailing", ledger="ill"}', value: 1 }
          - { labels: '{alertname="BillingdSearchRefused", ledger="ill"}', value: 1 }

  - name: a missing reconcile counts only once a worker is seen
    interval: 1m
    input_series:
      - series: billingd_task_success_timestamp_seconds{ledger="ok", instance="1", task="backup"}
        values: 0+0x20
      - series: up{job="billing-worker", ledger="ok", instance="w"}
        values: _x10 1+0x10
    promql_expr_test:
      - expr: count by (alertname, task) (ALERTS)
        eval_time: 5m
        exp_samples: []
      - expr: count by (alertname, task) (ALERTS)
        eval_time: 15m
        exp_samples:
          - { labels: '{alertname="BillingdTaskNotReported", task="reconcile"}', value: 1 }

  - name: the CronJob of the reconcile is watched like that of the backup
    interval: 1m
    input_series:
      - series: kube_cronjob_status_last_schedule_time{namespace="ill", cronjob="billingd-backup"}
        values: 50+0x10
      - series: kube_cronjob_status_last_successful_time{namespace="ill", cronjob="billingd-backup"}
        values: 40+0x10
      - series: kube_cronjob_status_last_schedule_time{namespace="ill", cronjob="billingd-reconcile"}
        values: 50+0x10
      - series: kube_cronjob_status_last_schedule_time{namespace="ok", cronjob="billingd-backup"}
        values: 50+0x10
      - series: kube_cronjob_status_last_successful_time{namespace="ok", cronjob="billingd-backup"}
        values: 60+0x10
      - series: kube_cronjob_status_last_schedule_time{namespace="ok", cronjob="billingd-reconcile"}
        values: 50+0x10
      - series: kube_cronjob_status_active{namespace="ok", cronjob="billingd-reconcile"}
        values: 1+0x10
      - series: kube_cronjob_status_last_schedule_time{namespace="ok", cronjob="other"}
        values: 50+0x10
    promql_expr_test:
      - expr: count by (alertname, namespace, task) (ALERTS{alertstate="firing"})
        eval_time: 8m
        exp_samples:
          - { labels: '{alertname="BillingdTaskFailed", namespace="ill", task="backup"}', value: 1 }
          - { labels: '{alertname="BillingdTaskFailed", namespace="ill", task="reconcile"}', value: 1 }
