//! Records a payment as an entry in its invoice's balance. `returns.rs` then adds its refunds and
//! disputes (together: its returns). Webhooks, the search before a charge and reconciliation all
//! use this file. It sends no charge, and each step can be repeated. The ledger decides what the
//! entries mean.

use billing_proto::{Failure, v1};
use billing_types::limits::LISTED_INVOICES_MAX;
use billing_types::{
    AmountMinor, AttemptOutcome, Awaited, Charged, EntryKind, FencingToken, IdempotencyKey,
    InvoiceId, InvoiceStatus, LostDispute, ObjectId, PayingCustomer, RecordCustomerPayment,
    RecordEntry, RecordMoney, Reference, Rejection, WallTime,
};

use super::Gate;
use super::invoice_matching::{PaymentTarget, target_of};
use super::payer_match::{PayerMatch, StatedPayer};
use crate::port::{LedgerPort, ModeConflict, read_or_empty};
use crate::recorded::{
    debt, entries, entry_of, is_disowned, is_known, is_payer_asked, is_unconfirmed_payment,
    proves_transfer, struck_id,
};
use crate::transactions::{
    BooksError, ChargeState, NamedCharge, PaidBy, ProviderCharge, ProviderReturn, ReturnKind,
    ReturnState,
};
use crate::webhooks::{EventError, Receipt, RowPayers, try_later, unusable};

/// Why a payment or an event has changed nothing in the ledger.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum IgnoreReason {
    NotOurs,
    Known,
    Struck,
    Live,
    Pending,
    /// The ledger cannot ask about the payment, because it lacks the invoice.
    OtherCustomer,
    /// The payment names another customer, and the invoice has got a finding instead of an entry.
    OtherDebt,
    /// The next charge asks a person whether the payment counts.
    LeftToPerson,
}

impl IgnoreReason {
    /// Returns the reason as a sentence for logs and receipts.
    pub fn why(self) -> &'static str {
        match self {
            IgnoreReason::NotOurs => "the payment does not belong to this ledger",
            IgnoreReason::Known => "the ledger has recorded this already",
            IgnoreReason::Struck => "the payment was struck",
            IgnoreReason::Live => "the invoice is charged in live mode",
            IgnoreReason::Pending => "the payment has not succeeded yet",
            IgnoreReason::OtherDebt => "the payment names another customer",
            IgnoreReason::LeftToPerson => "a person decides whether the payment counts",
            IgnoreReason::OtherCustomer => {
                "another customer has made the payment, and the ledger lacks the invoice"
            }
        }
    }

    /// Returns the answer to a webhook event that is ignored for this reason.
    pub fn receipt(self) -> Receipt {
        Receipt::Ignored(self.why())
    }
}

/// A payment with its refunds and disputes, as the provider shows it now.
#[derive(Clone)]
pub(super) struct FoundPayment {
    pub charge: ProviderCharge,
    pub paid_by: PaidBy,
    pub returns: Vec<ProviderReturn>,
    pub is_debit: bool,
}

impl FoundPayment {
    /// Whether the final refunds or disputes of these kinds have given all of the money back.
    pub fn is_returned_by(&self, kinds: &[ReturnKind]) -> bool {
        let returned = self
            .returns
            .iter()
            .filter(|back| back.state == ReturnState::Final && kinds.contains(&back.kind))
            .fold(0, |sum: u64, back| sum.saturating_add(back.amount_minor));
        returned >= self.charge.amount_minor
    }

    /// Returns the id under which the ledger counts the payment. A struck (voided) payment has such
    /// an id only if all of its money went back to the customer.
    fn accounted_for_as<'a>(&self, read: &'a v1::GetInvoiceResponse) -> Option<&'a str> {
        let returned = self.is_returned_by(&[ReturnKind::Refund, ReturnKind::Dispute]);
        let struck = id_among(&read.struck_references, &self.charge).filter(|_| returned);
        id_among(&read.charge_references, &self.charge).or(struck)
    }
}

/// A payment that an attempt of this ledger has made.
pub(super) struct OwnPayment<'a> {
    pub key: &'a IdempotencyKey,
    /// `FencingToken::NONE`: the caller holds no lease.
    pub token: FencingToken,
    pub charged: &'a Charged,
    /// None: the payment was made just now, or the provider does not show its date.
    pub found: Option<&'a FoundPayment>,
}

impl Gate {
    /// Looks one payment up at the provider, and records it as [`Gate::record_charge`] does, for
    /// the invoice that [`Gate::invoice_of`] finds. Ignores a payment that the provider does not
    /// show or that names no invoice. If another customer may have made it, the invoice needs a
    /// person.
    pub async fn record_payment(
        &self,
        ledger: &impl LedgerPort,
        payment: &str,
    ) -> Result<Receipt, EventError> {
        self.record_payment_with(ledger, payment, None).await
    }

    /// Records a payment as [`Gate::record_payment`] does. `rows` can also tell the invoice's payer
    /// from the merchant's SQL table.
    pub async fn record_payment_with(
        &self,
        ledger: &impl LedgerPort,
        payment: &str,
        rows: Option<&dyn RowPayers>,
    ) -> Result<Receipt, EventError> {
        let Some(mut charge) = self.find_named_charge(payment).await.map_err(try_later)? else {
            return Ok(Receipt::Ignored("the provider shows no such payment"));
        };
        self.note_dispute(&charge);
        charge.choose_invoice(ledger).await?;
        let Some(mut target) = target_of(ledger, &charge).await? else {
            return Ok(IgnoreReason::NotOurs.receipt());
        };
        target.provider_customer = charge.paid_by.at_provider().and_then(|id| id.parse().ok());
        target.payer = self
            .compare_with_row(&charge, &target.recorded, rows)
            .await?;
        let is_new = target.recorded.invoice.iter().all(|read| {
            id_among(&read.charge_references, &charge).is_none()
                && struck_id(&target.recorded, &charge).is_none()
        });
        let mut found = self.with_returns(charge).await.map_err(try_later)?;
        // News about a known payment without returns may be a refund that has failed already.
        if !is_new && found.returns.is_empty() {
            found.returns = self.refunds_of(&found.charge).await.map_err(try_later)?;
        }
        self.record_without_lease(ledger, &target, &found).await
    }

    /// Compares the paying customer with the invoice's payer. Reads the invoice's row if no other
    /// id fits.
    async fn compare_with_row(
        &self,
        charge: &NamedCharge,
        recorded: &v1::InvoiceBalance,
        rows: Option<&dyn RowPayers>,
    ) -> Result<PayerMatch, EventError> {
        let paid_by = &charge.paid_by;
        let needs_row = paid_by.may_be_other_than(&self.payer_ids(recorded));
        let rows = rows.filter(|rows| needs_row && rows.reads(&recorded.source));
        let in_row;
        let stated = match rows.zip(debt(recorded)) {
            Some((rows, debt)) => {
                let read = rows.provider_customer(&recorded.source, debt).await;
                in_row = read.map_err(try_later)?;
                Some(StatedPayer {
                    customer: &debt.customer_id,
                    provider_id: in_row.as_deref(),
                })
            }
            None => None,
        };
        self.compare_payer(charge, paid_by, recorded, stated)
            .await
            .map_err(try_later)
    }

    /// Records the payment with its date, its refunds and its disputes, even if they are open,
    /// won or have failed. If the ledger lacks the invoice, it records only a payment with one of
    /// this ledger's idempotency keys. That entry then waits for the invoice's amount to be
    /// submitted.
    ///
    /// Ignores a payment that is pending. A struck (voided) payment stays struck, and gets only its
    /// refunds and disputes. A gate in test mode ignores the payments of an invoice that is charged
    /// in live mode.
    ///
    /// `payer` is the result of [`Gate::compare_payer`]. The ledger asks an operator about another
    /// customer's payment.
    ///
    /// Needs no lease. After `TryLater` a part may be recorded, and a repeat completes it. After
    /// `Unusable` nothing has changed.
    pub async fn record_charge(
        &self,
        ledger: &impl LedgerPort,
        invoice: &InvoiceId,
        charge: &ProviderCharge,
        returns: &[ProviderReturn],
        paid_by: &PaidBy,
        payer: PayerMatch,
    ) -> Result<Receipt, EventError> {
        let recorded = read_or_empty(ledger, invoice).await?;
        let target = PaymentTarget {
            payer,
            ..PaymentTarget::new(invoice, recorded, charge.named())
        };
        let found = FoundPayment {
            charge: charge.clone(),
            paid_by: paid_by.clone(),
            returns: returns.to_vec(),
            is_debit: false,
        };
        self.record_without_lease(ledger, &target, &found).await
    }

    async fn record_without_lease(
        &self,
        ledger: &impl LedgerPort,
        target: &PaymentTarget,
        found: &FoundPayment,
    ) -> Result<Receipt, EventError> {
        let ignored = self.record_as(ledger, FencingToken::NONE, target, found);
        Ok(ignored
            .await?
            .map_or(Receipt::Recorded, IgnoreReason::receipt))
    }

    /// Records a payment as [`Gate::record_charge`] does, for a caller that has read the invoice
    /// and may hold its lease. Returns why nothing has changed, or None if something new is
    /// recorded.
    pub(super) async fn record_as(
        &self,
        ledger: &impl LedgerPort,
        token: FencingToken,
        target: &PaymentTarget,
        found: &FoundPayment,
    ) -> Result<Option<IgnoreReason>, EventError> {
        let FoundPayment {
            charge, returns, ..
        } = found;
        let invoice = &target.invoice;
        let recorded = &target.recorded;
        let unknown = v1::GetInvoiceResponse::default();
        let read = recorded.invoice.as_ref().unwrap_or(&unknown);
        if self.is_other_mode(read) {
            return Ok(Some(IgnoreReason::Live));
        }
        if charge.state == ChargeState::Pending {
            return Ok(Some(IgnoreReason::Pending));
        }
        let of_charge = entry_of(recorded, charge);
        if of_charge.is_some_and(is_disowned) {
            return Ok(Some(IgnoreReason::Struck));
        }
        let asked = of_charge.filter(|entry| is_payer_asked(entry));
        let known = id_among(&read.charge_references, charge)
            .or(asked.map(|entry| entry.entry_id.as_str()));
        if known.is_none()
            && let Some(struck) = struck_id(recorded, charge)
        {
            // An operator can undo a strike, and a win brings back a payment that the bank took.
            let id = Reference::new(struck).map_err(unusable)?;
            let changed = self.record_returns(ledger, invoice, recorded, &id, found);
            return Ok(changed.await?.is_none().then_some(IgnoreReason::Struck));
        }
        if known.is_none() && target.payer == PayerMatch::NamesOtherCustomer {
            self.report_other_debt(ledger, invoice, recorded, charge)
                .await?;
            return Ok(Some(IgnoreReason::OtherDebt));
        }
        // A lease holder has just judged the payment itself.
        if known.is_none()
            && token == FencingToken::NONE
            && Box::pin(self.is_left_to_person(ledger, target, found)).await?
        {
            return Ok(Some(IgnoreReason::LeftToPerson));
        }
        let has_invoice = recorded.invoice.is_some();
        if known.is_none() && !has_invoice && matches!(target.payer, PayerMatch::OtherCustomer(_)) {
            return Ok(Some(IgnoreReason::OtherCustomer));
        }
        let paid_by = target.payer.news(recorded, charge).filter(|_| has_invoice);
        let undone = id_among(&read.struck_references, charge);
        let id =
            Reference::new(known.or(undone).unwrap_or(charge.reference())).map_err(unusable)?;
        // A known payment that lists other invoices is sent again, because the ledger may have
        // learned of those since. For example, 130 for "a,b" are recorded on a, and b is submitted
        // afterwards. The repeat stops b's charge.
        let is_payment = |entry: &v1::Entry| {
            entry.entry_id == id.as_str() && entry.kind() == v1::EntryKind::Payment
        };
        let entry = entries(recorded).find(|entry| is_payment(entry));
        // The repeat of a payment that an operator has typed tells that the provider shows it.
        let is_new = known.is_none()
            || paid_by.is_some()
            || entry.is_some_and(is_unconfirmed_payment)
            || proves_transfer(recorded, id.as_str(), charge);
        if is_new || (!target.others.is_empty() && entry.is_some()) {
            let charged = Charged {
                reference: id.clone(),
                amount: Some(AmountMinor::new(charge.amount_minor).map_err(unusable)?),
                currency: Some(charge.currency),
            };
            // Leave out the key of a disputed payment. With its key, the payment could end the
            // holder's attempt and close the invoice before the dispute is recorded. Without it,
            // the attempt stays open for the next holder to complete.
            let disputed = returns
                .iter()
                .any(|back| back.is_final(ReturnKind::Dispute));
            let keeps_attempt = disputed && token != FencingToken::NONE;
            let entry = RecordEntry {
                key: key_of(charge, invoice, read).filter(|_| !keeps_attempt),
                token,
                dispute: lost_dispute(returns).filter(|_| !keeps_attempt),
                ..self.payment_entry(invoice, &charged, Some(charge))
            };
            if !record_new(ledger, entry, paid_by, target, charge).await? {
                return Ok(Some(IgnoreReason::NotOurs));
            }
        }
        let changed = self
            .record_returns(ledger, invoice, recorded, &id, found)
            .await?;
        Ok((!is_new && changed.is_none()).then_some(IgnoreReason::Known))
    }

    /// Lists the invoice for a payment that names it and another customer, unless the ledger has
    /// that payment.
    pub(super) async fn report_other_debt(
        &self,
        ledger: &impl LedgerPort,
        invoice: &InvoiceId,
        recorded: &v1::InvoiceBalance,
        charge: &ProviderCharge,
    ) -> Result<(), Failure> {
        if entry_of(recorded, charge).is_some() {
            return Ok(());
        }
        let what = "a payment names this invoice and another customer, so the ledger lacks it";
        Box::pin(self.report_finding(ledger, invoice, recorded, charge, what)).await
    }

    /// Records the payment of an attempt with its refunds and lost disputes, and returns the
    /// invoice's new status. Safe to repeat.
    ///
    /// If the ledger has the payment already under the id of its charge, reports the object as
    /// cancelled instead, so that the payment does not count twice.
    pub(super) async fn record_own(
        &self,
        ledger: &impl LedgerPort,
        own: &OwnPayment<'_>,
    ) -> Result<InvoiceStatus, Failure> {
        let OwnPayment { key, token, .. } = *own;
        let invoice = &key.invoice;
        let charge = own.found.map(|found| &found.charge);
        let entry = RecordEntry {
            key: Some(key.clone()),
            token,
            dispute: own.found.and_then(|found| lost_dispute(&found.returns)),
            ..self.payment_entry(invoice, own.charged, charge)
        };
        let recorded = match charge {
            Some(_) => read_or_empty(ledger, invoice).await?,
            None => v1::InvoiceBalance::default(),
        };
        let other_id = own
            .found
            .zip(recorded.invoice.as_ref())
            .and_then(|(found, read)| found.accounted_for_as(read))
            .filter(|id| *id != entry.id.as_str())
            .and_then(|id| Reference::new(id).ok());
        let id = other_id.clone().unwrap_or_else(|| entry.id.clone());
        let object = charge.and_then(|charge| charge.object.clone());
        let status = match other_id.and(object) {
            // An operator has recorded this payment under the id of its charge. It must not count
            // twice, so the ledger only learns that the object cannot be paid any more.
            Some(object) => {
                let ended = AttemptOutcome::Cancelled { object };
                ledger.settle(invoice, token, key, ended).await?
            }
            None => ledger.record(entry).await?,
        };
        let found = own.found.filter(|_| recorded.balance.is_some());
        let Some(found) = found else {
            return Ok(status);
        };
        let changed = self.record_returns(ledger, invoice, &recorded, &id, found);
        Ok(changed.await?.unwrap_or(status))
    }

    /// Reads the refunds and disputes of each recorded payment, and records the changes.
    pub(super) async fn update_returns(
        &self,
        ledger: &impl LedgerPort,
        invoice: &InvoiceId,
        recorded: &v1::InvoiceBalance,
    ) -> Result<(), EventError> {
        let payments = entries(recorded)
            .filter(|entry| entry.kind() == v1::EntryKind::Payment && !is_disowned(entry));
        for payment in payments {
            let found = self.look_up_payment(&payment.entry_id).await;
            if let Some(found) = found.map_err(try_later)? {
                let id = Reference::new(&payment.entry_id).map_err(unusable)?;
                self.record_returns(ledger, invoice, recorded, &id, &found)
                    .await?;
            }
        }
        Ok(())
    }

    /// Reads a payment with its refunds and disputes from the provider. None: the provider shows no
    /// such payment, or cannot look payments up.
    pub(super) async fn look_up_payment(
        &self,
        payment: &str,
    ) -> Result<Option<FoundPayment>, BooksError> {
        let Some(charge) = self.find_named_charge(payment).await? else {
            return Ok(None);
        };
        self.with_returns(charge).await.map(Some)
    }

    pub(super) async fn with_returns(
        &self,
        named: NamedCharge,
    ) -> Result<FoundPayment, BooksError> {
        Ok(FoundPayment {
            returns: self.returns_of_named(&named).await?,
            is_debit: named.is_debit,
            charge: named.charge,
            paid_by: named.paid_by,
        })
    }

    /// Whether this gate runs in test mode while the invoice's last attempt was in live mode. False
    /// for the opposite case.
    pub(super) fn is_other_mode(&self, read: &v1::GetInvoiceResponse) -> bool {
        let is_live = read.last_terms.as_ref().is_some_and(|terms| terms.live);
        ModeConflict::between(self.is_live(), is_live) == Some(ModeConflict::TestOnLive)
    }

    fn payment_entry(
        &self,
        invoice: &InvoiceId,
        charged: &Charged,
        charge: Option<&ProviderCharge>,
    ) -> RecordEntry {
        RecordEntry {
            amount: charged.amount,
            currency: charged.currency,
            at: charge.map(|charge| date(charge.created)),
            test: !self.is_live(),
            ..RecordEntry::new(invoice, &charged.reference, EntryKind::Payment)
        }
    }
}

/// Records a payment in the ledger. A payment with another ledger's key is recorded as an outside
/// payment. Returns false, and records nothing, for an outside payment of an unknown invoice.
async fn record_new(
    ledger: &impl LedgerPort,
    mut entry: RecordEntry,
    paid_by: Option<&PayingCustomer>,
    target: &PaymentTarget,
    charge: &ProviderCharge,
) -> Result<bool, EventError> {
    let awaited = debt(&target.recorded).is_none().then(|| Awaited {
        owner: None,
        customer: charge.customer.clone(),
        provider_customer: target.provider_customer.clone(),
    });
    loop {
        if entry.key.is_none() && !is_known(&target.recorded) {
            return Ok(false);
        }
        match send_entry(ledger, &entry, paid_by, awaited.as_ref(), &target.others).await {
            Ok(status) => {
                if status == InvoiceStatus::Review {
                    tracing::warn!(invoice = %entry.invoice, payment = %entry.id, "the invoice is in REVIEW");
                }
                return Ok(true);
            }
            Err(Failure::Rejected(Rejection::ForeignKey { .. })) if entry.key.is_some() => {
                entry.key = None;
            }
            Err(Failure::Rejected(
                refused @ (Rejection::InvalidArgument { .. } | Rejection::WrongTerms { .. }),
            )) => return Err(unusable(refused)),
            Err(failure) => return Err(failure.into()),
        }
    }
}

/// Sends the entry to the ledger. Uses `RecordEntry`, unless the entry needs the further fields of
/// `RecordMoney`, or has a customer to compare. A long list of other invoices takes several
/// commands.
async fn send_entry(
    ledger: &impl LedgerPort,
    entry: &RecordEntry,
    paid_by: Option<&PayingCustomer>,
    awaited: Option<&Awaited>,
    others: &[InvoiceId],
) -> Result<InvoiceStatus, Failure> {
    // A payment with a key is one of a ledger's attempts, which has chosen its payer.
    let paid_by = paid_by.filter(|_| entry.key.is_none());
    if paid_by.is_none() && awaited.is_none() && others.is_empty() {
        return ledger.record(entry.clone()).await;
    }
    let money = |others: &[InvoiceId]| RecordMoney {
        record: entry.clone(),
        awaited: awaited.cloned(),
        other_invoices: others.to_vec(),
    };
    let mut lists = others.chunks(LISTED_INVOICES_MAX);
    let first = money(lists.next().unwrap_or_default());
    let mut status = match paid_by {
        Some(paid_by) => {
            let report = RecordCustomerPayment {
                money: first,
                paid_by: paid_by.clone(),
            };
            ledger.record_customer_payment(report).await?
        }
        None => ledger.record_money(first).await?,
    };
    for list in lists {
        status = ledger.record_money(money(list)).await?;
    }
    Ok(status)
}

/// Returns the first lost dispute. A payment rarely has more, and the gate records those as entries
/// of their own.
fn lost_dispute(returns: &[ProviderReturn]) -> Option<LostDispute> {
    let lost = returns
        .iter()
        .find(|returned| returned.is_final(ReturnKind::Dispute))?;
    Some(LostDispute {
        id: reference(&lost.id).ok()?,
        amount: AmountMinor::new(lost.amount_minor).ok()?,
        at: Some(date(lost.created)),
    })
}

/// Returns the idempotency key of the attempt that made the payment. None: no ledger made it for
/// this invoice.
fn key_of(
    charge: &ProviderCharge,
    invoice: &InvoiceId,
    read: &v1::GetInvoiceResponse,
) -> Option<IdempotencyKey> {
    // An object keeps the key of the attempt that created it, and later attempts confirm it.
    let key = match &read.open_attempt {
        Some(open) if open.provider_object == charge.reference() => &open.idempotency_key,
        Some(_) | None => charge.idempotency_key.as_deref()?,
    };
    let key = IdempotencyKey::parse(key).ok();
    key.filter(|key| key.invoice == *invoice)
}

/// Returns the id under which `references` has the payment: that of its object, or that of its
/// charge. None: it has neither.
pub(super) fn id_among<'a>(references: &'a [String], charge: &ProviderCharge) -> Option<&'a str> {
    references
        .iter()
        .map(String::as_str)
        .find(|id| charge.has_reference(id))
}

pub(super) fn date(unix_s: u64) -> WallTime {
    WallTime(unix_s.saturating_mul(1_000))
}

pub(super) fn reference(id: &ObjectId) -> Result<Reference, Failure> {
    Reference::new(id.as_str()).map_err(not_applied)
}

pub(super) fn not_applied(why: impl ToString) -> Failure {
    Failure::NotApplied(tonic::Status::unavailable(why.to_string()))
}
