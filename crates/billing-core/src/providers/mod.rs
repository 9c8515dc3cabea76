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

use crate::command::{Admission, BeginOwnCharge, Command, FinishOwnCharge};
use crate::ids::{
    Actor, ClusterTime, FencingToken, IdempotencyKey, InvoiceId, ProviderId, WallTime,
};
use crate::limits::{ALL_PROVIDERS, DAY_MS};
use crate::own_charge::OwnPermission;
use crate::rejection::Rejection;
use crate::reply::Reply;
use crate::{Applied, Ledger, rule};

/// The names with counters of their own. The further ones share theirs, and people see as many of
/// them while they are in trouble.
pub const LABELS_MAX: usize = 64;
/// At this number of names, the node forgets the half that applications have named longest ago.
const PROVIDERS_MAX: usize = 16_384;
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
    /// The round of the provider's outage at this permission. None: there was no outage.
    round: Option<u32>,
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
    /// By the label of their metrics, each with the time of its last change.
    counts: BTreeMap<Name, (WallTime, Counts)>,
    /// The provider of each `search` that a ticket has had.
    searches: BTreeMap<u64, Name>,
    unreported: BTreeMap<InvoiceId, Unreported>,
}

impl Providers {
    /// Whether each new attempt at this provider is a probe.
    #[must_use]
    pub fn has_outage(&self, provider: Option<&ProviderId>) -> bool {
        let known = self.providers.get(&provider.cloned());
        known.is_some_and(|known| known.outage.is_some())
    }

    /// On the leader: decides whether a Begin may open an attempt. The caller must write that into
    /// the command.
    pub fn admit(
        &mut self,
        ledger: &Ledger,
        provider: Option<&ProviderId>,
        begin: &BeginOwnCharge,
        now: ClusterTime,
    ) -> Admission {
        match self.outage_of(provider) {
            Some(outage) => outage.admit(ledger.probe_candidate(begin), now),
            None => Admission::Open,
        }
    }

    /// On the leader: returns how many of `wanted` invoices the queue may hand out for a new attempt.
    pub fn offer_attempts(
        &mut self,
        provider: Option<&ProviderId>,
        wanted: usize,
        now: ClusterTime,
        wall: WallTime,
    ) -> usize {
        let Some(outage) = self.outage_of(provider) else {
            return wanted;
        };
        let offered = outage.offer(wanted, now);
        if offered < wanted {
            outage.withheld_at = Some(wall);
        }
        offered
    }

    fn outage_of(&mut self, provider: Option<&ProviderId>) -> Option<&mut outage::Outage> {
        let outage = self.providers.get_mut(&provider.cloned())?.outage.as_mut();
        outage.filter(|_| rule!(OutageWithholdsAttempts))
    }

    /// Follows a log entry that `ledger` has just applied.
    pub fn observe(
        &mut self,
        ledger: &Ledger,
        batch: &[(Actor, Command)],
        applied: &Applied,
        entry: AppliedEntry,
    ) {
        for ((_, command), result) in batch.iter().zip(&applied.results) {
            self.observe_command(command, result, entry);
        }
        // A holder that was killed reports nothing.
        for id in &applied.changed_own {
            let known = self.unreported.get(id);
            if known.is_some_and(|known| ledger.has_left_no_outcome(&known.key, known.token)) {
                self.end_permission(id, Outcome::Unknown, entry);
            }
        }
    }

    fn observe_command(
        &mut self,
        command: &Command,
        result: &Result<Reply, Rejection>,
        entry: AppliedEntry,
    ) {
        match (command, result) {
            // The leader proposes the command again.
            (_, Ok(Reply::RecordNeeded)) => {}
            (Command::WithRecords(with), _) => self.observe_command(&with.command, result, entry),
            (Command::IfUnchanged(form), _) => self.observe_command(&form.command, result, entry),
            (Command::FinishOwnCharge(finish) | Command::EndOwnFunction(finish), Ok(_)) => {
                self.observe_finish(finish, entry);
            }
            (Command::GiveBack(back), Ok(Reply::OwnChargeState(_))) => {
                self.forget_permission(&back.invoice);
            }
            (Command::AnswerSearch(answer), Ok(_)) => {
                let name = self.searches.get(&answer.ticket.search);
                if let Some(provider) = name.and_then(|name| self.providers.get_mut(name)) {
                    provider.open_tickets.note_answer(answer.ticket, entry.now);
                }
            }
            _ if command.own_begin().is_some() => {
                let (provider, admission) = command.admission().unwrap_or((None, Admission::Open));
                self.observe_begin(
                    provider.cloned(),
                    admission == Admission::Probe,
                    result,
                    entry,
                );
            }
            _ => {}
        }
    }

    /// Forgets all but the counters. A node calls this when a snapshot skips log entries, because
    /// those may have ended an outage.
    pub fn forget_outcomes(&mut self) {
        self.providers.clear();
        self.searches.clear();
        self.unreported.clear();
    }

    /// Returns the providers that people are shown, in the order of their names.
    pub fn health(&self, wall: WallTime) -> impl Iterator<Item = (Option<&ProviderId>, Health)> {
        let mut shown: BTreeMap<&Name, Health> = self
            .providers
            .iter()
            .filter(|(name, _)| !self.counts.contains_key(name))
            .map(|(name, provider)| (name, provider.health(wall)))
            .filter(|(_, health)| health.withheld_since.is_some() || health.is_failing())
            .take(LABELS_MAX)
            .collect();
        for (name, (_, counts)) in &self.counts {
            let known = self.providers.get(name);
            let mut health = known.map(|known| known.health(wall)).unwrap_or_default();
            health.counts = counts.clone();
            shown.insert(name, health);
        }
        shown
            .into_iter()
            .map(|(name, health)| (name.as_ref(), health))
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

    /// Returns the counters of a provider. At the bound, a name that is silent for a day loses its own.
    fn counts_of(&mut self, name: &Name, wall: WallTime) -> &mut Counts {
        let is_full = |counts: &BTreeMap<Name, _>| counts.len() >= LABELS_MAX;
        let mut label = name.clone();
        if name.is_some() && is_full(&self.counts) && !self.counts.contains_key(name) {
            self.counts.retain(|_, (at, _)| at.ms_until(wall) < DAY_MS);
            if is_full(&self.counts) {
                label = ProviderId::new(ALL_PROVIDERS).ok();
            }
        }
        let (at, counts) = self.counts.entry(label).or_default();
        *at = wall;
        counts
    }

    fn forget_silent_providers(&mut self) {
        let providers = self.providers.iter();
        let mut by_age: Vec<_> = providers
            .map(|(name, known)| (known.called_at, name.clone()))
            .collect();
        by_age.sort_unstable();
        for (_, name) in &by_age[..by_age.len() / 2] {
            self.providers.remove(name);
        }
        self.searches
            .retain(|_, name| self.providers.contains_key(name));
    }

    fn observe_begin(
        &mut self,
        name: Name,
        is_probe: bool,
        result: &Result<Reply, Rejection>,
        entry: AppliedEntry,
    ) {
        if self.providers.len() >= PROVIDERS_MAX {
            self.forget_silent_providers();
        }
        let provider = self.providers.entry(name.clone()).or_default();
        provider.called_at = entry.wall;
        let reason = match result {
            Ok(Reply::Permitted(permission)) => {
                return self.observe_permission(name, is_probe, permission, entry);
            }
            Ok(Reply::OwnChargeState(state)) => {
                if let Some(search) = provider.open_tickets.note_refusal(state, entry.wall) {
                    self.searches.insert(search, name.clone());
                }
                refusal_name(state)
            }
            Ok(_) | Err(_) => "invalid",
        };
        match &mut provider.outage {
            Some(outage) if is_probe => outage.end_probe(),
            Some(outage) if reason == "withheld" => outage.withheld_at = Some(entry.wall),
            Some(_) | None => {}
        }
        let counts = self.counts_of(&name, entry.wall);
        if entry.is_own {
            *counts.refusals.entry(reason).or_default() += 1;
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
        let mut outage = self
            .providers
            .get_mut(&name)
            .and_then(|known| known.outage.as_mut());
        let round = outage.as_ref().map(|outage| outage.round);
        if let Some(known) = self.unreported.get_mut(invoice)
            && known.token == permission.token
        {
            // The caller has repeated its Begin. The leader may have made both a probe, or only one.
            match &mut outage {
                Some(outage) if is_probe && known.is_probe => outage.end_probe(),
                Some(_) if is_probe => known.round = round,
                Some(_) | None => {}
            }
            known.is_probe |= is_probe;
            return;
        }
        if let Some(outage) = outage.filter(|_| is_probe) {
            outage.begin_probe();
        }
        self.counts_of(&name, entry.wall).permissions += u64::from(entry.is_own);
        // The lease of the holder before has expired in this very log entry.
        self.end_permission(invoice, Outcome::Unknown, entry);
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
            round,
        };
        self.unreported.insert(invoice.clone(), unreported);
    }

    /// Counts the first report about a permission. Any later one repeats it, or is a look-up.
    fn observe_finish(&mut self, finish: &FinishOwnCharge, entry: AppliedEntry) {
        let invoice = &finish.key.invoice;
        // A holder need not name its token with a payment.
        let is_of_holder = |known: &&Unreported| {
            known.key == finish.key && [known.token, FencingToken::NONE].contains(&finish.token)
        };
        let Some(known) = self.unreported.get(invoice).filter(is_of_holder) else {
            return;
        };
        let Some(outcome) = Outcome::of(&finish.outcome) else {
            self.forget_permission(invoice);
            return;
        };
        // A provider that shuts down finishes its running requests, and takes no new ones, so such
        // an answer belongs to no round. A report without a token may come from a search.
        if outcome.is_answer() && known.round.is_none() && finish.token != FencingToken::NONE {
            let provider = self.providers.get_mut(&known.provider);
            if let Some(outage) = provider.and_then(|known| known.outage.as_mut()) {
                outage.hasten_probe(entry.now);
            }
        }
        self.end_permission(invoice, outcome, entry);
    }

    /// Removes the invoice's unreported permission, and frees its place as a probe.
    fn forget_permission(&mut self, invoice: &InvoiceId) -> Option<Unreported> {
        let known = self.unreported.remove(invoice)?;
        let provider = self.providers.get_mut(&known.provider)?;
        if let Some(outage) = provider.outage.as_mut().filter(|_| known.is_probe) {
            outage.end_probe();
        }
        Some(known)
    }

    /// Counts the outcome of the invoice's unreported permission, if it has one.
    fn end_permission(&mut self, invoice: &InvoiceId, outcome: Outcome, entry: AppliedEntry) {
        let Some(known) = self.forget_permission(invoice) else {
            return;
        };
        if entry.is_own {
            let counts = self.counts_of(&known.provider, entry.wall);
            *counts.outcomes.entry(outcome).or_default() += 1;
        }
        let Some(provider) = self.providers.get_mut(&known.provider) else {
            return;
        };
        provider.add_recent(outcome, known.key.number.get() > 1, entry.wall);
        if outcome != Outcome::NotSent {
            provider.add_request(outcome == Outcome::Unknown, entry.wall);
        }
        let outage = provider.outage.as_mut();
        let Some(outage) = outage.filter(|outage| known.round == Some(outage.round)) else {
            return;
        };
        match outcome {
            Outcome::Charged | Outcome::Pending | Outcome::Declined => {
                outage.note_answer(entry.now)
            }
            Outcome::NotSent if known.is_probe => outage.note_unsent_probe(entry.now),
            // A continued key is no probe, so its failure does not lengthen the wait.
            Outcome::Unknown if known.is_probe || outage.answers > 0 => {
                outage.fail_round(entry.now)
            }
            Outcome::NotSent | Outcome::Unknown => {}
        }
        if outage.is_over() {
            provider.end_outage();
        }
    }
}
