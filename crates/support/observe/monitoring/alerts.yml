# Alert rules for billingd. `critical` should wake an engineer; `warning` can wait for the morning.
# Each `runbook_url` leads to the manual that the package installs. docs/reference/alerts.md shows
# how to point the links at another copy. Test a change with `promtool test rules alerts.test.yml`.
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

      # The reasons that explain why due invoices are not charged. Other rule files may add some.
      - record: ledger_reason:billingd_invoices_held_back:max
        expr: ledger_reason:billingd_invoices_needing_person:max{reason="charges_paused"}

      # The second counter keeps the alert silent while no invoice has become overpaid.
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
          runbook_url: file:///usr/share/doc/billingd/docs/reference/alerts.md#billingdunexpectedpayment

      - alert: BillingdSelfCheckFailed
        expr: max by (ledger) (billingd_self_check_failures_total) > 0
        labels: { severity: critical }
        annotations:
          summary: The ledger began an attempt that it should have refused.
          description: >-
            This is a bug in billingd. Run `billingctl cluster pause-charges --reason TEXT`. The log
            of each node names the invoice, in a line with "self-check".
          runbook_url: file:///usr/share/doc/billingd/docs/reference/alerts.md#billingdselfcheckfailed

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
          runbook_url: file:///usr/share/doc/billingd/docs/reference/alerts.md#billingdinvoicesneedperson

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
          runbook_url: file:///usr/share/doc/billingd/docs/reference/alerts.md#billingdinvoicesindoubt

      # The next three rules are silent while BillingdInvoicesNeedPerson reports the same cause.
      - alert: BillingdRunStalled
        expr: |
          max by (ledger) (billingd_invoice_oldest_age_seconds{status="PENDING"}
            and on (ledger, instance) ledger_instance:billingd_applied_index:top) > 0
          unless on (ledger)
            changes(billingd_invoices{status=~"PAID|FAILED|WAITING"}[15m]) > 0
          unless on (ledger) ledger_reason:billingd_invoices_held_back:max > 0
        for: 30m
        labels: { severity: warning }
        annotations:
          summary: Invoices are due, and none was paid for half an hour.
          description: >-
            Check that the program that charges these invoices runs, and read its log.
            `billingctl doctor` says whether the cluster refuses charges.
          runbook_url: file:///usr/share/doc/billingd/docs/reference/alerts.md#billingdrunstalled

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
            Record the provider's payments that the ledger lacks, and after a restore also the
            transfers, cancellations and all else that was recorded by hand. Then allow charges.
            `billingctl cluster allow-charges --help` has the steps.
          runbook_url: file:///usr/share/doc/billingd/docs/reference/alerts.md#billingdchargesnotallowed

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
          runbook_url: file:///usr/share/doc/billingd/docs/reference/alerts.md#billingdchargespaused

  - name: billingd-own-charges
    rules:
      # An outage of seconds leaves outcomes unknown, so the rule has no `for`, and remembers an
      # outage for 15 minutes. The counter shows one that has begun and ended between two scrapes.
      # The last part does so for a counter that has only just appeared, which `increase` misses.
      - alert: BillingdPermissionsWithheld
        expr: |
          max by (ledger, provider) (
            max_over_time(billingd_provider_withheld[15m]) > 0
            or increase(billingd_own_refusals_total{reason="withheld"}[15m]) > 0
            or (billingd_own_refusals_total{reason="withheld"} > 0
              and count_over_time(billingd_own_refusals_total[15m])
                < on (ledger, instance) group_left count_over_time(billingd_ready[15m])))
        labels: { severity: warning }
        annotations:
          summary: >-
            Permissions for provider {{ $labels.provider }} are withheld, or were in the last 15
            minutes.
          description: >-
            Many recent outcomes were unknown. Read your application's log and the provider's
            status page. Charges continue by themselves once the provider answers its probes.
            `billingctl doctor` says whether they have. Charge nobody by hand.
          runbook_url: file:///usr/share/doc/billingd/docs/reference/alerts.md#billingdpermissionswithheld

      # A few failures at the start of a run must last to count. More than 50 among the newest 100
      # charges count for 15 minutes, because a fast run soon replaces them with its next charges.
      # Any node counts, because one that has restarted may have forgotten the failures. Only a node
      # that is cut off does not.
      - alert: BillingdChargesFailing
        expr: |
          max by (ledger, provider) (
            (billingd_provider_failing == 1
              or max_over_time(billingd_provider_recent_failures[15m]) > 50)
            unless on (ledger, instance) max_over_time(billingd_ready[5m]) == 0)
        for: 2m
        labels: { severity: critical }
        annotations:
          summary: Most recent charges through provider {{ $labels.provider }} have failed.
          description: >-
            They were declined or not sent, or their outcome is unknown. Read your application's log
            and the provider's status page. `billingctl cluster pause-charges --reason TEXT` stops
            new attempts.
          runbook_url: file:///usr/share/doc/billingd/docs/reference/alerts.md#billingdchargesfailing

      # A node lacks the second metric while its --silence-max is off, and by default before the
      # first call.
      - alert: BillingdApplicationSilent
        expr: |
          max by (ledger) (billingd_application_silent_seconds
            and on (ledger, instance) ledger_instance:billingd_applied_index:top)
          >= min by (ledger) (billingd_application_silence_max_seconds)
        for: 1m
        labels: { severity: warning }
        annotations:
          summary: No application has asked to charge for {{ $value | humanizeDuration }}.
          description: >-
            Check that your charge job runs, and read its log. billingd cannot list the invoices
            that it has never seen.
          runbook_url: file:///usr/share/doc/billingd/docs/reference/alerts.md#billingdapplicationsilent

      # BillingdInvoicesInDoubt leaves out the attempts that wait for their look-up. This rule does not.
      - alert: BillingdManyOutcomesUnknown
        expr: |
          max by (ledger) (billingd_outcomes_long_unknown
            and on (ledger, instance) ledger_instance:billingd_applied_index:top) >= 10
        for: 1m
        labels: { severity: warning }
        annotations:
          summary: The outcomes of {{ $value }} charges have been unknown for an hour or more.
          description: >-
            Read the errors of `send` in your application's log, and keep the application calling.
            `billingctl charge list --in-doubt` lists them. Charge nobody by hand.
          runbook_url: file:///usr/share/doc/billingd/docs/reference/alerts.md#billingdmanyoutcomesunknown

      - alert: BillingdNoPaymentNews
        expr: |
          max by (ledger) (billingd_payment_news_missing_seconds
            and on (ledger, instance) ledger_instance:billingd_applied_index:top) >= 35 * 86400
        for: 1m
        labels: { severity: warning }
        annotations:
          summary: >-
            Invoices get paid, but no webhook and no export has arrived for
            {{ $value | humanizeDuration }}.
          description: >-
            billingd cannot see returns and chargebacks. Check that your provider's webhooks reach
            `report_payment`, and give an export of that time to `billingctl charge resolve --file`.
          runbook_url: file:///usr/share/doc/billingd/docs/reference/alerts.md#billingdnopaymentnews

      # Each answer sets the metric back, so a busy run keeps it near 0. After five minutes, an
      # answer would be too old for a permission. Any node counts, because one that has restarted may
      # have forgotten the tickets. Only a node that is cut off does not.
      - alert: BillingdLookUpUnanswered
        expr: |
          max by (ledger, provider) (billingd_look_up_unanswered_seconds
            unless on (ledger, instance) max_over_time(billingd_ready[5m]) == 0) >= 300
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: The look-up of provider {{ $labels.provider }} does not answer, so nothing is charged.
          description: >-
            Read the look-up's errors in your application's log, and let it call again.
            `billingctl doctor` names an invoice that waits.
          runbook_url: file:///usr/share/doc/billingd/docs/reference/alerts.md#billingdlookupunanswered

      - alert: BillingdLookUpMissedPayment
        expr: |
          max by (ledger, provider) (billingd_look_up_missed_payments
            and on (ledger, instance) ledger_instance:billingd_applied_index:top) > 0
        labels: { severity: warning }
        annotations:
          summary: The look-up of provider {{ $labels.provider }} has missed a known payment.
          description: >-
            It may search in the wrong place, so its "no payment" ends no attempt any more.
            `billingctl doctor` names the invoice, and the command for your answer.
          runbook_url: file:///usr/share/doc/billingd/docs/reference/alerts.md#billingdlookupmissedpayment

      - alert: BillingdLedgerLostEntries
        expr: |
          max by (ledger) (billingd_ledger_lost_entries
            and on (ledger, instance) ledger_instance:billingd_applied_index:top) == 1
        labels: { severity: critical }
        annotations:
          summary: The ledger has lost entries, as after a rollback of its disks.
          description: >-
            A look-up has found a payment under a reference that the ledger had not issued. Transfers
            and cancellations may be lost too. Run `billingctl cluster pause-charges --reason TEXT`,
            and then `billingctl doctor`.
          runbook_url: file:///usr/share/doc/billingd/docs/reference/alerts.md#billingdledgerlostentries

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
          runbook_url: file:///usr/share/doc/billingd/docs/reference/alerts.md#billingdunavailable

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
          runbook_url: file:///usr/share/doc/billingd/docs/reference/alerts.md#billingdnovotertospare

      - alert: BillingdNodeDown
        expr: up{job="billingd"} == 0
        for: 2m
        labels: { severity: warning }
        annotations:
          summary: Prometheus cannot scrape {{ $labels.instance }}.
          description: >-
            Read the node's last log line. If the node runs, check the token and the certificates of
            Prometheus.
          runbook_url: file:///usr/share/doc/billingd/docs/reference/alerts.md#billingdnodedown

      - alert: BillingdNodeNotReady
        expr: billingd_ready == 0 and on (ledger) billingd_ready == 1
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.instance }} is not ready, while other nodes are."
          description: >-
            Its /readyz gives the reason. Check its network to the other nodes, and its disk.
          runbook_url: file:///usr/share/doc/billingd/docs/reference/alerts.md#billingdnodenotready

      - alert: BillingdMemberLags
        expr: max by (ledger, member) (billingd_member_lag_entries) > 10000
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: Node {{ $labels.member }} lacks {{ $value }} log entries.
          description: Check its disk and its network with `billingctl doctor`.
          runbook_url: file:///usr/share/doc/billingd/docs/reference/alerts.md#billingdmemberlags

      - alert: BillingdStandbyLags
        expr: max by (ledger, member) (billingd_standby_lag_seconds) > 60
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: The standby, node {{ $labels.member }}, is {{ $value | humanizeDuration }} behind.
          description: >-
            A restore from it would lose that time. Check that it runs, its disk and its network.
            It catches up by itself, and charges do not wait for it.
          runbook_url: file:///usr/share/doc/billingd/docs/reference/alerts.md#billingdstandbylags

      - alert: BillingdFrequentElections
        expr: max by (ledger) (increase(billingd_leader_changes_total[15m])) > 4
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: The leader changes again and again.
          description: >-
            Look for slow syncs, lost packets and a lack of CPU. On a slow network, raise
            --election-timeout-max.
          runbook_url: file:///usr/share/doc/billingd/docs/reference/alerts.md#billingdfrequentelections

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
          runbook_url: file:///usr/share/doc/billingd/docs/reference/alerts.md#billingdslowdisk

      - alert: BillingdDiskHangs
        expr: billingd_fsync_running_seconds > 30
        labels: { severity: critical }
        annotations:
          summary: A write on {{ $labels.instance }} has not returned for {{ $value | humanizeDuration }}.
          description: >-
            This node confirms no change. Restart no other node, and repair or replace its disk.
          runbook_url: file:///usr/share/doc/billingd/docs/reference/alerts.md#billingddiskhangs

      - alert: BillingdDiskFull
        expr: billingd_disk_full == 1
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: The disk of {{ $labels.instance }} has no room for new work.
          description: >-
            Free space or enlarge the disk. Delete no file in the data folder. The node continues by
            itself.
          runbook_url: file:///usr/share/doc/billingd/docs/reference/alerts.md#billingddiskfull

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
          runbook_url: file:///usr/share/doc/billingd/docs/reference/alerts.md#billingddiskfilling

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
          runbook_url: file:///usr/share/doc/billingd/docs/reference/alerts.md#billingddamagefound

      - alert: BillingdLogDamaged
        expr: billingd_log_damaged == 1
        labels: { severity: critical }
        annotations:
          summary: "{{ $labels.instance }} has a damaged log, and may not start again."
          description: >-
            Do not restart it. Make a backup, then replace the node while it runs.
          runbook_url: file:///usr/share/doc/billingd/docs/reference/alerts.md#billingdlogdamaged

      - alert: BillingdArchiveDamaged
        expr: billingd_archive_damaged == 1
        for: 1h
        labels: { severity: critical }
        annotations:
          summary: "{{ $labels.instance }} has not repaired its archive within an hour."
          description: >-
            Its lists and backups fail. `billingctl doctor` says what the repair waits for.
          runbook_url: file:///usr/share/doc/billingd/docs/reference/alerts.md#billingdarchivedamaged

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
          runbook_url: file:///usr/share/doc/billingd/docs/reference/alerts.md#billingdmemoryhigh

      - alert: BillingdClockOff
        expr: billingd_clock_correction_seconds != 0
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: The clock of {{ $labels.instance }} differs from the majority's.
          description: Check NTP on that machine. No invoice is charged twice meanwhile.
          runbook_url: file:///usr/share/doc/billingd/docs/reference/alerts.md#billingdclockoff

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
          runbook_url: file:///usr/share/doc/billingd/docs/reference/alerts.md#billingdcertificateexpires

      - alert: BillingdAccessDiffers
        expr: count by (ledger) (count by (ledger, authorities, tokens) (billingd_access_info)) > 1
        for: 15m
        labels: { severity: warning }
        annotations:
          summary: The nodes accept different tokens or CAs, so a revoked one may still work.
          description: >-
            `billingctl doctor` names them. Copy the right token file and ca.crt to every node.
          runbook_url: file:///usr/share/doc/billingd/docs/reference/alerts.md#billingdaccessdiffers

      - alert: BillingdClusterReplaced
        expr: max by (ledger) (billingd_cluster_replaced) == 1
        labels: { severity: critical }
        annotations:
          summary: An old cluster has stopped, because a later restore has replaced it.
          description: >-
            Disable its nodes and each program that charges through them, and give it no new key.
            Point applications and webhooks at the restored cluster. `billingctl doctor` at an old
            node names its address.
          runbook_url: file:///usr/share/doc/billingd/docs/reference/alerts.md#billingdclusterreplaced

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
          runbook_url: file:///usr/share/doc/billingd/docs/reference/alerts.md#billingdclustersmixed

  # The daily tasks. The package reports them through the node exporter. On Kubernetes, the first
  # two rules derive the same metrics from kube-state-metrics.
  - name: billingd-tasks
    rules:
      - record: billingd_task_success_timestamp_seconds
        expr: |
          label_replace(
            max by (namespace, cronjob) (
              kube_cronjob_status_last_successful_time{cronjob="billingd-backup"}
              or 0 * kube_cronjob_status_last_schedule_time{cronjob="billingd-backup"}),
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
          description: Read the log of the unit or the CronJob billingd-{{ $labels.task }}.
          runbook_url: file:///usr/share/doc/billingd/docs/reference/alerts.md#billingdtaskfailed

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
          runbook_url: file:///usr/share/doc/billingd/docs/reference/alerts.md#billingdtaskoverdue

      - alert: BillingdTaskNotReported
        expr: absent(billingd_task_success_timestamp_seconds{task="backup"})
        for: 2d
        labels: { severity: warning }
        annotations:
          summary: Prometheus has seen no {{ $labels.task }} for two days.
          description: >-
            Enable billingd-{{ $labels.task }}.timer, and scrape the node exporter of its machine.
            On Kubernetes, scrape kube-state-metrics.
          runbook_url: file:///usr/share/doc/billingd/docs/reference/alerts.md#billingdtasknotreported
