//! The metrics of the replicated ledger. Applies wait meanwhile, so this file reads only counts.

use billing_core::Ledger;
use billing_core::limits::ALL_PROVIDERS;
use billing_observe::Scrape;

/// Adds the metrics of `ledger` to a scrape.
pub(super) fn add(scrape: &mut Scrape, ledger: &Ledger) {
    let counts = ledger
        .counts()
        .map(|(status, count)| (status, count as f64));
    scrape.gauges("billingd_invoices", "Invoices by status", "status", counts);
    scrape.counter(
        "billingd_charge_alarms_total",
        "Payments that the ledger did not expect",
        ledger.charge_alarms(),
    );
    if let Some(alarms) = ledger.excess_alarms() {
        scrape.counter(
            "billingd_excess_alarms_total",
            "Unexpected payments that left money in excess",
            alarms,
        );
    }
    scrape.gauge(
        "billingd_leases",
        "Leases held",
        ledger.leases_count() as f64,
    );
    scrape.gauge(
        "billingd_lease_waiters",
        "Requests that wait for a lease",
        ledger.waiters_count() as f64,
    );
    scrape.gauge(
        "billingd_sessions",
        "Open sessions",
        ledger.sessions_count() as f64,
    );
    scrape.gauge(
        "billingd_grants_in_seconds",
        "Time until leases are granted after a restore or the bootstrap",
        ledger.grants_in_ms() as f64 / 1e3,
    );
    scrape.gauge(
        "billingd_charges_allowed",
        "0 until an operator allows charges after a restore or the bootstrap",
        ledger.charges_allowed(),
    );
    let paused = ledger
        .paused_providers()
        .map(|(provider, _)| (provider.as_str(), true));
    scrape.gauges(
        "billingd_provider_paused",
        "1 while an operator has paused the provider; * stands for all",
        "provider",
        std::iter::once((ALL_PROVIDERS, false)).chain(paused),
    );
}
