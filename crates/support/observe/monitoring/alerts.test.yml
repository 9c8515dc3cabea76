# Tests of alerts.yml: `promtool test rules alerts.test.yml`. Each test lists all alerts that fire.
# The cluster `ok` is close to the same trouble, and must stay silent.
rule_files: [alerts.yml]
evaluation_interval: 1m
tests:
  - name: an unexpected payment alerts for an hour, and a node that replays an old one does not
    interval: 1m
    input_series:
      - series: billingd_ready{ledger="ill", instance="1"}
        values: 1+0x90
      - series: billingd_charge_alarms_total{ledger="ill", instance="1"}
        values: 2+0x9 3+0x80
      - series: billingd_ready{ledger="ok", instance="1"}
        values: 1 1 0 1+0x87
      - series: billingd_charge_alarms_total{ledger="ok", instance="1"}
        values: 2 2 0 2+0x87
    promql_expr_test:
      - expr: count by (alertname, ledger) (ALERTS{alertstate="firing"})
        eval_time: 9m
        exp_samples: []
      - expr: count by (alertname, ledger) (ALERTS{alertstate="firing"})
        eval_time: 10m
        exp_samples:
          - { labels: '{alertname="BillingdUnexpectedPayment", ledger="ill"}', value: 1 }
      - expr: count by (alertname, ledger) (ALERTS{alertstate="firing"})
        eval_time: 75m
        exp_samples: []

  - name: a failed self-check on one node alerts at once
    interval: 1m
    input_series:
      - series: billingd_self_check_failures_total{ledger="ill", instance="1"}
        values: 0+0x4 1+0x10
      - series: billingd_self_check_failures_total{ledger="ill", instance="2"}
        values: 0+0x15
      - series: billingd_self_check_failures_total{ledger="ok", instance="1"}
        values: 0+0x15
    promql_expr_test:
      - expr: count by (alertname, ledger) (ALERTS{alertstate="firing"})
        eval_time: 4m
        exp_samples: []
      - expr: count by (alertname, ledger) (ALERTS{alertstate="firing"})
        eval_time: 5m
        exp_samples:
          - { labels: '{alertname="BillingdSelfCheckFailed", ledger="ill"}', value: 1 }

  - name: only the newest copy of a ledger counts
    interval: 1m
    input_series:
      - series: billingd_applied_index{ledger="ill", instance="1"}
        values: 50+0x90
      - series: billingd_invoices{ledger="ill", instance="1", status="REVIEW"}
        values: 1+0x90
      - series: billingd_invoice_oldest_age_seconds{ledger="ill", instance="1", status="IN_DOUBT"}
        values: 3000+60x90
      - series: billingd_charges_allowed{ledger="ill", instance="1"}
        values: 0+0x90
      - series: billingd_provider_paused{ledger="ill", instance="1", provider="adyen"}
        values: 1+0x90
      - series: billingd_applied_index{ledger="ok", instance="1"}
        values: 900+0x90
      - series: billingd_invoices{ledger="ok", instance="1", status="REVIEW"}
        values: 0+0x90
      - series: billingd_provider_paused{ledger="ok", instance="1", provider="*"}
        values: 0+0x90
      - series: billingd_applied_index{ledger="ok", instance="2"}
        values: 800+0x90
      - series: billingd_invoices{ledger="ok", instance="2", status="REVIEW"}
        values: 1+0x90
      - series: billingd_invoice_oldest_age_seconds{ledger="ok", instance="2", status="IN_DOUBT"}
        values: 9000+0x90
      - series: billingd_charges_allowed{ledger="ok", instance="2"}
        values: 0+0x90
      - series: billingd_provider_paused{ledger="ok", instance="2", provider="*"}
        values: 1+0x90
    promql_expr_test:
      - expr: count by (alertname, ledger) (ALERTS{alertstate="firing"})
        eval_time: 14m
        exp_samples: []
      - expr: count by (alertname, ledger) (ALERTS{alertstate="firing"})
        eval_time: 61m
        exp_samples:
          - { labels: '{alertname="BillingdInvoicesNeedPerson", ledger="ill"}', value: 1 }
          - { labels: '{alertname="BillingdInvoicesInDoubt", ledger="ill"}', value: 1 }
          - { labels: '{alertname="BillingdChargesNotAllowed", ledger="ill"}', value: 1 }
          - { labels: '{alertname="BillingdChargesPaused", ledger="ill"}', value: 1 }

  - name: only money in excess, and a customer who has not answered for a week, raise an alert
    interval: 1m
    input_series:
      - series: billingd_applied_index{ledger="ill", instance="1"}
        values: 50+0x40
      - series: billingd_ready{ledger="ill", instance="1"}
        values: 1+0x40
      - series: billingd_charge_alarms_total{ledger="ill", instance="1"}
        values: 2+0x9 3+0x30
      - series: billingd_excess_alarms_total{ledger="ill", instance="1"}
        values: 0+0x9 1+0x30
      - series: billingd_invoices_needing_person{ledger="ill", instance="1", reason="failed"}
        values: 12+0x40
      - series: billingd_invoices_awaiting_customer{ledger="ill", instance="1", reason="failed"}
        values: 11+0x40
      - series: billingd_applied_index{ledger="ok", instance="1"}
        values: 50+0x40
      - series: billingd_ready{ledger="ok", instance="1"}
        values: 1+0x40
      - series: billingd_charge_alarms_total{ledger="ok", instance="1"}
        values: 2+0x9 3+0x30
      - series: billingd_excess_alarms_total{ledger="ok", instance="1"}
        values: 0+0x40
      - series: billingd_invoices_needing_person{ledger="ok", instance="1", reason="failed"}
        values: 12+0x40
      - series: billingd_invoices_awaiting_customer{ledger="ok", instance="1", reason="failed"}
        values: 12+0x40
    promql_expr_test:
      - expr: count by (alertname, ledger) (ALERTS{alertstate="firing"})
        eval_time: 20m
        exp_samples:
          - { labels: '{alertname="BillingdUnexpectedPayment", ledger="ill"}', value: 1 }
          - { labels: '{alertname="BillingdInvoicesNeedPerson", ledger="ill"}', value: 1 }

  - name: each lasting reason to need a person alerts once, and one that soon ends does not
    interval: 1m
    input_series:
      - series: billingd_applied_index{ledger="ill", instance="1"}
        values: 50+0x90
      - series: billingd_invoices_needing_person{ledger="ill", instance="1", reason="no_method"}
        values: 2+0x90
      - series: billingd_invoices_needing_person{ledger="ill", instance="1", reason="open_dispute"}
        values: 1+0x90
      - series: billingd_invoices_needing_person{ledger="ill", instance="1", reason="charges_paused"}
        values: 9+0x90
      # The ledger's other metrics show the same dispute and the same pause.
      - series: billingd_invoices{ledger="ill", instance="1", status="REVIEW"}
        values: 1+0x90
      - series: billingd_invoice_oldest_age_seconds{ledger="ill", instance="1", status="PENDING"}
        values: 60+60x90
      - series: billingd_charges_allowed{ledger="ill", instance="1"}
        values: 0+0x90
      - series: billingd_provider_paused{ledger="ill", instance="1", provider="*"}
        values: 1+0x90
      - series: billingd_applied_index{ledger="ok", instance="1"}
        values: 900+0x90
      - series: billingd_invoices_needing_person{ledger="ok", instance="1", reason="stalled"}
        values: 0+0x59 500+0x10 0+0x20
      - series: billingd_applied_index{ledger="ok", instance="2"}
        values: 800+0x90
      - series: billingd_invoices_needing_person{ledger="ok", instance="2", reason="failed"}
        values: 1+0x90
    promql_expr_test:
      - expr: count by (alertname, ledger) (ALERTS{alertstate="firing"})
        eval_time: 14m
        exp_samples: []
      - expr: count by (alertname, ledger, reason, severity) (ALERTS{alertstate="firing"})
        eval_time: 70m
        exp_samples:
          - labels: '{alertname="BillingdInvoicesNeedPerson", ledger="ill", reason="no_method", severity="warning"}'
            value: 1
          - labels: '{alertname="BillingdInvoicesNeedPerson", ledger="ill", reason="open_dispute", severity="warning"}'
            value: 1
          - labels: '{alertname="BillingdInvoicesNeedPerson", ledger="ill", reason="charges_paused", severity="warning"}'
            value: 1

  - name: a long run is stalled only without progress
    interval: 1m
    input_series:
      - series: billingd_applied_index{ledger="ill", instance="1"}
        values: 1+0x90
      - series: billingd_invoice_oldest_age_seconds{ledger="ill", instance="1", status="PENDING"}
        values: 60+60x90
      - series: billingd_invoices{ledger="ill", instance="1", status="PAID"}
        values: 7+0x90
      - series: billingd_applied_index{ledger="ok", instance="1"}
        values: 1+0x90
      - series: billingd_invoice_oldest_age_seconds{ledger="ok", instance="1", status="PENDING"}
        values: 60+60x90
      - series: billingd_invoices{ledger="ok", instance="1", status="PAID"}
        values: 7+1x90
    promql_expr_test:
      - expr: count by (alertname, ledger) (ALERTS{alertstate="firing"})
        eval_time: 29m
        exp_samples: []
      - expr: count by (alertname, ledger) (ALERTS{alertstate="firing"})
        eval_time: 31m
        exp_samples:
          - { labels: '{alertname="BillingdRunStalled", ledger="ill"}', value: 1 }

  - name: withheld permissions alert at once, once for each provider, and for 15 minutes more
    interval: 1m
    input_series:
      - series: billingd_provider_withheld{ledger="ill", instance="1", provider="adyen"}
        values: 0+0x4 1+0x19 0+0x30
      - series: billingd_provider_withheld{ledger="ill", instance="2", provider="adyen"}
        values: 0+0x4 1+0x19 0+0x30
      - series: billingd_own_refusals_total{ledger="ill", instance="1", provider="adyen", reason="withheld"}
        values: 0+0x4 9+9x19 180+0x30
      - series: billingd_provider_withheld{ledger="ill", instance="1", provider="mollie"}
        values: 0+0x55
      - series: billingd_provider_withheld{ledger="ok", instance="1", provider="adyen"}
        values: 0+0x55
      - series: billingd_own_refusals_total{ledger="ok", instance="1", provider="adyen", reason="paused"}
        values: 0+9x55
    promql_expr_test:
      - expr: count by (alertname, ledger, provider) (ALERTS{alertstate="firing"})
        eval_time: 4m
        exp_samples: []
      - expr: count by (alertname, ledger, provider) (ALERTS{alertstate="firing"})
        eval_time: 5m
        exp_samples:
          - { labels: '{alertname="BillingdPermissionsWithheld", ledger="ill", provider="adyen"}', value: 1 }
      - expr: count by (alertname, ledger, provider) (ALERTS{alertstate="firing"})
        eval_time: 38m
        exp_samples:
          - { labels: '{alertname="BillingdPermissionsWithheld", ledger="ill", provider="adyen"}', value: 1 }
      - expr: count by (alertname, ledger, provider) (ALERTS{alertstate="firing"})
        eval_time: 41m
        exp_samples: []

  - name: an outage between two scrapes alerts, and an old one that Prometheus first sees does not
    interval: 1m
    input_series:
      - series: billingd_ready{ledger="ill", instance="1"}
        values: 1+0x50
      - series: billingd_own_refusals_total{ledger="ill", instance="1", provider="adyen", reason="withheld"}
        values: 7+0x19 40+0x30
      - series: billingd_own_refusals_total{ledger="ill", instance="1", provider="mollie", reason="withheld"}
        values: _x20 33+0x30
      - series: billingd_ready{ledger="ok", instance="1"}
        values: _x18 1+0x32
      - series: billingd_own_refusals_total{ledger="ok", instance="1", provider="adyen", reason="withheld"}
        values: _x18 33+0x32
    promql_expr_test:
      - expr: count by (alertname, ledger, provider) (ALERTS{alertstate="firing"})
        eval_time: 19m
        exp_samples: []
      - expr: count by (alertname, ledger, provider) (ALERTS{alertstate="firing"})
        eval_time: 20m
        exp_samples:
          - { labels: '{alertname="BillingdPermissionsWithheld", ledger="ill", provider="adyen"}', value: 1 }
          - { labels: '{alertname="BillingdPermissionsWithheld", ledger="ill", provider="mollie"}', value: 1 }
      - expr: count by (alertname, ledger, provider) (ALERTS{alertstate="firing"})
        eval_time: 36m
        exp_samples: []

  - name: failing charges alert once for each provider, but not for a moment or on a node that is cut off
    interval: 1m
    input_series:
      - series: billingd_ready{ledger="ill", instance="1"}
        values: 1+0x30
      - series: billingd_ready{ledger="ill", instance="2"}
        values: 1+0x30
      - series: billingd_provider_failing{ledger="ill", instance="1", provider="adyen"}
        values: 0+0x30
      - series: billingd_provider_failing{ledger="ill", instance="2", provider="adyen"}
        values: 0+0x4 1+0x9 0+0x15
      - series: billingd_provider_failing{ledger="ill", instance="1", provider="unnamed"}
        values: 0+0x4 1+0x9 0+0x15
      - series: billingd_provider_failing{ledger="ill", instance="2", provider="unnamed"}
        values: 0+0x4 1+0x9 0+0x15
      - series: billingd_provider_failing{ledger="ill", instance="1", provider="mollie"}
        values: 0+0x30
      - series: billingd_ready{ledger="ok", instance="1"}
        values: 1+0x30
      - series: billingd_provider_failing{ledger="ok", instance="1", provider="adyen"}
        values: 0+0x4 1 1 0+0x23
      - series: billingd_provider_recent_failures{ledger="ok", instance="1", provider="adyen"}
        values: 0+0x4 12 12 50+0x23
      - series: billingd_ready{ledger="cut-off", instance="2"}
        values: 0+0x30
      - series: billingd_provider_failing{ledger="cut-off", instance="2", provider="adyen"}
        values: 1+0x30
    promql_expr_test:
      - expr: count by (alertname, ledger, provider) (ALERTS{alertstate="firing"})
        eval_time: 6m
        exp_samples: []
      - expr: count by (alertname, ledger, provider) (ALERTS{alertstate="firing"})
        eval_time: 7m
        exp_samples:
          - { labels: '{alertname="BillingdChargesFailing", ledger="ill", provider="adyen"}', value: 1 }
          - { labels: '{alertname="BillingdChargesFailing", ledger="ill", provider="unnamed"}', value: 1 }
      - expr: count by (alertname, ledger, provider) (ALERTS{alertstate="firing"})
        eval_time: 15m
        exp_samples: []

  - name: a burst of failures alerts, although the run has gone on at the next scrape
    interval: 1m
    input_series:
      - series: billingd_ready{ledger="ill", instance="1"}
        values: 1+0x30
      - series: billingd_provider_failing{ledger="ill", instance="1", provider="unnamed"}
        values: 0+0x4 1 0+0x24
      - series: billingd_provider_recent_failures{ledger="ill", instance="1", provider="unnamed"}
        values: 2+0x4 100 3+0x24
    promql_expr_test:
      - expr: count by (alertname, ledger, provider) (ALERTS{alertstate="firing"})
        eval_time: 7m
        exp_samples:
          - { labels: '{alertname="BillingdChargesFailing", ledger="ill", provider="unnamed"}', value: 1 }
      - expr: count by (alertname, ledger, provider) (ALERTS{alertstate="firing"})
        eval_time: 21m
        exp_samples: []

  - name: silence alerts once after its period, unless that is off, and ends with a call
    interval: 1m
    input_series:
      - series: billingd_applied_index{ledger="ill", instance="1"}
        values: 50+0x30
      - series: billingd_application_silent_seconds{ledger="ill", instance="1"}
        values: 0+60x19 0+60x9
      - series: billingd_application_silence_max_seconds{ledger="ill", instance="1"}
        values: 600+0x30
      - series: billingd_applied_index{ledger="ill", instance="2"}
        values: 50+0x30
      - series: billingd_application_silent_seconds{ledger="ill", instance="2"}
        values: 0+60x19 0+60x9
      - series: billingd_application_silence_max_seconds{ledger="ill", instance="2"}
        values: 600+0x30
      - series: billingd_applied_index{ledger="ok", instance="1"}
        values: 900+0x30
      - series: billingd_application_silent_seconds{ledger="ok", instance="1"}
        values: 0+60x9 0+60x9 0+60x9
      - series: billingd_application_silence_max_seconds{ledger="ok", instance="1"}
        values: 600+0x30
      - series: billingd_applied_index{ledger="ok", instance="2"}
        values: 800+0x30
      - series: billingd_application_silent_seconds{ledger="ok", instance="2"}
        values: 9000+60x30
      - series: billingd_applied_index{ledger="off", instance="1"}
        values: 50+0x30
      - series: billingd_application_silent_seconds{ledger="off", instance="1"}
        values: 9000000+60x30
    promql_expr_test:
      - expr: count by (alertname, ledger, provider) (ALERTS{alertstate="firing"})
        eval_time: 10m
        exp_samples: []
      - expr: count by (alertname, ledger, provider) (ALERTS{alertstate="firing"})
        eval_time: 11m
        exp_samples:
          - { labels: '{alertname="BillingdApplicationSilent", ledger="ill"}', value: 1 }
      - expr: count by (alertname, ledger, provider) (ALERTS{alertstate="firing"})
        eval_time: 20m
        exp_samples: []

  - name: ten outcomes that stay unknown alert, also while a node restarts, and nine do not
    interval: 1m
    input_series:
      - series: billingd_applied_index{ledger="ill", instance="1"}
        values: 50+0x9 stale _x3 50+0x16
      - series: billingd_outcomes_long_unknown{ledger="ill", instance="1"}
        values: 9+0x4 10+0x4 stale _x3 10+0x5 9+0x10
      - series: billingd_applied_index{ledger="ill", instance="2"}
        values: 50+0x30
      - series: billingd_outcomes_long_unknown{ledger="ill", instance="2"}
        values: 9+0x4 10+0x4 10+0x3 10+0x5 9+0x10
      - series: billingd_applied_index{ledger="ok", instance="1"}
        values: 900+0x30
      - series: billingd_outcomes_long_unknown{ledger="ok", instance="1"}
        values: 9+0x30
      - series: billingd_applied_index{ledger="ok", instance="2"}
        values: 800+0x30
      - series: billingd_outcomes_long_unknown{ledger="ok", instance="2"}
        values: 40+0x30
    promql_expr_test:
      - expr: count by (alertname, ledger, provider) (ALERTS{alertstate="firing"})
        eval_time: 5m
        exp_samples: []
      - expr: count by (alertname, ledger, provider) (ALERTS{alertstate="firing"})
        eval_time: 6m
        exp_samples:
          - { labels: '{alertname="BillingdManyOutcomesUnknown", ledger="ill"}', value: 1 }
      - expr: count by (alertname, ledger, provider) (ALERTS{alertstate="firing"})
        eval_time: 11m
        exp_samples:
          - { labels: '{alertname="BillingdManyOutcomesUnknown", ledger="ill"}', value: 1 }
      - expr: count by (alertname, ledger, provider) (ALERTS{alertstate="firing"})
        eval_time: 15m
        exp_samples:
          - { labels: '{alertname="BillingdManyOutcomesUnknown", ledger="ill"}', value: 1 }
      - expr: count by (alertname, ledger, provider) (ALERTS{alertstate="firing"})
        eval_time: 20m
        exp_samples: []

  - name: 35 days without a webhook or an export alert, also while a node restarts, until one arrives
    interval: 1m
    input_series:
      - series: billingd_applied_index{ledger="ill", instance="1"}
        values: 50+0x9 stale _x3 50+0x16
      - series: billingd_payment_news_missing_seconds{ledger="ill", instance="1"}
        values: 3023700+60x4 3024000+60x4 stale _x3 3024540+60x5 0+0x10
      - series: billingd_applied_index{ledger="ill", instance="2"}
        values: 50+0x30
      - series: billingd_payment_news_missing_seconds{ledger="ill", instance="2"}
        values: 3023700+60x4 3024000+60x4 3024000+0x3 3024540+60x5 0+0x10
      - series: billingd_applied_index{ledger="ok", instance="1"}
        values: 900+0x30
      - series: billingd_payment_news_missing_seconds{ledger="ok", instance="1"}
        values: 3020000+60x30
      - series: billingd_applied_index{ledger="ok", instance="2"}
        values: 800+0x30
      - series: billingd_payment_news_missing_seconds{ledger="ok", instance="2"}
        values: 9000000+60x30
    promql_expr_test:
      - expr: count by (alertname, ledger, provider) (ALERTS{alertstate="firing"})
        eval_time: 5m
        exp_samples: []
      - expr: count by (alertname, ledger, provider) (ALERTS{alertstate="firing"})
        eval_time: 6m
        exp_samples:
          - { labels: '{alertname="BillingdNoPaymentNews", ledger="ill"}', value: 1 }
      - expr: count by (alertname, ledger, provider) (ALERTS{alertstate="firing"})
        eval_time: 11m
        exp_samples:
          - { labels: '{alertname="BillingdNoPaymentNews", ledger="ill"}', value: 1 }
      - expr: count by (alertname, ledger, provider) (ALERTS{alertstate="firing"})
        eval_time: 15m
        exp_samples:
          - { labels: '{alertname="BillingdNoPaymentNews", ledger="ill"}', value: 1 }
      - expr: count by (alertname, ledger, provider) (ALERTS{alertstate="firing"})
        eval_time: 20m
        exp_samples: []

  # The node that is cut off has an alert of its own.
  - name: a look-up that does not answer alerts until it does, and a busy run or a node that is cut off does not
    interval: 1m
    input_series:
      - series: billingd_ready{ledger="ill", instance="1"}
        values: 1+0x30
      - series: billingd_look_up_unanswered_seconds{ledger="ill", instance="1", provider="adyen"}
        values: 0+60x19 0+0x10
      - series: billingd_ready{ledger="ill", instance="2"}
        values: 1+0x30
      - series: billingd_look_up_unanswered_seconds{ledger="ill", instance="2", provider="adyen"}
        values: 0+0x30
      - series: billingd_ready{ledger="ok", instance="1"}
        values: 1+0x30
      - series: billingd_look_up_unanswered_seconds{ledger="ok", instance="1", provider="adyen"}
        values: 0.2 3 0 0+60x4 0.1+0x22
      - series: billingd_ready{ledger="ok", instance="2"}
        values: 0+0x30
      - series: billingd_look_up_unanswered_seconds{ledger="ok", instance="2", provider="adyen"}
        values: 0+60x30
    promql_expr_test:
      - expr: count by (alertname, ledger, provider) (ALERTS{alertstate="firing", alertname!="BillingdNodeNotReady"})
        eval_time: 5m
        exp_samples: []
      - expr: count by (alertname, ledger, provider) (ALERTS{alertstate="firing", alertname!="BillingdNodeNotReady"})
        eval_time: 6m
        exp_samples:
          - { labels: '{alertname="BillingdLookUpUnanswered", ledger="ill", provider="adyen"}', value: 1 }
      - expr: count by (alertname, ledger, provider) (ALERTS{alertstate="firing", alertname!="BillingdNodeNotReady"})
        eval_time: 8m
        exp_samples:
          - { labels: '{alertname="BillingdLookUpUnanswered", ledger="ill", provider="adyen"}', value: 1 }
      - expr: count by (alertname, ledger, provider) (ALERTS{alertstate="firing", alertname!="BillingdNodeNotReady"})
        eval_time: 20m
        exp_samples: []

  - name: a missed payment alerts until it is found or answered, and a node that lags does not
    interval: 1m
    input_series:
      - series: billingd_applied_index{ledger="ill", instance="1"}
        values: 50+0x90
      - series: billingd_look_up_missed_payments{ledger="ill", instance="1", provider="adyen"}
        values: 0+0x4 1+0x74 0+0x10
      - series: billingd_applied_index{ledger="ok", instance="1"}
        values: 900+0x90
      - series: billingd_look_up_missed_payments{ledger="ok", instance="1", provider="adyen"}
        values: 0+0x90
      - series: billingd_applied_index{ledger="ok", instance="2"}
        values: 800+0x90
      - series: billingd_look_up_missed_payments{ledger="ok", instance="2", provider="adyen"}
        values: 1+0x90
    promql_expr_test:
      - expr: count by (alertname, ledger, provider) (ALERTS{alertstate="firing"})
        eval_time: 4m
        exp_samples: []
      - expr: count by (alertname, ledger, provider) (ALERTS{alertstate="firing"})
        eval_time: 5m
        exp_samples:
          - { labels: '{alertname="BillingdLookUpMissedPayment", ledger="ill", provider="adyen"}', value: 1 }
      - expr: count by (alertname, ledger, provider) (ALERTS{alertstate="firing"})
        eval_time: 79m
        exp_samples:
          - { labels: '{alertname="BillingdLookUpMissedPayment", ledger="ill", provider="adyen"}', value: 1 }
      - expr: count by (alertname, ledger, provider) (ALERTS{alertstate="firing"})
        eval_time: 80m
        exp_samples: []

  - name: lost entries alert until a person has answered, and a node that lags does not
    interval: 1m
    input_series:
      - series: billingd_applied_index{ledger="ill", instance="1"}
        values: 50+0x90
      - series: billingd_ledger_lost_entries{ledger="ill", instance="1"}
        values: 0+0x4 1+0x74 0+0x10
      - series: billingd_applied_index{ledger="ok", instance="1"}
        values: 900+0x90
      - series: billingd_ledger_lost_entries{ledger="ok", instance="1"}
        values: 0+0x90
      - series: billingd_applied_index{ledger="ok", instance="2"}
        values: 800+0x90
      - series: billingd_ledger_lost_entries{ledger="ok", instance="2"}
        values: 1+0x90
    promql_expr_test:
      - expr: count by (alertname, ledger, provider) (ALERTS{alertstate="firing"})
        eval_time: 4m
        exp_samples: []
      - expr: count by (alertname, ledger, provider) (ALERTS{alertstate="firing"})
        eval_time: 5m
        exp_samples:
          - { labels: '{alertname="BillingdLedgerLostEntries", ledger="ill"}', value: 1 }
      - expr: count by (alertname, ledger, provider) (ALERTS{alertstate="firing"})
        eval_time: 79m
        exp_samples:
          - { labels: '{alertname="BillingdLedgerLostEntries", ledger="ill"}', value: 1 }
      - expr: count by (alertname, ledger, provider) (ALERTS{alertstate="firing"})
        eval_time: 80m
        exp_samples: []

  - name: an invoice whose calls are refused needs a person like any other
    interval: 1m
    input_series:
      - series: billingd_applied_index{ledger="ill", instance="1"}
        values: 50+0x20
      - series: billingd_invoices_needing_person{ledger="ill", instance="1", reason="begin_refused"}
        values: 1+0x20
      - series: billingd_applied_index{ledger="ok", instance="1"}
        values: 50+0x20
      - series: billingd_invoices_needing_person{ledger="ok", instance="1", reason="begin_refused"}
        values: 0+0x20
    promql_expr_test:
      - expr: count by (alertname, ledger, reason) (ALERTS{alertstate="firing"})
        eval_time: 16m
        exp_samples:
          - { labels: '{alertname="BillingdInvoicesNeedPerson", ledger="ill", reason="begin_refused"}', value: 1 }

  - name: a cluster without a ready node is unavailable, and an election is no outage
    interval: 1m
    input_series:
      - series: up{ledger="ill", instance="1", job="billingd"}
        values: 0+0x90
      - series: up{ledger="ill", instance="2", job="billingd"}
        values: 1+0x90
      - series: billingd_ready{ledger="ill", instance="2"}
        values: 0+0x90
      - series: up{ledger="ok", instance="1", job="billingd"}
        values: 1+0x90
      - series: billingd_ready{ledger="ok", instance="1"}
        values: 1+0x9 0 1
    promql_expr_test:
      - expr: count by (alertname, ledger) (ALERTS{alertstate="firing"})
        eval_time: 10m
        exp_samples:
          - { labels: '{alertname="BillingdUnavailable", ledger="ill"}', value: 1 }
          - { labels: '{alertname="BillingdNodeDown", ledger="ill"}', value: 1 }

  - name: a learner replaces no voter, and a single node needs no spare
    interval: 1m
    input_series:
      - series: billingd_applied_index{ledger="ill", instance="1"}
        values: 1+0x90
      - series: billingd_voters{ledger="ill", instance="1"}
        values: 3+0x90
      - series: billingd_ready{ledger="ill", instance="1"}
        values: 1+0x90
      - series: billingd_is_voter{ledger="ill", instance="1"}
        values: 1+0x90
      - series: billingd_ready{ledger="ill", instance="2"}
        values: 1+0x90
      - series: billingd_is_voter{ledger="ill", instance="2"}
        values: 1+0x90
      - series: billingd_ready{ledger="ill", instance="3"}
        values: 1+0x19 0+0x70
      - series: billingd_is_voter{ledger="ill", instance="3"}
        values: 1+0x90
      - series: billingd_ready{ledger="ill", instance="4"}
        values: 1+0x90
      - series: billingd_is_voter{ledger="ill", instance="4"}
        values: 0+0x90
      - series: billingd_applied_index{ledger="ok", instance="1"}
        values: 1+0x90
      - series: billingd_voters{ledger="ok", instance="1"}
        values: 1+0x90
      - series: billingd_ready{ledger="ok", instance="1"}
        values: 1+0x90
      - series: billingd_is_voter{ledger="ok", instance="1"}
        values: 1+0x90
    promql_expr_test:
      - expr: count by (alertname, ledger) (ALERTS{alertstate="firing"})
        eval_time: 19m
        exp_samples: []
      - expr: count by (alertname, ledger) (ALERTS{alertstate="firing"})
        eval_time: 36m
        exp_samples:
          - { labels: '{alertname="BillingdNoVoterToSpare", ledger="ill"}', value: 1 }
          - { labels: '{alertname="BillingdNodeNotReady", ledger="ill"}', value: 1 }

  - name: a standby that stays behind is reported, and one that restarts is not
    interval: 1m
    input_series:
      - series: billingd_standby_lag_seconds{ledger="ill", instance="1", member="9"}
        values: 0.3 30+60x90
      - series: billingd_standby_lag_seconds{ledger="ok", instance="1", member="9"}
        values: 0.3+0x5 30+60x3 0.3+0x80
    promql_expr_test:
      - expr: count by (alertname, ledger, member) (ALERTS{alertstate="firing"})
        eval_time: 9m
        exp_samples:
          - { labels: '{alertname="BillingdStandbyLags", ledger="ill", member="9"}', value: 1 }

  - name: a slow node
    interval: 1m
    input_series:
      - series: billingd_member_lag_entries{ledger="ill", instance="1", member="2"}
        values: 20000+0x90
      - series: billingd_leader_changes_total{ledger="ill", instance="1"}
        values: 0+1x90
      - series: billingd_fsync_duration_seconds_bucket{ledger="ill", instance="1", le="0.064"}
        values: 0+90x90
      - series: billingd_fsync_duration_seconds_bucket{ledger="ill", instance="1", le="0.256"}
        values: 0+100x90
      - series: billingd_fsync_duration_seconds_bucket{ledger="ill", instance="1", le="+Inf"}
        values: 0+100x90
      - series: billingd_member_lag_entries{ledger="ok", instance="1", member="2"}
        values: 9000+0x90
      - series: billingd_leader_changes_total{ledger="ok", instance="1"}
        values: 1+0x9 2 3 4+0x70
      - series: billingd_fsync_duration_seconds_bucket{ledger="ok", instance="1", le="0.064"}
        values: 0+999x90
      - series: billingd_fsync_duration_seconds_bucket{ledger="ok", instance="1", le="0.256"}
        values: 0+1000x90
      - series: billingd_fsync_duration_seconds_bucket{ledger="ok", instance="1", le="+Inf"}
        values: 0+1000x90
    promql_expr_test:
      - expr: count by (alertname, ledger) (ALERTS{alertstate="firing"})
        eval_time: 20m
        exp_samples:
          - { labels: '{alertname="BillingdMemberLags", ledger="ill"}', value: 1 }
          - { labels: '{alertname="BillingdFrequentElections", ledger="ill"}', value: 1 }
          - { labels: '{alertname="BillingdSlowDisk", ledger="ill"}', value: 1 }

  - name: a neglected machine
    interval: 1m
    input_series:
      - series: billingd_disk_full{ledger="ill", instance="1"}
        values: 1+0x90
      - series: billingd_disk_free_bytes{ledger="ill", instance="1"}
        values: 9+0x90
      - series: billingd_disk_size_bytes{ledger="ill", instance="1"}
        values: 100+0x90
      - series: process_resident_memory_bytes{ledger="ill", instance="1"}
        values: 91+0x90
      - series: billingd_memory_limit_bytes{ledger="ill", instance="1"}
        values: 100+0x90
      - series: billingd_clock_correction_seconds{ledger="ill", instance="1"}
        values: -40+0x90
      - series: billingd_certificate_expiry_timestamp_seconds{ledger="ill", instance="1", certificate="own"}
        values: 1200000+0x90
      - series: billingd_disk_full{ledger="ok", instance="1"}
        values: 0+0x90
      - series: billingd_disk_free_bytes{ledger="ok", instance="1"}
        values: 11+0x90
      - series: billingd_disk_size_bytes{ledger="ok", instance="1"}
        values: 100+0x90
      - series: process_resident_memory_bytes{ledger="ok", instance="1"}
        values: 89+0x90
      - series: billingd_memory_limit_bytes{ledger="ok", instance="1"}
        values: 100+0x90
      - series: billingd_clock_correction_seconds{ledger="ok", instance="1"}
        values: 0+0x90
      - series: billingd_certificate_expiry_timestamp_seconds{ledger="ok", instance="1", certificate="own"}
        values: 1300000+0x90
    promql_expr_test:
      - expr: count by (alertname, ledger) (ALERTS{alertstate="firing"})
        eval_time: 11m
        exp_samples:
          - { labels: '{alertname="BillingdDiskFull", ledger="ill"}', value: 1 }
          - { labels: '{alertname="BillingdDiskFilling", ledger="ill"}', value: 1 }
          - { labels: '{alertname="BillingdMemoryHigh", ledger="ill"}', value: 1 }
          - { labels: '{alertname="BillingdClockOff", ledger="ill"}', value: 1 }
          - { labels: '{alertname="BillingdCertificateExpires", ledger="ill"}', value: 1 }

  - name: tokens that stay different are reported, and a change that reaches all nodes is not
    interval: 1m
    input_series:
      - series: billingd_access_info{ledger="ill", instance="1", authorities="a", tokens="new"}
        values: 1+0x90
      - series: billingd_access_info{ledger="ill", instance="2", authorities="a", tokens="old"}
        values: 1+0x90
      - series: billingd_access_info{ledger="ok", instance="1", authorities="a", tokens="new"}
        values: 1+0x90
      - series: billingd_access_info{ledger="ok", instance="2", authorities="a", tokens="old"}
        values: 1+0x4 stale
      - series: billingd_access_info{ledger="ok", instance="2", authorities="a", tokens="new"}
        values: _x5 1+0x85
    promql_expr_test:
      - expr: count by (alertname, ledger) (ALERTS{alertstate="firing"})
        eval_time: 16m
        exp_samples:
          - { labels: '{alertname="BillingdAccessDiffers", ledger="ill"}', value: 1 }

  - name: damage alerts at once, and again if it is not repaired
    interval: 1m
    input_series:
      - series: billingd_damage_found_total{ledger="ill", instance="1"}
        values: 1+0x90
      - series: billingd_archive_damaged{ledger="ill", instance="1"}
        values: 1+0x90
      - series: billingd_damage_found_total{ledger="ok", instance="1"}
        values: 0+0x90
      - series: billingd_archive_damaged{ledger="ok", instance="1"}
        values: 0+0x90
    promql_expr_test:
      - expr: count by (alertname, ledger) (ALERTS{alertstate="firing"})
        eval_time: 2m
        exp_samples:
          - { labels: '{alertname="BillingdDamageFound", ledger="ill"}', value: 1 }
      - expr: count by (alertname, ledger) (ALERTS{alertstate="firing"})
        eval_time: 70m
        exp_samples:
          - { labels: '{alertname="BillingdArchiveDamaged", ledger="ill"}', value: 1 }

  - name: a damaged log alerts at once
    interval: 1m
    input_series:
      - series: billingd_log_damaged{ledger="ill", instance="1"}
        values: 1+0x5
      - series: billingd_log_damaged{ledger="ok", instance="1"}
        values: 0+0x5
    promql_expr_test:
      - expr: count by (alertname, ledger) (ALERTS{alertstate="firing"})
        eval_time: 2m
        exp_samples:
          - { labels: '{alertname="BillingdLogDamaged", ledger="ill"}', value: 1 }

  - name: two clusters under one label
    interval: 1m
    input_series:
      - series: billingd_node_info{ledger="ill", instance="1", cluster_id="eu"}
        values: 1+0x90
      - series: billingd_node_info{ledger="ill", instance="2", cluster_id="us"}
        values: 1+0x90
      - series: billingd_node_info{ledger="ok", instance="1", cluster_id="uk"}
        values: 1+0x90
      - series: billingd_node_info{ledger="ok", instance="2", cluster_id="uk"}
        values: 1+0x90
    promql_expr_test:
      - expr: count by (alertname, ledger) (ALERTS{alertstate="firing"})
        eval_time: 11m
        exp_samples:
          - { labels: '{alertname="BillingdClustersMixed", ledger="ill"}', value: 1 }

  - name: a replaced cluster raises one alert, and so does a disk that hangs
    interval: 1m
    input_series:
      - series: billingd_node_info{ledger="ill", instance="1", cluster_id="eu"}
        values: 1+0x90
      - series: billingd_node_info{ledger="ill", instance="9", cluster_id="eu+1f"}
        values: 1+0x90
      - series: billingd_cluster_replaced{ledger="ill", instance="1"}
        values: 1+0x90
      - series: billingd_cluster_replaced{ledger="ill", instance="2"}
        values: 1+0x90
      - series: billingd_cluster_replaced{ledger="ok", instance="1"}
        values: 0+0x90
      - series: billingd_fsync_running_seconds{ledger="ill", instance="1"}
        values: 0+60x90
      - series: billingd_fsync_running_seconds{ledger="ok", instance="1"}
        values: 2+0x90
    promql_expr_test:
      - expr: count by (alertname, ledger) (ALERTS{alertstate="firing"})
        eval_time: 11m
        exp_samples:
          - { labels: '{alertname="BillingdClusterReplaced", ledger="ill"}', value: 1 }
          - { labels: '{alertname="BillingdDiskHangs", ledger="ill"}', value: 1 }

  - name: a task of the package fails, and is overdue once no machine has succeeded for two days
    interval: 1m
    input_series:
      - series: billingd_task_failed{ledger="ill", instance="1", task="backup"}
        values: 1+0x70
      - series: billingd_task_success_timestamp_seconds{ledger="ill", instance="1", task="backup"}
        values: -180000+0x70
      - series: billingd_task_failed{ledger="ok", instance="1", task="backup"}
        values: 0+0x70
      - series: billingd_task_success_timestamp_seconds{ledger="ok", instance="1", task="backup"}
        values: -170000+0x70
      - series: billingd_task_success_timestamp_seconds{ledger="ok", instance="2", task="backup"}
        values: -180000+0x70
    promql_expr_test:
      - expr: count by (alertname, ledger, task) (ALERTS)
        eval_time: 65m
        exp_samples:
          - { labels: '{alertname="BillingdTaskFailed", ledger="ill", task="backup"}', value: 1 }
          - { labels: '{alertname="BillingdTaskOverdue", ledger="ill", task="backup"}', value: 1 }

  - name: a backup that Prometheus does not see is reported
    interval: 1m
    input_series:
      - series: billingd_task_success_timestamp_seconds{ledger="ok", instance="1", task="backup"}
        values: _x10 600+0x10
    promql_expr_test:
      - expr: count by (alertname, task) (ALERTS)
        eval_time: 5m
        exp_samples:
          - { labels: '{alertname="BillingdTaskNotReported", task="backup"}', value: 1 }
      - expr: count by (alertname, task) (ALERTS)
        eval_time: 15m
        exp_samples: []

  - name: a CronJob has failed if its last run is over and later than its last success
    interval: 1m
    input_series:
      - series: kube_cronjob_status_last_schedule_time{namespace="ill", cronjob="billingd-backup"}
        values: 50+0x10
      - series: kube_cronjob_status_last_successful_time{namespace="ill", cronjob="billingd-backup"}
        values: 40+0x10
      - series: kube_cronjob_status_last_schedule_time{namespace="new", cronjob="billingd-backup"}
        values: 50+0x10
      - series: kube_cronjob_status_last_schedule_time{namespace="ok", cronjob="billingd-backup"}
        values: 50+0x10
      - series: kube_cronjob_status_last_successful_time{namespace="ok", cronjob="billingd-backup"}
        values: 60+0x10
      - series: kube_cronjob_status_last_schedule_time{namespace="busy", cronjob="billingd-backup"}
        values: 50+0x10
      - series: kube_cronjob_status_active{namespace="busy", cronjob="billingd-backup"}
        values: 1+0x10
      - series: kube_cronjob_status_last_schedule_time{namespace="ok", cronjob="other"}
        values: 50+0x10
    promql_expr_test:
      - expr: count by (alertname, namespace, task) (ALERTS{alertstate="firing"})
        eval_time: 8m
        exp_samples:
          - { labels: '{alertname="BillingdTaskFailed", namespace="ill", task="backup"}', value: 1 }
          - { labels: '{alertname="BillingdTaskFailed", namespace="new", task="backup"}', value: 1 }
