//! Keeps an instalment from being charged twice: under its own id, and under that of its whole
//! invoice. Workers use the whole invoice's id until they get several metadata keys, and for a call
//! that has only the first key. A worker with other keys gives it a third id. Changes nothing.

use billing_proto::{Failure, v1};
use billing_types::{Bill, InvoiceId, ObjectId};

use super::Gate;
use crate::id_list::{is_punctuated, listed_ids};
use crate::instalment_id::{instalment_id, key_count, whole_invoice};
use crate::port::{LedgerPort, read_or_empty};
use crate::provider::{ChargeDetails, ChargeParams, Payment, PaymentState};
use crate::recorded::{debt, entries, is_known};
use crate::transactions::BooksError;

/// Why a job's call has no invoice id. Nothing was charged.
#[derive(Debug, thiserror::Error)]
pub enum InstalmentError {
    /// The call's metadata gives no id.
    #[error("{0}")]
    Invalid(String),
    /// The ledger has something under the whole invoice's id that may concern this instalment.
    #[error("{0}")]
    Unassigned(String),
    #[error(transparent)]
    Ledger(#[from] Failure),
    #[error(transparent)]
    Provider(#[from] BooksError),
}

impl Gate {
    /// Returns the id under which a job's call for `invoice` is charged. That is the id of an
    /// instalment if `details` have all further metadata keys. The details then also get the job's
    /// own `invoice_id`, so that the payment keeps it.
    ///
    /// An instalment that was requested or paid under the id `invoice` keeps that id. Fails if the
    /// details have only some of the keys, or if the ledger has money or a debt under `invoice`
    /// that may include this instalment.
    pub async fn invoice_of_call(
        &self,
        ledger: &impl LedgerPort,
        invoice: &InvoiceId,
        details: &mut ChargeDetails,
    ) -> Result<InvoiceId, InstalmentError> {
        let Some(instalment) = self.instalment_of(invoice, details)? else {
            return Ok(invoice.clone());
        };
        if self.stays_on_whole(ledger, invoice, &instalment).await? {
            return Ok(invoice.clone());
        }
        details
            .keep_invoice_id(invoice)
            .map_err(|bad| InstalmentError::Invalid(bad.to_string()))?;
        Ok(instalment)
    }

    /// Returns the id of the instalment that the details name. None: they have no further key.
    fn instalment_of(
        &self,
        invoice: &InvoiceId,
        details: &ChargeDetails,
    ) -> Result<Option<InvoiceId>, InstalmentError> {
        let keys = &self.search_settings.instalment_keys;
        let values: Vec<&str> = keys
            .iter()
            .filter_map(|key| details.metadata(key))
            .filter(|value| !value.trim().is_empty())
            .collect();
        let invalid = |why: &str| {
            let keys = self.instalment_key_names();
            InstalmentError::Invalid(format!("the invoice's id is made with {keys}, {why}"))
        };
        if values.is_empty() && self.as_instalment(invoice).is_none() {
            Ok(None)
        } else if values.len() < keys.len() {
            Err(invalid("and the call lacks a value for that"))
        } else {
            instalment_id(invoice.as_str(), &values)
                .map(Some)
                .map_err(|out| invalid(&format!("and must be {}", out.bound)))
        }
    }

    /// Whether the ledger has this instalment under the id of its whole invoice. Fails if that is
    /// not clear, unless the instalment's own debt is stated apart from a job's call.
    async fn stays_on_whole(
        &self,
        ledger: &impl LedgerPort,
        invoice: &InvoiceId,
        instalment: &InvoiceId,
    ) -> Result<bool, InstalmentError> {
        let whole = read_or_empty(ledger, invoice).await?;
        if !is_known(&whole) {
            return Ok(false);
        }
        let own = read_or_empty(ledger, instalment).await?;
        let has_attempt = own.invoice.iter().any(|read| read.open_attempt.is_some());
        if has_attempt || entries(&own).next().is_some() {
            return Ok(false);
        }
        let mut has_payment = false;
        let mut unassigned = None;
        for entry in entries(&whole).filter(|entry| lowers_debt(entry)) {
            has_payment = true;
            let id = &entry.entry_id;
            match self
                .find_named_charge(id)
                .await?
                .map(|named| named.instalment)
            {
                Some(Some(paid)) if paid == *instalment => return Ok(true),
                Some(Some(_)) => {}
                Some(None) => {
                    return Err(InstalmentError::Unassigned(self.why_unassigned(id, None)));
                }
                None => unassigned = Some(format!("has the entry {id}")),
            }
        }
        let order = whole.order.as_ref();
        let ordered = order.and_then(|order| ChargeDetails::decode(&order.details).ok());
        let ordered = ordered.and_then(|details| self.instalment_of(invoice, &details).ok()?);
        if ordered.as_ref() == Some(instalment) && !has_payment {
            return Ok(true);
        }
        // An earlier call has stated its debt without knowing of the whole invoice.
        let is_by_call = own.order.iter().any(|order| order.stated_by_request);
        let is_stated = debt(&own).is_some() && !is_by_call;
        match unassigned.or_else(|| other_claim(&whole)) {
            Some(fact) if !is_stated => Err(InstalmentError::Unassigned(format!(
                "invoice {invoice} {fact}, which may concern this instalment. If the instalment is owed all the same, state its debt with PUT /v1/invoices/{{id}} under the id {instalment}, and repeat this call"
            ))),
            Some(_) | None => Ok(false),
        }
    }

    /// Splits the payments that may be for the bill into the ordinary ones, and the payments under
    /// another id that may pay the same money. For an instalment, those are the payments of its
    /// whole invoice that name no other instalment. For a whole invoice, they are its instalments.
    ///
    /// `ours` is the attempt's object. Its metadata says whether the bill is an instalment under
    /// the id of its whole invoice, so a gate with objects decides only once it has one.
    pub(super) fn split_off_same_money(
        &self,
        bill: &Bill,
        ours: Option<&ObjectId>,
        listed: Vec<Payment>,
    ) -> (Vec<Payment>, Vec<Payment>) {
        let id = bill.invoice.as_str();
        let is_paid = |payment: &Payment| matches!(payment.state, PaymentState::Charged(_));
        let of_object = listed.iter().filter(|payment| Some(&payment.id) == ours);
        // Only a ledger's payment has paid all that was due. Another program's instalment of 40 may
        // be a part of a bill of 120, which then includes the other instalments too.
        let of_bill = listed
            .iter()
            .filter(|payment| payment.invoice == id && payment.by_billingd && is_paid(payment));
        // A gate without the keys learns from any earlier attempt that the bill is an instalment.
        let of_instalment = listed
            .iter()
            .filter(|payment| payment.instalment.as_ref() == Some(&bill.invoice));
        let instalment = self.as_instalment(&bill.invoice).or_else(|| {
            of_object
                .chain(of_bill)
                .chain(of_instalment)
                .find_map(|payment| payment.instalment.clone())
        });
        let is_same_money = |payment: &Payment| {
            payment.invoice != id && may_pay_same(payment, id, instalment.as_ref())
        };
        let (mut same_money, mut ordinary): (Vec<_>, Vec<_>) =
            listed.into_iter().partition(is_same_money);
        if ours.is_none() && self.config.profile.single_use_object {
            same_money.clear();
        }
        // A ledger's payment of another instalment has no excess for this bill.
        ordinary.retain(|payment| {
            payment.invoice == id || !(payment.by_billingd && payment.instalment.is_some())
        });
        (ordinary, same_money)
    }

    /// Whether a payment under another id stops the bill's charge. One that has succeeded does.
    ///
    /// So does every attempt at one of the bill's instalments if the gate lacks the keys. Such a
    /// gate cannot tell which instalment a call is for, and a worker may still collect that one.
    pub(super) fn is_stopped_by(&self, bill: &Bill, payment: &Payment) -> bool {
        let is_instalment = payment.whole_invoice().as_deref() == Some(bill.invoice.as_str());
        matches!(payment.state, PaymentState::Charged(_))
            || (is_instalment && self.search_settings.instalment_keys.is_empty())
    }

    /// Adds the details of a charge request to the parameters. The payment of an instalment names
    /// its whole invoice also without a job's call, so that a worker without the keys finds it.
    pub(super) fn add_details(
        &self,
        bill: &Bill,
        details: Option<&ChargeDetails>,
        params: &mut ChargeParams,
    ) {
        let instalment = self.as_instalment(&bill.invoice);
        let whole = instalment.and_then(|id| whole_invoice(id.as_str()));
        if let Some(whole) = whole.filter(|whole| self.takes_orders() && !whole.is_empty()) {
            let with_whole = details.cloned().unwrap_or_default().with_invoice_id(whole);
            with_whole.add_to(params);
            params.by_application = details.is_some();
        } else if let Some(details) = details {
            details.add_to(params);
        }
    }

    /// Says why this listed payment under another id stops a charge, and what to do.
    pub(super) fn why_stopped_by(&self, bill: &Bill, payment: &Payment) -> String {
        let is_by_other_keys = self.as_instalment(&bill.invoice).is_some()
            && whole_invoice(&payment.invoice).is_some();
        if is_by_other_keys {
            format!(
                "{} has paid the instalment {} under other --invoice-metadata-keys: if that is this instalment, cancel this invoice. If not, add {} to that payment's metadata at the provider",
                payment.id,
                payment.invoice,
                self.instalment_key_names()
            )
        } else {
            self.why_unassigned(payment.id.as_str(), payment.instalment.as_ref())
        }
    }

    /// Says why a payment under another id stops a charge, and what to do. `instalment` is the id
    /// that its metadata gives.
    fn why_unassigned(&self, payment: &str, instalment: Option<&InvoiceId>) -> String {
        let has_keys = !self.search_settings.instalment_keys.is_empty();
        let keys = self.instalment_key_names();
        match instalment {
            Some(id) if has_keys => format!(
                "{payment} has paid the instalment {id} under another id: name the instalment with {keys}, and repeat the call"
            ),
            None if has_keys => format!(
                "{payment} has paid this invoice, and names no instalment: add {keys} to its metadata at the provider"
            ),
            Some(_) | None => format!(
                "this invoice is paid in instalments, and {payment} may be for this one: give every worker the same --invoice-metadata-keys"
            ),
        }
    }

    /// Returns the id if the gate makes ids from several keys, and it has that form.
    fn as_instalment(&self, id: &InvoiceId) -> Option<InvoiceId> {
        let has_keys = !self.search_settings.instalment_keys.is_empty();
        (has_keys && whole_invoice(id.as_str()).is_some()).then(|| id.clone())
    }

    fn instalment_key_names(&self) -> String {
        let names: Vec<_> = self
            .search_settings
            .instalment_keys
            .iter()
            .map(|key| format!("metadata[{}]", key.as_str()))
            .collect();
        names.join(" and ")
    }
}

/// Returns the whole invoice of an instalment if the ledger has recorded the payment there. `ids`
/// are the payment's.
pub(super) async fn charged_as_whole(
    ledger: &impl LedgerPort,
    instalment: &InvoiceId,
    ids: &[&str],
) -> Result<Option<InvoiceId>, Failure> {
    let Some(whole) = whole_invoice(instalment.as_str()).and_then(|id| id.parse().ok()) else {
        return Ok(None);
    };
    let recorded = read_or_empty(ledger, &whole).await?;
    let is_there = entries(&recorded)
        .any(|entry| lowers_debt(entry) && ids.contains(&entry.entry_id.as_str()));
    Ok(is_there.then_some(whole))
}

/// Whether the entry is a payment, transfer or credit note that is not void. A payment that the
/// bank has taken back is one too, because only an operator charges it again.
fn lowers_debt(entry: &v1::Entry) -> bool {
    entry.payment_id.is_empty() && entry.void_reason() == v1::VoidReason::Unspecified
}

/// Says why the debt under a whole invoice's id is not only a job's earlier instalment.
fn other_claim(whole: &v1::InvoiceBalance) -> Option<String> {
    let is_by_job = whole
        .order
        .as_ref()
        .is_some_and(|order| order.caller_retries);
    if whole.invoice.as_ref()?.status() == v1::InvoiceStatus::Cancelled {
        Some("was cancelled".to_owned())
    } else if whole.balance.as_ref()?.due_minor > 0 && !is_by_job {
        Some("has a debt of its own".to_owned())
    } else {
        None
    }
}

/// Whether a payment that names another id than `bill` may pay the same money. `instalment` is set
/// if the bill is one.
fn may_pay_same(payment: &Payment, bill: &str, instalment: Option<&InvoiceId>) -> bool {
    let whole = instalment.and_then(|id| whole_invoice(id.as_str()));
    let whole = whole.as_deref().unwrap_or(bill);
    let names_whole = |text: &str| {
        let is_listed = || listed_ids(text).iter().any(|id| id.as_str() == whole);
        text == whole || (is_punctuated(text) && is_listed())
    };
    match (instalment, payment.whole_invoice()) {
        // Ids from different numbers of keys cannot be compared: `a~1` may be `a~1~2026`.
        (Some(own), Some(paid)) if paid == whole => payment
            .instalment
            .iter()
            .any(|other| other == own || key_count(other) != key_count(own)),
        (_, Some(paid)) => names_whole(&paid),
        (Some(_), None) => payment.named_ids().any(|id| names_whole(&id)),
        (None, None) => false,
    }
}
