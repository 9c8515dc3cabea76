//! The metrics of the charges that applications make themselves, by provider.

use billing_core::providers::{Health, Outcome};
use billing_core::{LookUpProof, ProviderId};
use billing_observe::Scrape;

use crate::node::{Node, OwnCharges};

/// The label of the calls that name no provider.
const UNNAMED: &str = "unnamed";

/// Adds these metrics to a scrape.
pub(super) fn add(scrape: &mut Scrape, node: &Node) {
    let own = node.own_charges();
    let providers: Vec<(&str, &Health)> = own
        .providers
        .iter()
        .map(|provider| (label(provider.name.as_ref()), &provider.health))
        .collect();
    add_counters(scrape, &providers);
    let mut by_provider = |name, help, value: fn(&Health) -> f64| {
        let values = providers.iter().map(|(name, health)| (name, value(health)));
        scrape.gauges(name, help, "provider", values);
    };
    by_provider(
        "billingd_provider_withheld",
        "1 while an outage of the provider withholds permissions",
        |health| health.withheld_since.is_some().into(),
    );
    by_provider(
        "billingd_provider_failing",
        "1 while most of the provider's recent charges have failed",
        |health| health.is_failing().into(),
    );
    by_provider(
        "billingd_provider_recent_charges",
        "The provider's newest outcomes within a day, 100 at most",
        |health| health.recent_charges as f64,
    );
    by_provider(
        "billingd_provider_recent_failures",
        "Those of them that are unknown, declined or not sent",
        |health| health.recent_failures as f64,
    );
    add_look_ups(scrape, &own);
    if let Some(at) = own.last_begin_at {
        scrape.gauge(
            "billingd_last_call_timestamp_seconds",
            "Unix time of an application's newest Begin",
            at.0 as f64 / 1e3,
        );
    }
    scrape.gauge(
        "billingd_application_silent_seconds",
        "Time since that Begin, or without one since the node's start",
        own.silent.as_secs_f64(),
    );
    scrape.gauge(
        "billingd_payment_news_missing_seconds",
        "Time since the last webhook or export, or 0 unless a payment has waited two days for one",
        own.news_missing.as_secs_f64(),
    );
    if let Some(max) = own.silence_max {
        scrape.gauge(
            "billingd_application_silence_max_seconds",
            "The node's --silence-max",
            max.as_secs_f64(),
        );
    }
}

fn label(provider: Option<&ProviderId>) -> &str {
    provider.map_or(UNNAMED, ProviderId::as_str)
}

fn add_look_ups(scrape: &mut Scrape, own: &OwnCharges) {
    let waits = own.providers.iter().map(|provider| {
        let oldest = provider.unanswered.as_ref();
        let waited_ms = oldest.map_or(0, |oldest| oldest.waited_ms);
        (label(provider.name.as_ref()), waited_ms as f64 / 1e3)
    });
    scrape.gauges(
        "billingd_look_up_unanswered_seconds",
        "Longest wait of an invoice for a look-up, since that look-up has last answered",
        "provider",
        waits,
    );
    let mut by_provider = |name, help, value: fn(&LookUpProof) -> f64| {
        // The ledger has no record of a look-up that has found nothing yet. A record overwrites the 0.
        let seen = own.providers.iter();
        let zeros = seen.map(|provider| (label(provider.name.as_ref()), 0.0));
        let proofs = own.look_up_proofs.iter();
        let values = proofs.map(|proof| (label(proof.provider.as_ref()), value(proof)));
        scrape.gauges(name, help, "provider", zeros.chain(values));
    };
    by_provider(
        "billingd_look_up_proven",
        "1 while the look-up has found a payment, and misses none",
        |proof| proof.stands().into(),
    );
    by_provider(
        "billingd_look_up_missed_payments",
        "Known payments that the look-up does not find, 16 at most",
        |proof| proof.missed.len() as f64,
    );
    scrape.gauge(
        "billingd_ledger_lost_entries",
        "1 from a payment that the ledger had lost until a person has answered",
        f64::from(own.lost_entries.is_some()),
    );
}

fn add_counters(scrape: &mut Scrape, providers: &[(&str, &Health)]) {
    let mut permissions = Vec::new();
    let mut outcomes = Vec::new();
    let mut refusals = Vec::new();
    for &(provider, health) in providers {
        let counts = &health.counts;
        permissions.push(([provider], counts.permissions));
        // `rate` misses the first step of a series that did not begin at 0.
        for outcome in Outcome::ALL {
            let count = counts.outcomes.get(&outcome).copied().unwrap_or(0);
            outcomes.push(([provider, outcome.as_str()], count));
        }
        for (&reason, &count) in &counts.refusals {
            refusals.push(([provider, reason], count));
        }
    }
    scrape.counters_by(
        "billingd_own_permissions_total",
        "Permissions that this node has given as the leader",
        ["provider"],
        permissions,
    );
    scrape.counters_by(
        "billingd_own_charges_total",
        "Outcomes that holders have reported while this node was the leader",
        ["provider", "outcome"],
        outcomes,
    );
    scrape.counters_by(
        "billingd_own_refusals_total",
        "Calls of Begin that this node has refused as the leader",
        ["provider", "reason"],
        refusals,
    );
}
