//! Follows the own charges at each provider, and tells the leader when to withhold new attempts.
//! Each node keeps this in its memory, from the log entries that it applies. It is not replicated,
//! so it may only ever withhold. See docs/internals/outages.md.

mod health;
mod outage;
mod unanswered;

use std::collections::BTreeMap;

pub use health::{Counts, Health, Outcome};
use health::{Provider, refusal_name};
pub use outage::Candidate;
pub use unanswered::Unanswered;

use crate::Ledger;
use crate::command::{Admission, BeginAtProvider, Command, FinishOwnCharge};
use crate::ids::{ClusterTime, FencingToken, IdempotencyKey, InvoiceId, ProviderId, WallTime};
use crate::limits::{ALL_PROVIDERS, DAY_MS};
use crate::own_charge::OwnPermission;
use crate::rejection::Rejection;
use crate::reply::Reply;
use crate::rule;

/// Above this number of names, the further ones count as one provider.
pub const PROVIDERS_MAX: usize = 64;
/// At that bound, the node forgets each provider that no application has named for this long.
const NAME_KEPT_MS: u64 = DAY_MS;
/// At this number of unreported permissions, the older half is forgotten. Their reports then do not
/// count.
const PERMISSIONS_MAX: usize = 65_536;

/// A provider's name. None: the callers name none.
type Name = Option<ProviderId>;

/// A permission whose holder has not reported yet.
#[derive(Debug)]
struct Unreported {
    key: IdempotencyKey,
    token: FencingToken,
    provider: Name,
    is_probe: bool,
    /// The provider's outage had begun before this permission.
    is_during_outage: bool,
}

/// The log entry that a node has just applied.
#[derive(Clone, Copy)]
pub struct AppliedEntry {
    pub now: ClusterTime,
    pub wall: WallTime,
    /// This process has proposed it.
    pub is_own: bool,
}

/// The providers of own charges.
#[derive(Debug, Default)]
pub struct Providers {
    providers: BTreeMap<Name, Provider>,
    unreported: BTreeMap<InvoiceId, Unreported>,
}

impl Providers {
    /// Whether any provider has an outage. Otherwise the leader need not ask about each Begin.
    #[must_use]
    pub fn has_outage(&self) -> bool {
        let mut providers = self.providers.values();
        providers.any(|provider| provider.outage.is_some())
    }

    /// On the leader: decides whether a Begin may open an attempt. The caller must write that into
    /// the command.
    pub fn admit(
        &mut self,
        ledger: &Ledger,
        named: &BeginAtProvider,
        now: ClusterTime,
    ) -> Admission {
        if !rule!(OutageWithholdsAttempts) {
            return Admission::Open;
        }
        let name = self.counted_as(Some(&named.provider));
        match self
            .providers
            .get_mut(&name)
            .and_then(|known| known.outage.as_mut())
        {
            Some(outage) => outage.admit(ledger.probe_candidate(&named.attempt.begin), now),
            None => Admission::Open,
        }
    }

    /// Takes an applied command with its result.
    pub fn observe(
        &mut self,
        command: &Command,
        result: &Result<Reply, Rejection>,
        entry: AppliedEntry,
    ) {
        match command {
            // The leader proposes the command again.
            _ if matches!(result, Ok(Reply::RecordNeeded)) => {}
            Command::WithRecords(with) => self.observe(&with.command, result, entry),
            Command::IfUnchanged(form) => self.observe(&form.command, result, entry),
            Command::BeginOwnCharge(_) | Command::BeginOwnAttempt(_) => {
                self.observe_begin(None, false, result, entry);
            }
            Command::BeginAtProvider(named) => {
                let is_probe = named.admission == Admission::Probe;
                self.observe_begin(Some(&named.provider), is_probe, result, entry);
            }
            Command::FinishOwnCharge(finish) | Command::EndOwnFunction(finish)
                if result.is_ok() =>
            {
                self.observe_finish(finish, entry);
            }
            Command::AnswerSearch(answer) if result.is_ok() => {
                for provider in self.providers.values_mut() {
                    provider.open_tickets.note_answer(answer.ticket, entry.now);
                }
            }
            _ => {}
        }
    }

    /// Forgets all but the counters. A node calls this when a snapshot skips log entries, because
    /// those may have ended an outage.
    pub fn forget_outcomes(&mut self) {
        self.unreported.clear();
        for provider in self.providers.values_mut() {
            provider.forget_outcomes();
        }
    }

    /// Returns each provider in the order of the names.
    pub fn health(&self, wall: WallTime) -> impl Iterator<Item = (Option<&ProviderId>, Health)> {
        let providers = self.providers.iter();
        providers.map(move |(name, provider)| (name.as_ref(), provider.health(wall)))
    }

    /// Returns the invoice that has waited longest for a look-up before its permission, since this
    /// provider's look-up has last answered.
    #[must_use]
    pub fn unanswered(
        &self,
        name: Option<&ProviderId>,
        ledger: &Ledger,
        wall: WallTime,
    ) -> Option<Unanswered> {
        let provider = self.providers.get(&name.cloned())?;
        provider.open_tickets.oldest(ledger, wall)
    }

    /// Returns the name under which a provider's charges count.
    fn counted_as(&self, provider: Option<&ProviderId>) -> Name {
        let name = provider.cloned();
        if name.is_none()
            || self.providers.len() < PROVIDERS_MAX
            || self.providers.contains_key(&name)
        {
            name
        } else {
            ProviderId::new(ALL_PROVIDERS).ok()
        }
    }

    fn observe_begin(
        &mut self,
        provider: Option<&ProviderId>,
        is_probe: bool,
        result: &Result<Reply, Rejection>,
        entry: AppliedEntry,
    ) {
        if self.providers.len() >= PROVIDERS_MAX && !self.providers.contains_key(&provider.cloned())
        {
            self.providers
                .retain(|_, known| known.called_at.ms_until(entry.wall) < NAME_KEPT_MS);
        }
        let name = self.counted_as(provider);
        let provider = self.providers.entry(name.clone()).or_default();
        provider.called_at = entry.wall;
        let reason = match result {
            Ok(Reply::Permitted(permission)) => {
                return self.observe_permission(name, is_probe, permission, entry);
            }
            Ok(Reply::OwnChargeState(state)) => {
                provider.open_tickets.note_refusal(state, entry.wall);
                refusal_name(state)
            }
            Ok(_) | Err(_) => "invalid",
        };
        if entry.is_own {
            *provider.counts.refusals.entry(reason).or_default() += 1;
        }
        match &mut provider.outage {
            Some(outage) if is_probe => outage.drop_probe(entry.now),
            Some(outage) if reason == "withheld" => outage.withheld_at = Some(entry.wall),
            Some(_) | None => {}
        }
    }

    fn observe_permission(
        &mut self,
        name: Name,
        is_probe: bool,
        permission: &OwnPermission,
        entry: AppliedEntry,
    ) {
        let invoice = &permission.key.invoice;
        if let Some(known) = self.unreported.get_mut(invoice)
            && known.token == permission.token
        {
            // The caller has repeated its Begin. The leader may have made only the repeat a probe.
            known.is_probe |= is_probe;
            known.is_during_outage |= is_probe;
            return;
        }
        let provider = self.providers.entry(name.clone()).or_default();
        if entry.is_own {
            provider.counts.permissions += 1;
        }
        if is_probe && let Some(outage) = &mut provider.outage {
            outage.begin_probe(entry.now);
        }
        if self.unreported.len() >= PERMISSIONS_MAX {
            // Tokens grow and are unique, so at most half of the permissions have a higher one.
            let oldest = permission
                .token
                .0
                .saturating_sub(PERMISSIONS_MAX as u64 / 2);
            self.unreported.retain(|_, known| known.token.0 > oldest);
        }
        let unreported = Unreported {
            key: permission.key.clone(),
            token: permission.token,
            provider: name,
            is_probe,
            is_during_outage: provider.outage.is_some(),
        };
        self.unreported.insert(invoice.clone(), unreported);
    }

    /// Counts the first report about a permission. Any later one repeats it, or is a look-up.
    fn observe_finish(&mut self, finish: &FinishOwnCharge, entry: AppliedEntry) {
        let invoice = &finish.key.invoice;
        // A holder need not name its token with a payment.
        let is_of_holder = |known: &Unreported| {
            known.key == finish.key && [known.token, FencingToken::NONE].contains(&finish.token)
        };
        if !self.unreported.get(invoice).is_some_and(is_of_holder) {
            return;
        }
        let reported = self.unreported.remove(invoice);
        let Some((reported, outcome)) = reported.zip(Outcome::of(&finish.outcome)) else {
            return;
        };
        let Some(provider) = self.providers.get_mut(&reported.provider) else {
            return;
        };
        if entry.is_own {
            *provider.counts.outcomes.entry(outcome).or_default() += 1;
        }
        provider.add_recent(outcome, finish.key.number.get() > 1, entry.wall);
        // A provider that shuts down finishes its running requests, and takes no new ones. If those
        // answers ended the outage, each would cost ten further invoices.
        if let Some(outage) = &mut provider.outage
            && outcome.is_answer()
            && !reported.is_during_outage
        {
            // A report without a token may come from a search at the provider.
            if finish.token != FencingToken::NONE {
                outage.hasten_probe(entry.now);
            }
            return;
        }
        provider.follow_outcome(outcome, reported.provider.is_some(), entry.wall);
        match &mut provider.outage {
            Some(outage) if reported.is_probe && outcome == Outcome::NotSent => {
                outage.note_unsent_probe(entry.now);
            }
            Some(outage) if reported.is_probe => outage.note_unknown_probe(entry.now),
            Some(_) | None => {}
        }
    }
}
