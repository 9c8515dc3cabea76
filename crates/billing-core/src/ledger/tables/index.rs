//! The indexes of the ledger, and the entries that each record has in them. All of it follows from
//! the records, and none of it is stored.
//!
//! In this file, an *entry* is an index entry, and not one of a balance. A [`Lane`] is the queue of
//! the invoices that need the same table, provider account and worker version.

use std::collections::BTreeMap;

use billing_leases::Attempt;
use billing_types::limits::{ARCHIVED_ATTEMPTS_MAX, ARCHIVED_FACTS_MAX};
use billing_types::{AttemptState, ClusterTime, Fact, FencingToken, InvoiceId, InvoiceStatus};

use super::customers::CustomerIndex;
use super::search::SearchIndex;
use crate::cow::CowMap;
use crate::ledger::collection::{open_matter, refuses_other_payer};
use crate::ledger::record::{DueKey, IndexEntries, Invoice, Lane};
use crate::recent::RecentSet;

/// A fact has about 300 bytes at most, so this many take the room of one attempt in an archived
/// record.
const FACTS_PER_ATTEMPT: usize = 5;
/// The same for a tracked payment, which has about 450 bytes at most.
const PAYMENTS_PER_ATTEMPT: usize = 3;

/// Derived from the records, so that no read has to go through all of them.
#[derive(Clone, Default)]
pub(crate) struct Index {
    pub counts: [u64; InvoiceStatus::ALL.len()],
    /// The part of `counts` that stands for ids which are only leased.
    pub only_leased: [u64; InvoiceStatus::ALL.len()],
    /// The ids of all records that stay when their lease ends. An id that is only leased is only in
    /// `by_status`.
    pub lasting: CowMap<InvoiceId, ()>,
    /// Record ids by status. PENDING and PAID are only counted, because nearly all records have one
    /// of them.
    pub by_status: [RecentSet<InvoiceId>; InvoiceStatus::ALL.len()],
    /// The PENDING invoices whose back-off is over, in the order in which workers claim them.
    pub due: LaneQueues<DueKey>,
    /// PAID and CANCELLED invoices, by the last token that was granted for them. They are archived
    /// in this order.
    pub settled: CowMap<(FencingToken, InvoiceId), ()>,
    /// The IN_DOUBT invoices that a worker can continue, by the time from which it may.
    pub in_doubt: LaneQueues<(ClusterTime, InvoiceId)>,
    /// Invoices whose provider object a worker must cancel.
    pub closing: CowMap<InvoiceId, ()>,
    pub invoice_deadlines: CowMap<(ClusterTime, InvoiceId), ()>,
    pub customers: CustomerIndex,
    pub search: SearchIndex,
}

/// Whether `Index::by_status` contains the ids of the invoices with this status.
pub(crate) fn is_listed(status: InvoiceStatus) -> bool {
    match status {
        InvoiceStatus::Pending | InvoiceStatus::Paid => false,
        InvoiceStatus::Processing
        | InvoiceStatus::Charging
        | InvoiceStatus::InDoubt
        | InvoiceStatus::Waiting
        | InvoiceStatus::Failed
        | InvoiceStatus::Review
        | InvoiceStatus::Cancelled => true,
    }
}

impl Index {
    /// Returns the ids with this status. Only for a status for which [`is_listed`] is true.
    pub fn listed(&self, status: InvoiceStatus) -> &RecentSet<InvoiceId> {
        debug_assert!(is_listed(status));
        &self.by_status[status as usize]
    }

    /// Returns the number of records in memory with this status.
    pub fn count(&self, status: InvoiceStatus) -> u64 {
        self.counts[status as usize]
    }

    /// Like [`Index::count`], without the ids that are only leased.
    pub fn invoice_count(&self, status: InvoiceStatus) -> u64 {
        self.count(status) - self.only_leased[status as usize]
    }

    /// Replaces an invoice's entries `old` by `new` in the counts by status and in every index of
    /// invoices, except `customers` and `search`.
    pub fn update(&mut self, id: &InvoiceId, old: IndexEntries, new: IndexEntries) {
        if old.status != new.status {
            if let Some(status) = old.status {
                self.counts[status as usize] -= 1;
                if is_listed(status) {
                    self.by_status[status as usize].remove(id);
                }
            }
            if let Some(status) = new.status {
                self.counts[status as usize] += 1;
                if is_listed(status) {
                    self.by_status[status as usize].insert(id.clone());
                }
            }
        }
        if let Some(status) = old.status.filter(|_| old.only_leased) {
            self.only_leased[status as usize] -= 1;
        }
        if let Some(status) = new.status.filter(|_| new.only_leased) {
            self.only_leased[status as usize] += 1;
        }
        if old.lasting && !new.lasting {
            self.lasting.remove(id);
        } else if new.lasting && !old.lasting {
            self.lasting.insert(id.clone(), ());
        }
        if old.closing && !new.closing {
            self.closing.remove(id);
        } else if new.closing && !old.closing {
            self.closing.insert(id.clone(), ());
        }
        let due = |entries: IndexEntries| Some((entries.lane, entries.due?));
        self.due.update(id, due(old), due(new));
        if old.settled != new.settled {
            if let Some(token) = old.settled {
                self.settled.remove(&(token, id.clone()));
            }
            if let Some(token) = new.settled {
                self.settled.insert((token, id.clone()), ());
            }
        }
        let doubt = |entries: IndexEntries| Some((entries.lane, (entries.in_doubt?, id.clone())));
        self.in_doubt.update(id, doubt(old), doubt(new));
        move_in_time(&mut self.invoice_deadlines, id, old.deadline, new.deadline);
    }
}

/// Moves an invoice within an index that is ordered by time. None: the invoice is not in it.
fn move_in_time(
    index: &mut CowMap<(ClusterTime, InvoiceId), ()>,
    id: &InvoiceId,
    from: Option<ClusterTime>,
    to: Option<ClusterTime>,
) {
    if from == to {
        return;
    }
    if let Some(at) = from {
        index.remove(&(at, id.clone()));
    }
    if let Some(at) = to {
        index.insert((at, id.clone()), ());
    }
}

/// The invoices that wait for a worker, in one queue for each [`Lane`] that has any.
#[derive(Clone)]
pub(crate) struct LaneQueues<K>(BTreeMap<Lane, CowMap<K, InvoiceId>>);

impl<K> Default for LaneQueues<K> {
    fn default() -> Self {
        Self(BTreeMap::new())
    }
}

impl<K: Ord + Clone> LaneQueues<K> {
    /// Wraps the queues of a snapshot. No queue may be empty.
    pub fn new(lanes: BTreeMap<Lane, CowMap<K, InvoiceId>>) -> Self {
        Self(lanes)
    }

    /// Returns the number of invoices in all lanes.
    pub fn len(&self) -> usize {
        self.0.values().map(CowMap::len).sum()
    }

    /// Returns every invoice with its lane and key, lane by lane.
    pub fn iter(&self) -> impl Iterator<Item = (&Lane, (&K, &InvoiceId))> {
        self.0
            .iter()
            .flat_map(|(lane, queue)| queue.iter().map(move |entry| (lane, entry)))
    }

    /// Returns the first `max` invoices of the lanes that `serves_lane` selects, merged by key.
    pub fn first(&self, max: usize, serves_lane: impl Fn(&Lane) -> bool) -> Vec<(&K, &InvoiceId)> {
        let mut first: Vec<_> = self
            .0
            .iter()
            .filter(|(lane, _)| serves_lane(lane))
            .flat_map(|(_, queue)| queue.iter().take(max))
            .collect();
        first.sort_by_key(|(key, _)| *key);
        first.truncate(max);
        first
    }

    fn update(&mut self, id: &InvoiceId, from: Option<(Lane, K)>, to: Option<(Lane, K)>) {
        if from == to {
            return;
        }
        if let Some((lane, key)) = from
            && let Some(queue) = self.0.get_mut(&lane)
        {
            queue.remove(&key);
            if queue.is_empty() {
                self.0.remove(&lane);
            }
        }
        if let Some((lane, key)) = to {
            self.0.entry(lane).or_default().insert(key, id.clone());
        }
    }
}

/// Whether the record can be archived: it is small enough for one log entry, has no unresolved
/// attempt, shares no payment and needs no person. Nearly all PAID and CANCELLED records can.
fn fits_archive(invoice: &Invoice) -> bool {
    let struck = invoice.notes.as_ref().map_or(0, |notes| notes.struck.len());
    let entries = invoice.extension.entries.as_ref().map_or(0, Vec::len);
    let row = invoice.extension.row.as_ref();
    let counted = row.map_or(0, |row| {
        row.counted.len() + row.closed_by.iter().flatten().count()
    });
    let rise = invoice.extension.rise.as_ref();
    let raised = rise.map_or(0, |rise| rise.counted.len());
    let books = invoice.extension.books.iter();
    let readings = books.flat_map(|books| books.answered.iter().chain([&books.reading]));
    let listed: usize = readings.map(|reading| reading.listed.len()).sum();
    let payers = invoice.extension.former_payers.as_ref().map_or(0, Vec::len);
    let kept = invoice.extension.kept_payments.as_ref().map_or(0, Vec::len);
    let facts = invoice
        .extension
        .journal
        .iter()
        .flatten()
        .map(Fact::ids)
        .sum::<usize>();
    let declines = invoice
        .extension
        .suspended
        .as_ref()
        .map_or(0, |before| before.declines.len());
    // The holders' names can double the size of an own attempt.
    let continued = invoice
        .attempts()
        .filter(|attempt| attempt.own().is_some() && attempt.taken_over)
        .count();
    let running = invoice
        .attempts()
        .filter(|attempt| {
            attempt
                .extension
                .running_holders
                .as_ref()
                .is_some_and(|all| all.len() > 1)
        })
        .count();
    // A version and all retry ids together are smaller than an attempt.
    let changes = invoice.extension.version.is_some() || invoice.extension.retry_ids.is_some();
    let payments = invoice.tracked_payments().len() / PAYMENTS_PER_ATTEMPT;
    let extension = &invoice.extension;
    let dates = extension.return_dates.as_ref().map_or(0, Vec::len) / PAYMENTS_PER_ATTEMPT;
    let unrecorded = extension.unrecorded_news.as_ref().map_or(0, Vec::len)
        + extension.crossed_news.as_ref().map_or(0, Vec::len);
    // Early news can have a long reference and long evidence.
    let news = 2 * extension.early_news.as_ref().map_or(0, Vec::len) + unrecorded + dates;
    let own = continued + running + payments + news + usize::from(changes);
    invoice.slot.attempts().len() + own + declines + facts / FACTS_PER_ATTEMPT <= ARCHIVED_ATTEMPTS_MAX
        && facts <= ARCHIVED_FACTS_MAX
        && entries + counted + raised + listed + payers + kept <= ARCHIVED_ATTEMPTS_MAX
        && invoice.charges.len() + struck <= ARCHIVED_ATTEMPTS_MAX
        && invoice.unresolved_attempt().is_none()
        // A dispute of a shared payment changes all of its invoices.
        && invoice.extension.sharing.is_none()
        && open_matter(invoice).is_none()
        && !refuses_other_payer(invoice)
}

/// Returns when a worker may claim this IN_DOUBT invoice, or None if only an operator, a
/// webhook or its application can end the attempt.
fn in_doubt_claimable_at(invoice: &Invoice, attempt: &Attempt) -> Option<ClusterTime> {
    let sendable = attempt.state == AttemptState::Open && invoice.next_try < attempt.not_after;
    if attempt.own().is_some() {
        None
    } else if sendable || attempt.state == AttemptState::Withdrawn || attempt.is_by_customer() {
        // A payment can be cancelled at the provider at any time.
        Some(invoice.next_try)
    } else if attempt.can_look_up() {
        // One millisecond later, so that a look-up under the new lease counts.
        Some(invoice.next_try.max(attempt.in_flight_until().plus(1)))
    } else {
        None
    }
}

/// Returns the index entries that this record should have at the time `now`: its status, its
/// place in a queue for claims or for the archive, its next deadline, and whether a worker must
/// cancel its provider object.
pub(super) fn index_entries(invoice: &Invoice, now: ClusterTime) -> IndexEntries {
    let status = invoice.status();
    let mut entries = IndexEntries {
        status: (!invoice.is_hidden()).then_some(status),
        lasting: !invoice.is_lease_only() || invoice.has_memory(),
        only_leased: invoice.is_lease_only() && !invoice.is_hidden(),
        closing: invoice.object_to_close().is_some(),
        ..IndexEntries::default()
    };
    match status {
        // Most such invoices are never asked for, so they must not fill the memory.
        InvoiceStatus::Pending if invoice.extension.early_news.is_some() && invoice.is_hidden() => {
            entries.settled = fits_archive(invoice).then_some(invoice.slot.token_last());
        }
        InvoiceStatus::Pending => {
            if invoice.chargeable_from() > now {
                entries.deadline = Some(invoice.chargeable_from());
            } else if let Some(submission) = &invoice.submission
                && !entries.closing
                && !invoice.waits_for_order()
            {
                entries.lane = invoice.lane();
                // An application waits for a requested charge, so it goes before all others.
                let due_at = if invoice.is_requested() {
                    invoice.deferred_until()
                } else {
                    invoice.not_before()
                };
                entries.due = Some((
                    due_at,
                    std::cmp::Reverse(submission.priority),
                    submission.sequence,
                ));
            }
        }
        InvoiceStatus::Processing | InvoiceStatus::Charging => {
            entries.deadline = invoice.slot.own_deadline();
        }
        InvoiceStatus::InDoubt => {
            entries.in_doubt = invoice
                .unresolved_attempt()
                .and_then(|attempt| in_doubt_claimable_at(invoice, attempt));
            entries.lane = invoice.lane();
            entries.deadline = invoice.review_at();
        }
        InvoiceStatus::Waiting => entries.deadline = invoice.waiting_until,
        // Nothing changes at that time, but an operator waits for it, so the cluster must keep
        // ticking.
        InvoiceStatus::Review => {
            entries.deadline = invoice
                .unresolved_attempt()
                .map(Attempt::in_flight_until)
                .filter(|in_flight_until| *in_flight_until > now);
        }
        InvoiceStatus::Paid | InvoiceStatus::Cancelled => {
            entries.settled =
                (fits_archive(invoice) && !entries.closing).then_some(invoice.slot.token_last());
        }
        // An operator may retry it.
        InvoiceStatus::Failed => {}
    }
    entries
}
