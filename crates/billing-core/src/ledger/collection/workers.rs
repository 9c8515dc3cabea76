//! Knows which workers run, and which lanes each one serves. A worker counts from its first claim
//! until its session ends. Claims do not depend on the list of workers.

use billing_types::collection::WorkerGroup;
use billing_types::limits::{WORKER_GROUPS_MAX, WORKER_SESSIONS_MAX};
use billing_types::{
    ClaimWork, PersonReason, ProviderAccount, ProviderId, SessionId, SourceId, rule,
};

use crate::ledger::attempt::allows_mode;
use crate::ledger::record::{Context, Invoice, Lane};

/// The workers that run now.
pub(crate) struct Workers<'a> {
    /// For each group: the invoices that it can charge, and whether its provider is paused.
    groups: Vec<(ServedLanes, bool)>,
    cx: &'a Context,
}

impl Workers<'_> {
    /// Returns why no running worker can charge this due invoice, or None if one can. Any lease
    /// holder counts as a worker, unless the invoice belongs to another account.
    pub fn lack_for(&self, invoice: &Invoice) -> Option<PersonReason> {
        let lane = lane_needed(invoice);
        let mut able = self
            .groups
            .iter()
            .filter(|(served, _)| served.contains(&lane));
        let is_any_able = able.clone().next().is_some();
        let is_paused = !self.cx.scalars.charges_allowed
            || self.cx.charges_paused.is_some()
            || (is_any_able && able.all(|(_, is_paused)| *is_paused));
        if is_paused {
            Some(PersonReason::ChargesPaused)
        } else if is_any_able {
            None
        } else if self.groups.iter().any(|(served, _)| served.reads(&lane)) {
            Some(PersonReason::OtherAccount)
        } else {
            (!invoice.is_leased()).then_some(PersonReason::NoWorker)
        }
    }
}

/// The lanes whose invoices one worker can charge. A [`Lane`] is the queue of the invoices that
/// need the same table, provider account and worker version.
pub(crate) struct ServedLanes {
    pub source: u64,
    /// None: the worker names no account.
    pub account: Option<u64>,
    /// The ledger allows new attempts in the worker's mode.
    pub may_begin: bool,
    /// False: the worker is older than 0.6.
    pub compares_books: bool,
}

impl ServedLanes {
    pub fn contains(&self, lane: &Lane) -> bool {
        (self.reads(lane) || !rule!(ClaimsFollowSource))
            && (self.compares_books || !lane.has_books)
            && match (self.account, lane.account) {
                (None, _) => !lane.newer_worker,
                (Some(_), 0) => self.may_begin,
                (Some(own), other) => own == other || !rule!(ClaimsFollowAccount),
            }
    }

    /// Whether the worker reads the lane's table, or the lane has none.
    pub fn reads(&self, lane: &Lane) -> bool {
        lane.source == 0 || lane.source == self.source
    }
}

pub(crate) fn running_workers(cx: &Context) -> Workers<'_> {
    let is_paused = |provider: &ProviderId| cx.paused.contains_key(provider);
    let groups = cx
        .extension
        .workers
        .iter()
        .flatten()
        .filter(|group| group.sessions.iter().any(|id| cx.sessions.is_open(*id)))
        .map(|group| {
            let account = group.account.as_ref();
            (
                lanes_served_by(cx, account, group.source.as_ref()),
                // A worker that names no account may use any provider.
                account.map_or(!cx.paused.is_empty(), |own| is_paused(&own.provider)),
            )
        });
    Workers {
        groups: groups.collect(),
        cx,
    }
}

/// Whether [`note_worker`] would add this session.
pub(crate) fn would_note_worker(
    cx: &Context,
    session: SessionId,
    account: Option<&ProviderAccount>,
    source: Option<&SourceId>,
) -> bool {
    let open_sessions = |group: &WorkerGroup| {
        let is_open = |id: &&SessionId| cx.sessions.is_open(**id);
        group.sessions.iter().filter(is_open).count()
    };
    let mut groups = cx
        .extension
        .workers
        .iter()
        .flatten()
        .filter(|group| open_sessions(group) > 0);
    let has_room = groups.clone().count() < WORKER_GROUPS_MAX;
    let own =
        groups.find(|group| group.account.as_ref() == account && group.source.as_ref() == source);
    own.map_or(has_room, |group| {
        open_sessions(group) < WORKER_SESSIONS_MAX && !group.sessions.contains(&session)
    })
}

/// Notes that a worker has claimed under this open session, and forgets the ended sessions. A
/// worker that finds no room is noted at a later claim.
pub(crate) fn note_worker(cx: &mut Context, session: SessionId, work: Option<&ClaimWork>) {
    let account = work.map(|work| &work.account);
    let source = work.and_then(|work| work.source.as_ref());
    let groups = cx.extension.workers.get_or_insert_default();
    groups.retain_mut(|group| {
        group.sessions.retain(|id| cx.sessions.is_open(*id));
        !group.sessions.is_empty()
    });
    let has_room = groups.len() < WORKER_GROUPS_MAX;
    let own = groups
        .iter_mut()
        .find(|group| group.account.as_ref() == account && group.source.as_ref() == source);
    if let Some(group) = own {
        if group.sessions.len() < WORKER_SESSIONS_MAX && !group.sessions.contains(&session) {
            group.sessions.push(session);
        }
    } else if has_room {
        groups.push(WorkerGroup {
            account: account.cloned(),
            source: source.cloned(),
            sessions: vec![session],
        });
    }
}

/// Returns the lanes whose invoices a worker with this account and table can charge.
pub(crate) fn lanes_served_by(
    cx: &Context,
    account: Option<&ProviderAccount>,
    source: Option<&SourceId>,
) -> ServedLanes {
    ServedLanes {
        source: Lane::of_source(source),
        account: account.map(|own| Lane::of_account(&own.provider, &own.account, own.live)),
        may_begin: account.is_none_or(|own| allows_mode(cx, &own.provider, own.live)),
        compares_books: true,
    }
}

/// Returns the invoice's lane for claims, narrowed to the account of a provider object that can
/// still be paid. Any worker may claim such an invoice, and only that account can charge it.
fn lane_needed(invoice: &Invoice) -> Lane {
    let mut lane = invoice.lane();
    if lane.account == 0
        && let Some(object) = invoice.payable_object()
    {
        lane.account = Lane::of_account(&object.provider, &object.account, object.live);
    }
    lane
}
