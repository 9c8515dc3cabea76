# Alert rules for the Stripe worker. Load them together with alerts.yml, whose recording rules they
# read. Test a change with `promtool test rules worker-alerts.test.yml`.
groups:
  - name: billingd-workers
    rules:
      # BillingdRunStalled is silent while BillingdInvoicesNeedPerson reports one of these reasons.
      - record: ledger_reason:billingd_invoices_held_back:max
        expr: ledger_reason:billingd_invoices_needing_person:max{reason=~"no_worker|other_account"}

      - alert: BillingdWorkerDown
        expr: up{job="billing-worker"} == 0
        for: 2m
        labels: { severity: critical }
        annotations:
          summary: Prometheus cannot scrape the worker {{ $labels.instance }}.
          description: Its charges, webhooks and HTTP API may have ended. Read its last log line.
          runbook_url: file:///usr/share/doc/billingd/docs/stripe/reference/alerts.md#billingdworkerdown

      - alert: BillingdAccountRefused
        expr: increase(billingd_worker_account_errors_total[15m]) > 0
        labels: { severity: critical }
        annotations:
          summary: The provider refuses the key or the account of {{ $labels.instance }}.
          description: >-
            The worker's log has the error. It goes on by itself once the account works, or its
            key file has a valid key.
          runbook_url: file:///usr/share/doc/billingd/docs/stripe/reference/alerts.md#billingdaccountrefused

      - alert: BillingdSecretFileRefused
        expr: billingd_worker_secret_file_refused == 1
        for: 5m
        labels: { severity: critical }
        annotations:
          summary: "{{ $labels.instance }} keeps its previous {{ $labels.secret }}."
          description: >-
            The worker's log says why it does not use the file. Correct the file before the previous
            secret expires, and before the worker restarts: a start does not compare the accounts.
          runbook_url: file:///usr/share/doc/billingd/docs/stripe/reference/alerts.md#billingdsecretfilerefused

      - alert: BillingdApiFailing
        expr: |
          sum by (ledger, route) (rate(billingd_api_calls_total{result=~"unavailable|abandoned"}[5m]))
          / sum by (ledger, route) (rate(billingd_api_calls_total[5m])) > 0.1
        for: 5m
        labels: { severity: critical }
        annotations:
          summary: "{{ $value | humanizePercentage }} of the {{ $labels.route }} calls get 503 or no answer."
          description: >-
            billingd_api_calls_waiting shows whether they wait for the provider or the ledger.
            `billingctl doctor` shows a pause.
          runbook_url: file:///usr/share/doc/billingd/docs/stripe/reference/alerts.md#billingdapifailing

      - alert: BillingdSearchRefused
        expr: increase(billingd_gate_searches_refused_total[1h]) > 0
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.instance }} cannot search for the payments of guests."
          description: >-
            Stripe refuses its search, so its charges wait.
            Its log says why. If no guest pays your invoices, pass --skip-search.
          runbook_url: file:///usr/share/doc/billingd/docs/stripe/reference/alerts.md#billingdsearchrefused

      - alert: BillingdWorkerNotReady
        expr: billingd_worker_ready == 0
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: The worker {{ $labels.instance }} charges nothing.
          description: >-
            Its /readyz says whether it waits for the provider, the cluster or the database. Its log
            has the error.
          runbook_url: file:///usr/share/doc/billingd/docs/stripe/reference/alerts.md#billingdworkernotready

      - alert: BillingdSourceDown
        expr: billingd_worker_source_up == 0
        for: 10m
        labels: { severity: critical }
        annotations:
          summary: The worker {{ $labels.instance }} cannot read or write its database.
          description: >-
            New invoices do not reach the ledger, and this worker charges nothing. Its log has the
            error; `billingctl source check` tests billing.toml.
          runbook_url: file:///usr/share/doc/billingd/docs/stripe/reference/alerts.md#billingdsourcedown

      - alert: BillingdSourceRowsHeld
        expr: billingd_worker_source_problems > 0
        for: 30m
        labels: { severity: warning }
        annotations:
          summary: Rows of the database need an operator.
          description: >-
            The log of {{ $labels.instance }} names each row once, with the reason. `billing-worker
            reconcile --since 30d --source FILE` lists the differences.
          runbook_url: file:///usr/share/doc/billingd/docs/stripe/reference/alerts.md#billingdsourcerowsheld

      - alert: BillingdProviderFailing
        # `rejected` is no failure: one deleted customer or removed card can cause every request of
        # a quiet hour. A refusal of the whole account raises BillingdAccountRefused.
        expr: |
          sum by (ledger) (rate(billingd_gate_requests_total{
            answer=~"unclear|no_response|not_connected|key_refused"}[5m]))
          / sum by (ledger) (rate(billingd_gate_requests_total[5m])) > 0.1
        for: 10m
        labels: { severity: critical }
        annotations:
          summary: "{{ $value | humanizePercentage }} of the requests to the provider fail."
          description: >-
            Read a worker's log and the provider's status page. `billingctl cluster pause-charges
            --reason TEXT` stops new attempts.
          runbook_url: file:///usr/share/doc/billingd/docs/stripe/reference/alerts.md#billingdproviderfailing

      - alert: BillingdProviderLimitsRate
        expr: |
          sum by (ledger) (rate(billingd_gate_requests_total{answer="rate_limited"}[5m]))
          / sum by (ledger) (rate(billingd_gate_requests_total[5m])) > 0.05
        for: 15m
        labels: { severity: warning }
        annotations:
          summary: The provider answers {{ $value | humanizePercentage }} of the requests with 429.
          description: Lower --rate, so that all workers together stay below the account's limit.
          runbook_url: file:///usr/share/doc/billingd/docs/stripe/reference/alerts.md#billingdproviderlimitsrate

      - alert: BillingdWebhooksRefused
        expr: |
          sum by (ledger) (rate(billingd_gate_webhooks_total{result!~"recorded|ignored"}[15m]))
          / sum by (ledger) (rate(billingd_gate_webhooks_total[15m])) > 0.5
        for: 30m
        labels: { severity: warning }
        annotations:
          summary: The workers refuse most webhook events.
          description: >-
            Search a worker's log for `webhook refused`. After bad signatures, check the signing
            secret and the worker's clock.
          runbook_url: file:///usr/share/doc/billingd/docs/stripe/reference/alerts.md#billingdwebhooksrefused

  # BillingdTaskFailed and BillingdTaskOverdue of alerts.yml also watch the daily reconcile.
  - name: billingd-reconcile
    rules:
      - record: billingd_task_success_timestamp_seconds
        expr: |
          label_replace(
            max by (namespace, cronjob) (
              kube_cronjob_status_last_successful_time{cronjob="billingd-reconcile"}
              or 0 * kube_cronjob_status_last_schedule_time{cronjob="billingd-reconcile"}),
            "task", "$1", "cronjob", "billingd-(.*)")

      - alert: BillingdFindingsWithoutInvoice
        expr: |
          max by (ledger) (billingd_findings_without_invoice
            and on (ledger, instance) ledger_instance:billingd_applied_index:top) > 0
        for: 15m
        labels: { severity: warning }
        annotations:
          summary: "Differences that belong to no invoice of the ledger: {{ $value }}."
          description: "`billing-worker reconcile --since 7d` shows the next step for each."
          runbook_url: file:///usr/share/doc/billingd/docs/stripe/reference/alerts.md#billingdfindingswithoutinvoice

      - alert: BillingdTaskNotReported
        expr: |
          absent(billingd_task_success_timestamp_seconds{task="reconcile"})
          and on () (billingd_worker_ready or up{job="billing-worker"})
        for: 2d
        labels: { severity: warning }
        annotations:
          summary: Prometheus has seen no {{ $labels.task }} for two days.
          description: >-
            Enable billingd-{{ $labels.task }}.timer, and scrape the node exporter of its machine.
            On Kubernetes, scrape kube-state-metrics.
          runbook_url: file:///usr/share/doc/billingd/docs/stripe/reference/alerts.md#billingdtasknotreported
