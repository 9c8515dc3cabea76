//! Payments in releases 1 and 2: an invoice has no balance, and exactly one whole payment pays it.

use billing_core::*;

use super::refusals::*;
use super::{Expected, FinalStatus, LeaseEnd, LedgerResult, Model, Report};

impl Model {
    /// Records a payment, with any token and in any status.
    pub fn charged(
        &mut self,
        id: &InvoiceId,
        number: AttemptNumber,
        charged: &Charged,
        token: FencingToken,
    ) -> Expected {
        let invoice = self.invoices.entry(id.clone()).or_default();
        let known = invoice.charges.contains(&charged.reference);
        let struck = invoice.struck.contains(&charged.reference);
        if known || struck {
            let held = invoice.lease.as_ref();
            if struck && held.is_some_and(|lease| lease.token == token) {
                invoice.final_status =
                    Some(FinalStatus::Review(vec![ReviewReason::AttemptNotOpen]));
                invoice.pending_until = 0;
                self.end_lease(id, LeaseEnd::Ended);
                self.freed.insert(id.clone());
            }
            return self.status_reply(id);
        }
        if invoice.charges.len() >= limits::CHARGES_PER_INVOICE_MAX {
            return Err(vec![self.overloaded(Bound::ChargesPerInvoice)]);
        }
        let live = invoice.live().map(|attempt| attempt.number);
        // The object belongs to the invoice, so its payment settles the unresolved attempt,
        // whichever attempt has confirmed it.
        let of_object = invoice
            .standing_object()
            .is_some_and(|object| object.id.as_str() == charged.reference.as_str());
        let number = live.filter(|_| of_object).unwrap_or(number);
        let mut wrong = Vec::new();
        match &invoice.bill {
            None => wrong.push(ReviewReason::NotSubmitted),
            Some(bill) => {
                let other_amount = charged.amount.is_some_and(|amount| amount != bill.amount);
                let other_currency = charged
                    .currency
                    .is_some_and(|currency| currency != bill.currency);
                if other_amount || other_currency {
                    wrong.push(ReviewReason::OtherSum);
                }
            }
        }
        if !invoice.charges.is_empty() {
            wrong.push(ReviewReason::SecondCharge);
        }
        if invoice.was_cancelled {
            wrong.push(ReviewReason::WasCancelled);
        }
        let in_review = matches!(invoice.final_status, Some(FinalStatus::Review(_)));
        let excused = in_review && live.is_none();
        if live != Some(number) && !excused {
            wrong.push(ReviewReason::AttemptNotOpen);
        }

        invoice.charges.push(charged.reference.clone());
        let report = Report {
            number,
            amount: charged.amount,
            currency: charged.currency,
        };
        invoice.reports.insert(charged.reference.clone(), report);
        invoice.settle_attempt(number);
        if wrong.is_empty() {
            invoice.paid();
        } else {
            let mut reasons = wrong.clone();
            if let Some(FinalStatus::Review(before)) = &invoice.final_status {
                reasons.extend(before);
            }
            invoice.final_status = Some(FinalStatus::Review(reasons));
            invoice.pending_until = 0; // An operator decides now.
            self.alarms
                .push((id.clone(), charged.reference.clone(), wrong));
        }
        self.closed(id)
    }

    /// If the operator names the only recorded payment of an invoice in review, it pays the
    /// invoice. Any other payment is recorded like a report.
    pub fn confirmed(&mut self, resolve: &ResolveCharge, charged: &Charged) -> Expected {
        let id = &resolve.invoice;
        if let Some(invoice) = self.invoices.get_mut(id) {
            invoice.unstrike(&charged.reference);
        }
        if let Some(invoice) = self.invoices.get_mut(id)
            && matches!(invoice.final_status, Some(FinalStatus::Review(_)))
            && invoice.charges == [charged.reference.clone()]
            && invoice.live().is_none()
            && invoice.bill.is_some()
        {
            invoice.paid();
            return self.status_reply(id);
        }
        self.charged(id, resolve.key.number, charged, FencingToken::NONE)
    }

    /// The customer paid another way. Recorded as a settled attempt.
    pub fn mark_paid(&mut self, mark: &MarkInvoicePaid) -> Expected {
        let id = &mark.invoice;
        let invoice = self.known(id)?;
        if invoice.final_status == Some(FinalStatus::Paid)
            && invoice.charges == [mark.reference.clone()]
        {
            return self.status_reply(id);
        }
        let mut reasons = self.charge_reasons(id, invoice);
        reasons.extend(attempts_used_up(id, invoice));
        refuse_for(reasons)?;
        let invoice = self.invoices.get_mut(id).expect("looked up");
        let number = invoice.next_number();
        invoice.settle_attempt(number);
        invoice
            .reports
            .insert(mark.reference.clone(), Report::of(number));
        invoice.charges.push(mark.reference.clone());
        invoice.unstrike(&mark.reference);
        invoice.paid();
        self.closed(id)
    }

    /// The remaining payments decide the status. A later report of the struck one changes nothing.
    pub fn strike(&mut self, strike: &StrikePayment, told: &LedgerResult) -> Expected {
        let id = &strike.invoice;
        let invoice = self.known(id)?;
        if invoice.struck.contains(&strike.reference) {
            return self.status_reply(id);
        }
        if !invoice.charges.contains(&strike.reference) {
            return Err(vec![invalid_field()]);
        }
        let invoice = self.invoices.get_mut(id).expect("looked up");
        invoice.strike_payment(&strike.reference);
        let pays = |bill: &Bill, paid: &Report| {
            paid.amount.is_none_or(|amount| amount == bill.amount)
                && paid.currency.is_none_or(|other| other == bill.currency)
        };
        match (invoice.charges.as_slice(), &invoice.bill) {
            _ if invoice.live().is_some() => {} // An operator still has to decide about that attempt.
            ([], _) => {
                // The ledger remembers one reason for the review, which may not be the
                // cancellation.
                let status = InvoiceStatus::Cancelled;
                if invoice.was_cancelled && *told == Ok(Reply::Status { status }) {
                    invoice.cancelled();
                } else {
                    invoice.final_status = Some(FinalStatus::Failed);
                }
            }
            ([only], Some(bill)) if pays(bill, &invoice.reports[only]) => invoice.paid(),
            _ => {}
        }
        self.changed(id)
    }
}
