# Alert rules for billingd. `critical` should wake an engineer; `warning` can wait for the morning.
# Test a change with `promtool test rules alerts.test.yml`.
groups:
  - name: billingd-ledger
    rules:
      # Every node reports the ledger. The rules read the node that has applied the most, because a
      # node that is cut off reports old counts.
      - record: ledger_instance:billingd_applied_index:top
        expr: topk by (ledger) (1, billingd_applied_index)

      # A cluster names no reasons until its upgrade to 0.5 is finished. Its reviews count meanwhile.
      - record: ledger_reason:billingd_invoices_needing_person:max
        expr: |
          max by (ledger, reason) (billingd_invoices_needing_person
            and on (ledger, instance) ledger_instance:billingd_applied_index:top)
          or on (ledger) label_replace(max by (ledger) (billingd_invoices{status="REVIEW"}
            and on (ledger, instance) ledger_instance:billingd_applied_index:top),
            "reason", "question", "", "")

      # A cluster before 0.6 lacks the second counter, so each of its unexpected payments counts.
      - alert: BillingdUnexpectedPayment
        expr: |
          max by (ledger) (billingd_charge_alarms_total)
            > min_over_time(
              max by (ledger) (billingd_charge_alarms_total and billingd_ready == 1)[1h:15s])
          unless on (ledger) max by (ledger) (billingd_excess_alarms_total)
            <= min_over_time(
              max by (ledger) (billingd_excess_alarms_total and billingd_ready == 1)[1h:15s])
        labels: { severity: critical }
        annotations:
          summary: The ledger recorded a payment that it did not expect, and an invoice is overpaid.
          description: >-
            A customer may have paid twice. `billingctl invoice list --needs-person` shows the
            next step. If more follow, run `billingctl cluster pause-charges --reason TEXT`.

      - alert: BillingdSelfCheckFailed
        expr: max by (ledger) (billingd_self_check_failures_total) > 0
        labels: { severity: critical }
        annotations:
          summary: The ledger began an attempt that it should have refused.
          description: >-
            This is a bug in billingd. Run `billingctl cluster pause-charges --reason TEXT`. The log
            of each node names the invoice, in a line with "self-check".

      - alert: BillingdInvoicesNeedPerson
        # An invoice that waits for its customer counts after a week.
        expr: |
          (ledger_reason:billingd_invoices_needing_person:max
            - max by (ledger, reason) (billingd_invoices_awaiting_customer
              and on (ledger, instance) ledger_instance:billingd_applied_index:top)
          or ledger_reason:billingd_invoices_needing_person:max) > 0
        for: 15m
        labels: { severity: warning }
        annotations:
          summary: "Invoices that need a person, for the reason {{ $labels.reason }}: {{ $value }}."
          description: "`billingctl invoice list --needs-person` shows the next step for each."

      - alert: BillingdFindingsWithoutInvoice
        expr: |
          max by (ledger) (billingd_findings_without_invoice
            and on (ledger, instance) ledger_instance:billingd_applied_index:top) > 0
        for: 15m
        labels: { severity: warning }
        annotations:
          summary: "Differences that belong to no invoice of the ledger: {{ $value }}."
          description: "`billing-worker reconcile --since 7d` shows the next step for each."

      - alert: BillingdInvoicesInDoubt
        expr: |
          max by (ledger) (billingd_invoice_oldest_age_seconds{status="IN_DOUBT"}
            and on (ledger, instance) ledger_instance:billingd_applied_index:top) > 3600
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: The outcome of a charge has been unknown for {{ $value | humanizeDuration }}.
          description: >-
            Check that the program that charges these invoices runs and reaches the provider.
            `billingctl charge list --in-doubt` lists them. Do not charge them by hand.

      # The next three rules are silent while BillingdInvoicesNeedPerson reports the same cause.
      - alert: BillingdRunStalled
        expr: |
          max by (ledger) (billingd_invoice_oldest_age_seconds{status="PENDING"}
            and on (ledger, instance) ledger_instance:billingd_applied_index:top) > 0
          unless on (ledger)
            changes(billingd_invoices{status=~"PAID|FAILED|WAITING"}[15m]) > 0
          unless on (ledger) ledger_reason:billingd_invoices_needing_person:max{
            reason=~"no_worker|other_account|charges_paused"} > 0
        for: 30m
        labels: { severity: warning }
        annotations:
          summary: Invoices are due, and none was paid for half an hour.
          description: >-
            Check that the program that charges these invoices runs, and read its log.
            `billingctl doctor` says whether the cluster refuses charges.

      - alert: BillingdChargesNotAllowed
        expr: |
          max by (ledger) (billingd_charges_allowed
            and on (ledger, instance) ledger_instance:billingd_applied_index:top) == 0
          unless on (ledger)
            ledger_reason:billingd_invoices_needing_person:max{reason="charges_paused"} > 0
          unless on (ledger) billingd_cluster_replaced == 1
        for: 30m
        labels: { severity: warning }
        annotations:
          summary: The cluster refuses all charges since its restore or bootstrap.
          description: >-
            Record the provider's payments that the ledger lacks, and then allow charges.
            `billingctl cluster allow-charges --help` has the steps.

      - alert: BillingdChargesPaused
        expr: |
          max by (ledger, provider) (billingd_provider_paused
            and on (ledger, instance) ledger_instance:billingd_applied_index:top) == 1
          unless on (ledger)
            ledger_reason:billingd_invoices_needing_person:max{reason="charges_paused"} > 0
        for: 1h
        labels: { severity: warning }
        annotations:
          summary: Charges through provider {{ $labels.provider }} have been paused for an hour.
          description: >-
            `billingctl audit read` shows who paused them and why. Resume them with `billingctl
            cluster resume-provider`, or with `resume-charges` for provider *.

  - name: billingd-nodes
    rules:
      - alert: BillingdUnavailable
        expr: count by (ledger) (up{job="billingd"}) unless on (ledger) billingd_ready == 1
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: Prometheus sees no ready node. Without one, no invoice can be charged.
          description: >-
            Start the missing nodes with their data folders, and check the network between them.
            /readyz of each node gives its reason. Do not bootstrap a new cluster. Restore from
            a standby only if those machines are gone for good.

      - alert: BillingdNoVoterToSpare
        expr: |
          sum by (ledger) (billingd_ready * billingd_is_voter)
            == floor((max by (ledger) (billingd_voters
              and on (ledger, instance) ledger_instance:billingd_applied_index:top) > 1) / 2) + 1
        for: 15m
        labels: { severity: critical }
        annotations:
          summary: The cluster stops if one more voter fails.
          description: >-
            Restart no healthy node. `billingctl cluster members` shows the missing voter: start it,
            or replace it.

      - alert: BillingdNodeDown
        expr: up{job="billingd"} == 0
        for: 2m
        labels: { severity: warning }
        annotations:
          summary: Prometheus cannot scrape {{ $labels.instance }}.
          description: >-
            Read the node's last log line. If the node runs, check the token and the certificates of
            Prometheus.

      - alert: BillingdNodeNotReady
        expr: billingd_ready == 0 and on (ledger) billingd_ready == 1
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.instance }} is not ready, while other nodes are."
          description: >-
            Its /readyz gives the reason. Check its network to the other nodes, and its disk.

      - alert: BillingdMemberLags
        expr: max by (ledger, member) (billingd_member_lag_entries) > 10000
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: Node {{ $labels.member }} lacks {{ $value }} log entries.
          description: Check its disk and its network with `billingctl doctor`.

      - alert: BillingdStandbyLags
        expr: max by (ledger, member) (billingd_standby_lag_seconds) > 60
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: The standby, node {{ $labels.member }}, is {{ $value | humanizeDuration }} behind.
          description: >-
            A restore from it would lose that time. Check that it runs, its disk and its network.
            It catches up by itself, and charges do not wait for it.

      - alert: BillingdFrequentElections
        expr: max by (ledger) (increase(billingd_leader_changes_total[15m])) > 4
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: The leader changes again and again.
          description: >-
            Look for slow syncs, lost packets and a lack of CPU. On a slow network, raise
            --election-timeout-max.

      - alert: BillingdSlowDisk
        expr: histogram_quantile(0.99, rate(billingd_fsync_duration_seconds_bucket[5m])) > 0.1
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: >-
            Syncs on {{ $labels.instance }} take {{ $value | humanizeDuration }} at the 99th
            percentile.
          description: >-
            Every commit waits for the disks of a majority. Stop other users of this disk, or move
            the data folder to a faster one.

      - alert: BillingdDiskHangs
        expr: billingd_fsync_running_seconds > 30
        labels: { severity: critical }
        annotations:
          summary: A write on {{ $labels.instance }} has not returned for {{ $value | humanizeDuration }}.
          description: >-
            This node confirms no change. Restart no other node, and repair or replace its disk.

      - alert: BillingdDiskFull
        expr: billingd_disk_full == 1
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: The disk of {{ $labels.instance }} has no room for new work.
          description: >-
            Free space or enlarge the disk. Delete no file in the data folder. The node continues by
            itself.

      - alert: BillingdDiskFilling
        expr: |
          billingd_disk_free_bytes / billingd_disk_size_bytes < 0.1
          or billingd_snapshot_postponed == 1
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: The disk of {{ $labels.instance }} is almost full, or too small for a snapshot.
          description: >-
            Free space or enlarge the disk. `billingctl doctor` says when it will be full.

      - alert: BillingdDamageFound
        # The second part notices damage that a node has found before its first scrape.
        expr: |
          increase(billingd_damage_found_total[1h]) > 0
          or (billingd_damage_found_total > 0 unless billingd_damage_found_total offset 1h > 0)
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.instance }} has found damage on its disk."
          description: >-
            `billingctl doctor` says whether the node has repaired it. Check that disk, and replace
            the node if it happens again.

      - alert: BillingdLogDamaged
        expr: billingd_log_damaged == 1
        labels: { severity: critical }
        annotations:
          summary: "{{ $labels.instance }} has a damaged log, and may not start again."
          description: >-
            Do not restart it. Make a backup, then replace the node while it runs.

      - alert: BillingdArchiveDamaged
        expr: billingd_archive_damaged == 1
        for: 1h
        labels: { severity: critical }
        annotations:
          summary: "{{ $labels.instance }} has not repaired its archive within an hour."
          description: >-
            Its lists and backups fail. `billingctl doctor` says what the repair waits for.

      - alert: BillingdMemoryHigh
        expr: process_resident_memory_bytes / billingd_memory_limit_bytes > 0.9
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: >-
            {{ $labels.instance }} uses {{ $value | humanizePercentage }} of its memory limit.
          description: >-
            At the limit, a leader refuses new invoices. Charge the open invoices first, or add
            memory and raise --memory-max.

      - alert: BillingdClockOff
        expr: billingd_clock_correction_seconds != 0
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: The clock of {{ $labels.instance }} differs from the majority's.
          description: Check NTP on that machine. No invoice is charged twice meanwhile.

      - alert: BillingdCertificateExpires
        expr: billingd_certificate_expiry_timestamp_seconds - time() < 14 * 86400
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: >-
            The {{ $labels.certificate }} certificate of {{ $labels.instance }} expires within 14
            days.
          description: >-
            Issue a new certificate, and replace the files. The process reloads them without a
            restart.

      - alert: BillingdAccessDiffers
        expr: count by (ledger) (count by (ledger, authorities, tokens) (billingd_access_info)) > 1
        for: 15m
        labels: { severity: warning }
        annotations:
          summary: The nodes accept different tokens or CAs, so a revoked one may still work.
          description: >-
            `billingctl doctor` names them. Copy the right token file and ca.crt to every node.

      - alert: BillingdClusterReplaced
        expr: max by (ledger) (billingd_cluster_replaced) == 1
        labels: { severity: critical }
        annotations:
          summary: An old cluster has stopped, because a later restore has replaced it.
          description: >-
            Disable its nodes and each program that charges through them, and give it no new key.
            Point applications and webhooks at the restored cluster. `billingctl doctor` at an old
            node names its address.

      - alert: BillingdClustersMixed
        expr: >-
          count by (ledger) (count by (ledger, cluster_id) (billingd_node_info)) > 1
          unless on (ledger) billingd_cluster_replaced == 1
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: Nodes of different clusters have the same label `ledger`.
          description: >-
            One cluster can hide the alerts of the other. Give each its own value in the scrape
            configuration.

  - name: billingd-workers
    rules:
      - alert: BillingdWorkerDown
        expr: up{job="billing-worker"} == 0
        for: 2m
        labels: { severity: critical }
        annotations:
          summary: Prometheus cannot scrape the worker {{ $labels.instance }}.
          description: Its charges, webhooks and HTTP API may have ended. Read its last log line.

      - alert: BillingdAccountRefused
        expr: increase(billingd_worker_account_errors_total[15m]) > 0
        labels: { severity: critical }
        annotations:
          summary: The provider refuses the key or the account of {{ $labels.instance }}.
          description: >-
            The worker's log has the error. It goes on by itself once the account works, or its
            key file has a valid key.

      - alert: BillingdSecretFileRefused
        expr: billingd_worker_secret_file_refused == 1
        for: 5m
        labels: { severity: critical }
        annotations:
          summary: "{{ $labels.instance }} keeps its previous {{ $labels.secret }}."
          description: >-
            The worker's log says why it does not use the file. Correct the file before the previous
            secret expires, and before the worker restarts: a start does not compare the accounts.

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

      - alert: BillingdSearchRefused
        expr: increase(billingd_gate_searches_refused_total[1h]) > 0
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.instance }} cannot search for the payments of guests."
          description: >-
            Stripe refuses its search, so it lists the account's newest 10,000 payments instead.
            Its log says why. If no guest pays your invoices, pass --skip-search.

      - alert: BillingdWorkerNotReady
        expr: billingd_worker_ready == 0
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: The worker {{ $labels.instance }} charges nothing.
          description: >-
            Its /readyz says whether it waits for the provider, the cluster or the database. Its log
            has the error.

      - alert: BillingdSourceDown
        expr: billingd_worker_source_up == 0
        for: 10m
        labels: { severity: critical }
        annotations:
          summary: The worker {{ $labels.instance }} cannot read or write its database.
          description: >-
            New invoices do not reach the ledger, and this worker charges nothing. Its log has the
            error; `billingctl source check` tests billing.toml.

      - alert: BillingdSourceRowsHeld
        expr: billingd_worker_source_problems > 0
        for: 30m
        labels: { severity: warning }
        annotations:
          summary: Rows of the database need an operator.
          description: >-
            The log of {{ $labels.instance }} names each row once, with the reason. `billing-worker
            reconcile --since 30d --source FILE` lists the differences.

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

      - alert: BillingdProviderLimitsRate
        expr: |
          sum by (ledger) (rate(billingd_gate_requests_total{answer="rate_limited"}[5m]))
          / sum by (ledger) (rate(billingd_gate_requests_total[5m])) > 0.05
        for: 15m
        labels: { severity: warning }
        annotations:
          summary: The provider answers {{ $value | humanizePercentage }} of the requests with 429.
          description: Lower --rate, so that all workers together stay below the account's limit.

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

  # The daily backup and the daily reconcile. The package reports them through the node exporter.
  # On Kubernetes, the first two rules derive the same metrics from kube-state-metrics.
  - name: billingd-tasks
    rules:
      - record: billingd_task_success_timestamp_seconds
        expr: |
          label_replace(
            max by (namespace, cronjob) (
              kube_cronjob_status_last_successful_time{cronjob=~"billingd-(backup|reconcile)"}
              or 0 * kube_cronjob_status_last_schedule_time{cronjob=~"billingd-(backup|reconcile)"}),
            "task", "$1", "cronjob", "billingd-(.*)")

      - record: billingd_task_failed
        expr: |
          (billingd_task_success_timestamp_seconds < bool on (namespace, cronjob) group_left
            max by (namespace, cronjob) (kube_cronjob_status_last_schedule_time))
          unless on (namespace, cronjob) kube_cronjob_status_active > 0

      - alert: BillingdTaskFailed
        expr: billingd_task_failed == 1
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: The last {{ $labels.task }} failed.
          description: >-
            Read the log of the unit or the CronJob billingd-{{ $labels.task }}.
            {{ if eq $labels.task "reconcile" }}It also fails when it finds a difference between the
            ledger and the provider.{{ end }}

      - alert: BillingdTaskOverdue
        expr: |
          time() - max by (ledger, namespace, task) (billingd_task_success_timestamp_seconds)
            > 50 * 3600
        for: 1h
        labels: { severity: warning }
        annotations:
          summary: No {{ $labels.task }} has succeeded for two days.
          description: >-
            Check that the timer or the CronJob billingd-{{ $labels.task }} is active, and read the
            log of its last run.

      # Only a cluster with workers has a reconcile.
      - alert: BillingdTaskNotReported
        expr: |
          absent(billingd_task_success_timestamp_seconds{task="backup"})
          or (absent(billingd_task_success_timestamp_seconds{task="reconcile"})
            and on () (billingd_worker_ready or up{job="billing-worker"}))
        for: 2d
        labels: { severity: warning }
        annotations:
          summary: Prometheus has seen no {{ $labels.task }} for two days.
          description: >-
            Enable billingd-{{ $labels.task }}.timer, and scrape the node exporter of its machine.
            On Kubernetes, scrape kube-state-metrics.
