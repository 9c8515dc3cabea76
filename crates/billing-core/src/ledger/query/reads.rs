//! Reads: single records, pages of records, counts and the audit log. Changes nothing.

use std::borrow::Cow;

use billing_types::command::finding::{ComparedSide, Finding};
use billing_types::limits::{ALL_PROVIDERS, PAGE_MAX};
use billing_types::{
    Actor, Addition, AuditEvent, AuditRecord, Bill, ChainHash, ClusterTime, CollectionView,
    Currency, CustomerId, Detail, Evidence, FencingToken, HolderId, IdempotencyKey, InvoiceId,
    InvoiceStatus, InvoiceView, LeaseEvents, LeaseView, LedgerId, ObjectToClose, ProviderAccount,
    ProviderId, Reference, RegisteredSource, Rejection, ScanPage, SessionId, SessionView, SourceId,
    WallTime,
};

use super::money::money_view;
use crate::ledger::Ledger;
use crate::ledger::attempt::open_attempt_view;
use crate::ledger::collection::{case_of, running_workers};
use crate::ledger::lease::lease_view;
use crate::ledger::own_charge::own_charge_view;
use crate::ledger::record::{Context, Invoice, Phase};
use crate::ledger::tables::{Group, Listing, SearchKey, is_listed, unpack};
use crate::ledger::worker::{
    awaits_new_method, has_payments_query, order_view, shows_closed_row, step_about_repeats,
};
use crate::recent::merge_sorted;

/// Selects the invoices of a list. An invoice must match every field that is set.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct InvoiceFilter {
    pub status: Option<InvoiceStatus>,
    pub customer: Option<CustomerId>,
    /// The id of a recorded payment.
    pub reference: Option<Reference>,
    /// The provider of any attempt.
    pub provider: Option<ProviderId>,
    pub group: Option<(Currency, Group)>,
    /// Neither PAID nor CANCELLED.
    pub unpaid: bool,
}

impl InvoiceFilter {
    /// Returns the key under which an index finds the candidates: the payment's id, or else the
    /// customer, or else the group. Returns None if the filter has none of these three.
    #[must_use]
    pub fn key(&self) -> Option<SearchKey> {
        let reference = self.reference.clone().map(SearchKey::Reference);
        let customer = self.customer.clone().map(SearchKey::Customer);
        reference.or(customer).or(self.group_key())
    }

    fn group_key(&self) -> Option<SearchKey> {
        let (currency, group) = self.group?;
        Some(SearchKey::Group(currency, group))
    }

    /// Whether an archived invoice can match. If not, every invoice that matches is in memory.
    #[must_use]
    pub fn may_be_archived(&self) -> bool {
        let settled = [InvoiceStatus::Paid, InvoiceStatus::Cancelled];
        !self.unpaid
            && self.status.is_none_or(|status| settled.contains(&status))
            && self
                .group
                .is_none_or(|(_, group)| !Group::DUE.contains(&group))
    }

    /// Whether the invoice matches every field that is set. The record of a removed debt, which
    /// keeps only an attempt number, never matches.
    fn matches(&self, invoice: &Invoice) -> bool {
        let customer = invoice
            .submission
            .as_ref()
            .map(|submission| &submission.customer);
        let mut references = invoice.charges.iter().map(|charge| &charge.reference);
        let terms = invoice.attempts().flat_map(|attempt| &attempt.terms);
        let mut providers = terms.map(|terms| &terms.provider);
        !invoice.is_hidden()
            && (!self.unpaid || !invoice.is_settled())
            && self.status.is_none_or(|status| invoice.status() == status)
            && (self.customer.is_none() || customer == self.customer.as_ref())
            && self
                .reference
                .as_ref()
                .is_none_or(|wanted| references.any(|reference| reference == wanted))
            && self
                .provider
                .as_ref()
                .is_none_or(|wanted| providers.any(|provider| provider == wanted))
            && self
                .group_key()
                .is_none_or(|key| Listing::of(invoice).has(&key))
    }
}

impl Ledger {
    /// Returns the cluster time as of the last applied log entry.
    #[must_use]
    pub fn now(&self) -> ClusterTime {
        self.cx.scalars.now
    }

    /// Returns the wall time of the last applied log entry.
    #[must_use]
    pub fn wall(&self) -> WallTime {
        self.cx.scalars.wall
    }

    /// Returns the newest fencing token. Every later grant gets a higher one.
    #[must_use]
    pub fn token_last(&self) -> FencingToken {
        self.cx.scalars.token_last
    }

    /// Returns the ledger's id, or None before the bootstrap.
    #[must_use]
    pub fn ledger_id(&self) -> Option<&LedgerId> {
        self.cx.scalars.ledger_id.as_ref()
    }

    /// Returns the name by which clients tell this ledger and its restores from all others, such as
    /// `acme.0f3a9c1e5b7d2468`. A ledger from before release 7 has only its id. None: it is not
    /// bootstrapped.
    #[must_use]
    pub fn ledger_name(&self) -> Option<String> {
        let id = self.ledger_id()?;
        Some(match self.cx.extension.drawn_name {
            Some(drawn) => format!("{id}.{drawn:016x}"),
            None => id.to_string(),
        })
    }

    /// Returns the cluster version: the newest release that every node understands. The leader may
    /// propose that release's commands.
    #[must_use]
    pub fn release_in_use(&self) -> u32 {
        self.cx.release
    }

    /// Whether attempts may begin. After a restore, or a bootstrap that may follow earlier charges,
    /// an operator must allow them first.
    #[must_use]
    pub fn charges_allowed(&self) -> bool {
        self.cx.scalars.charges_allowed
    }

    /// Whether an attempt with real money has begun at a provider. Known from release 3 on.
    #[must_use]
    pub fn is_live(&self) -> bool {
        self.cx.extension.live.is_some()
    }

    /// Whether an attempt in test mode has begun at a provider. Known from release 3 on.
    #[must_use]
    pub fn has_test_attempts(&self) -> bool {
        self.cx.extension.tested.is_some()
    }

    /// Returns a page of the provider objects that workers must cancel, of one account or of all.
    /// The page is ordered by invoice id, and begins above `after`.
    #[must_use]
    pub fn objects_to_close(
        &self,
        account: Option<&ProviderAccount>,
        after: Option<&InvoiceId>,
        limit: usize,
    ) -> ScanPage<ObjectToClose> {
        let ids = self.index.closing.iter_after(after).map(|(id, ())| id);
        scan(ids, limit, |id| {
            let invoice = self.invoice(id)?;
            let object = invoice.object_to_close()?;
            let own = ProviderAccount {
                provider: object.provider.clone(),
                account: object.account.clone(),
                live: object.live,
            };
            let last = invoice.newest_begun_attempt();
            let key = IdempotencyKey {
                ledger: self.cx.scalars.ledger_id.clone()?,
                number: last.or(invoice.slot.attempts().last())?.number,
                invoice: invoice.id.clone(),
            };
            account
                .is_none_or(|wanted| *wanted == own)
                .then(|| ObjectToClose::new(invoice.id.clone(), object.id.clone(), key, own))
        })
    }

    /// Returns how long the ledger still grants no lease after a bootstrap or restore, or 0.
    #[must_use]
    pub fn grants_in_ms(&self) -> u64 {
        self.cx.scalars.now.ms_until(self.cx.scalars.grants_from)
    }

    /// Returns how often an unexpected charge has put an invoice into REVIEW since the bootstrap.
    #[must_use]
    pub fn charge_alarms(&self) -> u64 {
        self.cx.scalars.charge_alarms
    }

    /// Returns how many of those alarms were about money in excess. None: the upgrade to release 6
    /// is not finished.
    #[must_use]
    pub fn excess_alarms(&self) -> Option<u64> {
        self.cx
            .has(Addition::ExcessAlarms)
            .then(|| self.cx.extension.excess_alarms.unwrap_or(0))
    }

    /// Returns the paused providers, each with the reason. [`ALL_PROVIDERS`] comes first if all
    /// charges are paused.
    pub fn paused_providers(&self) -> impl Iterator<Item = (&ProviderId, &Evidence)> {
        let all = self.cx.charges_paused.iter().map(|(all, why)| (all, why));
        let named = self.cx.paused.iter();
        all.chain(named.filter(|(provider, _)| provider.as_str() != ALL_PROVIDERS))
    }

    /// Returns an invoice as clients see it, or None if it is unknown or archived. An id that is
    /// only leased has a view without `bill`, the submitted customer and amount.
    #[must_use]
    pub fn invoice_view(&self, id: &InvoiceId) -> Option<InvoiceView> {
        self.invoice_if(&InvoiceFilter::default(), id)
    }

    /// Like [`Ledger::invoice_view`], and None if the invoice does not match the filter.
    #[must_use]
    pub fn invoice_if(&self, filter: &InvoiceFilter, id: &InvoiceId) -> Option<InvoiceView> {
        Some(self.view(&*self.matching(filter, id)?))
    }

    /// Returns the invoice if it is in memory, and matches the filter.
    pub(super) fn matching(
        &self,
        filter: &InvoiceFilter,
        id: &InvoiceId,
    ) -> Option<Cow<'_, Invoice>> {
        let may_match = |status| {
            filter.may_be_archived() && filter.status.is_none_or(|wanted| wanted == status)
        };
        let invoice = self.invoices.peek_if(id, may_match)?;
        filter.matches(&invoice).then_some(invoice)
    }

    /// Returns the invoice's current lease, or None if it is free.
    #[must_use]
    pub fn lease(&self, id: &InvoiceId) -> Option<LeaseView> {
        lease_view(&self.cx, self.invoices.get_plain(id)?)
    }

    /// Returns the token of the invoice's current lease, and when it was granted.
    #[must_use]
    pub fn lease_grant(&self, id: &InvoiceId) -> Option<(FencingToken, WallTime)> {
        let lease = self.invoices.get_plain(id)?.slot.lease()?;
        Some((lease.token, lease.granted_wall))
    }

    /// Whether the id's newest audit records in memory show that the lease with `token` has
    /// expired. The ledger keeps nothing else of a free id that has no invoice.
    #[must_use]
    pub fn has_lease_expired(&self, id: &InvoiceId, token: FencingToken) -> bool {
        /// Bounds the search for an id that many clients have leased since.
        const RECORDS_MAX: usize = 16;
        let end = self
            .cx
            .audit
            .of_invoice(id, u64::MAX)
            .rev()
            .take(RECORDS_MAX)
            .find(|record| record.token == token && record.what.lease().is_some());
        // A session that its client closes leaves the same event, in that client's name.
        end.is_some_and(|end| {
            end.actor == Actor::ledger()
                && matches!(
                    end.what,
                    AuditEvent::LeaseExpired { .. } | AuditEvent::SessionLost { .. }
                )
        })
    }

    /// Returns a page of the current leases, of one holder or of all. The page is ordered by
    /// invoice id, and begins above `after`.
    #[must_use]
    pub fn leases(
        &self,
        holder: Option<&HolderId>,
        after: Option<&InvoiceId>,
        limit: usize,
    ) -> ScanPage<LeaseView> {
        let listed = |status| self.index.listed(status).iter_after(after);
        let leased = merge_sorted(
            listed(InvoiceStatus::Processing),
            listed(InvoiceStatus::Charging),
        );
        scan(leased, limit, |id| {
            let lease = self.lease(id)?;
            holder
                .is_none_or(|holder| lease.holder == *holder)
                .then_some(lease)
        })
    }

    /// Returns the number of current leases.
    #[must_use]
    pub fn leases_count(&self) -> u64 {
        self.index.count(InvoiceStatus::Processing) + self.index.count(InvoiceStatus::Charging)
    }

    /// Returns the number of open sessions, including the sessions that the ledger has opened for a
    /// single lease.
    #[must_use]
    pub fn sessions_count(&self) -> u64 {
        self.cx.sessions.open_count() as u64
    }

    /// Returns the number of requests that wait for a lease.
    #[must_use]
    pub fn waiters_count(&self) -> u64 {
        self.cx.sessions.waiter_count() as u64
    }

    /// Returns a page of the invoices in memory that match the filter. The page is ordered by id,
    /// and begins above `after`. An id that is only leased is no invoice.
    #[must_use]
    pub fn invoices(
        &self,
        filter: &InvoiceFilter,
        after: Option<&InvoiceId>,
        limit: usize,
    ) -> ScanPage<InvoiceView> {
        let show = |id: &InvoiceId| {
            let invoice = self.matching(filter, id)?;
            (!invoice.is_lease_only()).then(|| self.view(&invoice))
        };
        match (filter.key(), filter.status) {
            (Some(SearchKey::Customer(customer)), _) => scan(
                self.index.customers.invoices_of(&customer, after),
                limit,
                show,
            ),
            (Some(key), _) => scan(self.listings().ids_with(&key, after), limit, show),
            (None, Some(listed)) if is_listed(listed) => {
                scan(self.index.listed(listed).iter_after(after), limit, show)
            }
            (None, _) => scan(self.ids_after(after), limit, show),
        }
    }

    /// Returns the ids of all records in memory in order, from the first one above `after`.
    pub(crate) fn ids_after<'a>(
        &'a self,
        after: Option<&InvoiceId>,
    ) -> impl Iterator<Item = &'a InvoiceId> + use<'a> {
        let named = self.index.lasting.iter_after(after).map(|(id, ())| id);
        let leased = self.index.listed(InvoiceStatus::Processing);
        merge_sorted(named, leased.iter_after(after))
    }

    /// Returns the number of PENDING invoices that are in no queue for claims. Most wait for the
    /// end of their back-off. The others wait for a charge request, or for the cancellation of
    /// their provider object.
    #[must_use]
    pub fn pending_retries(&self) -> u64 {
        let pending = self.index.invoice_count(InvoiceStatus::Pending);
        pending.saturating_sub(self.index.due.len() as u64)
    }

    /// Returns the number of invoices in each status, archived or not, including zeros. An id that
    /// is only leased does not count.
    #[must_use]
    pub fn counts(&self) -> [(InvoiceStatus, u64); InvoiceStatus::ALL.len()] {
        let archived = &self.archive.totals.counts;
        InvoiceStatus::ALL.map(|status| {
            // An archived record with another status only keeps early news.
            let is_settled = matches!(status, InvoiceStatus::Paid | InvoiceStatus::Cancelled);
            let archived = if is_settled {
                archived[status as usize]
            } else {
                0
            };
            let count = self.index.invoice_count(status) + archived;
            (status, count)
        })
    }

    /// Returns up to `limit` IN_DOUBT invoices, and at most [`PAGE_MAX`]. Such invoices have an
    /// unresolved attempt and no lease. They are ordered by id, and begin above `after`.
    #[must_use]
    pub fn in_doubt(&self, after: Option<&InvoiceId>, limit: usize) -> Vec<InvoiceView> {
        let filter = InvoiceFilter {
            status: Some(InvoiceStatus::InDoubt),
            ..InvoiceFilter::default()
        };
        self.invoices(&filter, after, limit).rows
    }

    /// Returns the invoice's audit records that are in memory, oldest first.
    #[must_use]
    pub fn history(&self, id: &InvoiceId) -> Vec<AuditRecord> {
        self.cx.audit.of_invoice(id, u64::MAX).collect()
    }

    /// Returns the invoice's newest `limit` audit records in memory below the index `before`,
    /// newest first.
    #[must_use]
    pub fn history_before(&self, id: &InvoiceId, before: u64, limit: usize) -> Vec<AuditRecord> {
        self.cx
            .audit
            .of_invoice(id, before)
            .rev()
            .take(limit)
            .collect()
    }

    /// Returns up to `limit` audit records from `index` on, and the hash of the record before them.
    /// Returns at most [`PAGE_MAX`]. An index below the oldest record in memory, such as 0, starts
    /// at that record. If there are no records, the hash is the newest one.
    #[must_use]
    pub fn audit(&self, index: u64, limit: usize) -> (Vec<AuditRecord>, ChainHash) {
        let records: Vec<AuditRecord> = self
            .cx
            .audit
            .from(index)
            .take(limit.min(PAGE_MAX))
            .collect();
        let anchor = records
            .first()
            .and_then(|first| self.audit_hash_before(first.index));
        (records, anchor.unwrap_or(self.cx.audit.head()))
    }

    /// Returns the hash of the audit record before `index`, or None if the ledger no longer has it.
    #[must_use]
    pub fn audit_hash_before(&self, index: u64) -> Option<ChainHash> {
        if index == self.cx.audit.first_index() {
            return Some(self.cx.audit.anchor());
        }
        self.cx.audit.hash_of(index.checked_sub(1)?)
    }

    /// Returns the index of the newest audit record, or 0 if there is none.
    #[must_use]
    pub fn audit_last_index(&self) -> u64 {
        self.cx.audit.last_index()
    }

    /// Returns the index of the oldest audit record in memory.
    #[must_use]
    pub fn audit_first_index(&self) -> u64 {
        self.cx.audit.first_index()
    }

    /// Returns the grants and ends of leases among the next `max` audit records, from index `from`
    /// on. If `from` is above the newest record, there are none and `next_index` is `from`.
    ///
    /// # Errors
    /// [`Rejection::IndexPurged`] if the record at `from` is no longer in memory, since events
    /// would be missing.
    pub fn lease_events(&self, from: u64, max: usize) -> Result<LeaseEvents, Rejection> {
        let oldest_index = self.cx.audit.first_index();
        if from < oldest_index {
            return Err(Rejection::IndexPurged {
                requested: from,
                oldest: oldest_index,
            });
        }
        let mut next_index = from;
        let mut events = Vec::new();
        for record in self.cx.audit.from(from).take(max) {
            next_index = record.index + 1;
            events.extend(record.lease_event());
        }
        Ok(LeaseEvents {
            events,
            next_index,
            oldest_index,
        })
    }

    /// Builds the view that clients get of a record.
    pub(super) fn view(&self, invoice: &Invoice) -> InvoiceView {
        let review = match invoice.phase {
            Phase::Review(reason) => Some(reason),
            Phase::Ready | Phase::Paid | Phase::Failed | Phase::Cancelled => None,
        };
        let declined = invoice
            .attempts()
            .rev()
            .find_map(|attempt| attempt.decline.as_ref());
        let references = invoice.charges.iter().map(|charge| &charge.reference);
        let notes = invoice.notes.as_deref();
        let money = money_view(self, invoice);
        InvoiceView {
            invoice: invoice.id.clone(),
            bill: bill_view(invoice),
            status: invoice.status(),
            lease: lease_view(&self.cx, invoice),
            open_attempt: open_attempt_view(&self.cx, invoice),
            last_terms: invoice.last_terms(),
            charge_reference: references.clone().next().cloned(),
            charge_references: references.cloned().collect(),
            struck_references: notes.map_or_else(Vec::new, |notes| notes.struck.clone()),
            attempts: invoice.slot.number_last(),
            waiters: invoice.slot.waiter_count() as u64,
            next_try_in_ms: self.cx.scalars.now.ms_until(invoice.chargeable_from()),
            review,
            declined: declined.map(|decline| decline.code.clone()),
            reason: notes.and_then(|notes| notes.reason.clone()),
            extension: invoice.extension.clone(),
            attempt_extension: invoice
                .unresolved_attempt()
                .map(|attempt| attempt.extension.clone())
                .unwrap_or_default(),
            balance: money.balance,
            entries: money.entries,
            journal: money.journal,
            collection: collection_view(&self.cx, invoice),
            source: invoice.extension.row.as_ref().map(|row| row.source.clone()),
            row_closed: shows_closed_row(invoice),
            object: invoice.payable_object().map(|object| object.id.clone()),
            closing_object: invoice.object_to_close().is_some(),
            attempt_outdated: invoice.has_withdrawn_attempt() && !money.is_cancelled,
            order: order_view(&self.cx, invoice).map(|mut order| {
                order.may_lower_debt &= self.cx.has(Addition::LowerRequests);
                order
            }),
            stated: invoice.stated(),
            awaits_debt: invoice.awaits_debt(),
            stop_reason: money.stop_reason,
            row_open: invoice.row_open(),
            next_step: money.next_step.or_else(|| step_about_repeats(invoice)),
            customer_wait_ms: invoice.has_customer_attempt().then(|| {
                let until = invoice.waiting_until;
                until.map_or(0, |until| self.cx.scalars.now.ms_until(until))
            }),
        }
    }

    /// Returns an open session as clients see it, or None if it is unknown or has ended.
    #[must_use]
    pub fn session_view(&self, id: SessionId) -> Option<SessionView> {
        self.cx.sessions.session_view(id, self.cx.scalars.now)
    }

    /// Returns the registered sources: the names that are tied to a table.
    #[must_use]
    pub fn sources(&self) -> &[RegisteredSource] {
        self.cx.extension.sources.as_deref().unwrap_or_default()
    }

    /// Whether a worker has last registered this source with the query `payments`.
    #[must_use]
    pub fn lists_payments(&self, source: &SourceId) -> bool {
        has_payments_query(&self.cx, source)
    }

    /// Returns an archived record as clients see it. None: it only keeps early news, or the bytes
    /// are no archived record.
    #[must_use]
    pub fn archived_view(&self, record: &[u8]) -> Option<InvoiceView> {
        self.archived_if(&InvoiceFilter::default(), record)
    }

    /// Like [`Ledger::archived_view`], and None if the invoice does not match the filter.
    #[must_use]
    pub fn archived_if(&self, filter: &InvoiceFilter, record: &[u8]) -> Option<InvoiceView> {
        let invoice = unpack(record).filter(|invoice| filter.matches(invoice))?;
        Some(self.view(&invoice))
    }
}

/// Returns a page with what `show` makes of the records `ids`, and skips a record if that is
/// None. Reads at most [`PAGE_MAX`] records, because no log entry is applied meanwhile.
pub(super) fn scan<'a, T>(
    ids: impl Iterator<Item = &'a InvoiceId>,
    limit: usize,
    show: impl Fn(&InvoiceId) -> Option<T>,
) -> ScanPage<T> {
    let mut rows = Vec::new();
    let mut last: Option<&InvoiceId> = None;
    for (nth, id) in ids.enumerate() {
        if rows.len() >= limit || nth == PAGE_MAX {
            let more_after = last.cloned();
            return ScanPage { rows, more_after };
        }
        last = Some(id);
        rows.extend(show(id));
    }
    ScanPage {
        rows,
        more_after: None,
    }
}

/// Returns the invoice's customer, amount and due date as submitted, or None if it was never
/// submitted.
fn bill_view(invoice: &Invoice) -> Option<Bill> {
    let submission = invoice.submission.as_ref()?;
    Some(Bill {
        invoice: invoice.id.clone(),
        customer: submission.customer.clone(),
        amount: submission.amount,
        currency: submission.currency,
        due_at: submission.due_at,
        priority: submission.priority,
    })
}

/// Like [`bill_view`], with the amount that the next charge takes. None: there is
/// nothing to charge.
pub(crate) fn bill_to_charge(invoice: &Invoice) -> Option<Bill> {
    Some(Bill {
        amount: invoice.amount_to_charge()?,
        ..bill_view(invoice)?
    })
}

/// Returns the words of an invoice's findings.
fn finding_details(cx: &Context, invoice: &Invoice) -> Vec<Detail> {
    if invoice.extension.has_finding.is_none() {
        return Vec::new();
    }
    let findings = findings_of(cx, &invoice.id);
    findings.map(|finding| finding.detail.clone()).collect()
}

/// Returns the payments that an invoice's findings at a provider name.
fn found_payments(cx: &Context, invoice: &Invoice) -> Vec<Reference> {
    if invoice.extension.has_finding.is_none() {
        return Vec::new();
    }
    findings_of(cx, &invoice.id)
        .filter(|finding| matches!(finding.key.side, ComparedSide::Provider(_)))
        .flat_map(|finding| finding.payments.iter().cloned())
        .collect()
}

/// Returns the open findings about an invoice, one for each side.
pub(crate) fn findings_of<'a>(
    cx: &'a Context,
    id: &'a InvoiceId,
) -> impl Iterator<Item = &'a Finding> {
    cx.extension
        .findings
        .iter()
        .flatten()
        .map(|open| &open.finding)
        .filter(move |finding| finding.key.subject.invoice() == Some(id))
}

/// Returns what clients see of the invoice's collection, or None until the upgrade that begins
/// to record its causes.
fn collection_view(cx: &Context, invoice: &Invoice) -> Option<CollectionView> {
    cx.has(Addition::Collection).then(|| {
        let case = case_of(cx, invoice, &running_workers(cx), cx.wall_earliest());
        let mut view = CollectionView::new(case);
        view.unpaid = invoice.extension.unpaid;
        view.retried_at = invoice.extension.retried_at;
        view.tried_methods = awaits_new_method(invoice, cx.wall_latest()).cloned();
        view.findings = finding_details(cx, invoice);
        view.found_payments = found_payments(cx, invoice);
        view.own_charge = own_charge_view(cx, invoice);
        view.deferral = invoice
            .extension
            .deferral
            .as_deref()
            .filter(|deferral| deferral.until > cx.wall_earliest() && !invoice.is_settled())
            .cloned();
        view.failed_refunds = invoice.extension.failed_refunds.clone().unwrap_or_default();
        view
    })
}
