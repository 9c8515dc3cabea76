//! The answers about balances. `process/operator/entries.rs` tests what the real ledger does with
//! an entry.

use billing_core::ReviewReason;
use billing_proto::convert::WireEnum;
use billing_proto::v1::{EntryKind, InvoiceStatus, NextStepKind, Owner};

use super::*;

fn entry(kind: EntryKind, id: &str, amount_minor: i64) -> v1::Entry {
    let mut entry = v1::Entry::default();
    entry.set_kind(kind);
    entry.entry_id = id.into();
    entry.currency = "EUR".into();
    entry.amount_minor = amount_minor;
    entry.at = Some(DUE);
    entry.own = kind == EntryKind::Payment;
    entry
}

/// The scripted state of an invoice, with the balance that fits it.
fn balance(id: &str, mut state: v1::GetInvoiceResponse) -> v1::InvoiceBalance {
    let mut read = v1::InvoiceBalance::default();
    let mut sums = v1::Balance::default();
    let payments = state.charge_references.iter();
    sums.entries.extend(payments.map(|id| {
        if id.starts_with("pi_") {
            entry(EntryKind::Payment, id, 1_250)
        } else {
            entry(EntryKind::Transfer, id, 1_250)
        }
    }));
    let is_cancelled = state.status() == InvoiceStatus::Cancelled || id == "inv-late";
    sums.owed_minor = if is_cancelled { 0 } else { 1_250 };
    let attempt = state.open_attempt.as_ref();
    read.provider_object = attempt
        .map(|attempt| attempt.provider_object.clone())
        .unwrap_or_default();
    match id {
        "inv-part" => {
            sums.entries
                .push(entry(EntryKind::Transfer, "transfer 5", 500));
            sums.entries.push(entry(EntryKind::CreditNote, "CN-1", 150));
            sums.owed_minor = 1_100;
            sums.credited_minor = 150;
            state.charge_references = vec!["transfer 5".into()];
        }
        "inv-disputed" => {
            let mut dispute = entry(EntryKind::Dispute, "du_1", 200);
            dispute.payment_id = "pi_9".into();
            sums.entries = vec![entry(EntryKind::Payment, "pi_9", 1_250), dispute];
            sums.disputed_minor = 200;
            state.set_status(InvoiceStatus::Failed);
            state.charge_references = vec!["pi_9".into()];
        }
        "inv-table" => {
            let mut outside = entry(EntryKind::Payment, "pi_9", 500);
            outside.own = false;
            outside.doubtful = true;
            sums.entries = vec![outside];
            read.source = "shop".into();
            state.set_status(InvoiceStatus::Review);
            state.charge_references = vec!["pi_9".into()];
        }
        "inv-outdated" => {
            sums.entries.push(entry(EntryKind::CreditNote, "CN-1", 150));
            sums.owed_minor = 1_100;
            sums.credited_minor = 150;
            let mut withdrawn = super::attempt(id, v1::AttemptState::Closing);
            withdrawn.withdrawn = true;
            read.attempt_outdated = true;
            state.open_attempt = Some(withdrawn);
            read.provider_object = "pi_3MtwBw".into();
            state.set_status(InvoiceStatus::InDoubt);
        }
        "inv-challenge" => {
            state.note = "declined: awaits_customer".into();
            read.provider_object = "pi_9".into();
            state.reason = "the customer has not completed 3-D Secure for pi_9".into();
            state.next_attempt_in_ms = 1_800_000;
        }
        "inv-closing" => {
            read.closing_object = true;
            read.provider_object = "pi_9".into();
            state.set_status(InvoiceStatus::Cancelled);
            sums.owed_minor = 0;
        }
        _ => {}
    }
    let is_receipt =
        |entry: &&v1::Entry| matches!(entry.kind(), EntryKind::Payment | EntryKind::Transfer);
    let received = sums.entries.iter().filter(is_receipt);
    sums.paid_minor = received.map(|entry| entry.amount_minor).sum::<i64>() - sums.disputed_minor;
    sums.due_minor = (sums.owed_minor - sums.paid_minor).max(0);
    sums.to_refund_minor = (sums.paid_minor - sums.owed_minor).max(0);
    read.set_owner(if read.source.is_empty() {
        Owner::Operator
    } else {
        Owner::Source
    });
    read.revision = 1;
    let decline = state.note.strip_prefix("declined: ");
    read.decline_code = Some(decline.unwrap_or_default().into());
    if state.status() == InvoiceStatus::Review {
        let (reason, kind, entry, amount_minor) = match id {
            "inv-silent" => (
                ReviewReason::Unanswered,
                NextStepKind::ResolveAttempt,
                "",
                0,
            ),
            "inv-late" => (
                ReviewReason::WasCancelled,
                NextStepKind::Refund,
                "bank transfer 9",
                1_250,
            ),
            "inv-table" => (
                ReviewReason::OtherSum,
                NextStepKind::ListPayment,
                "pi_9",
                500,
            ),
            _ => (
                ReviewReason::SecondCharge,
                NextStepKind::Refund,
                "pi_2",
                sums.to_refund_minor,
            ),
        };
        read.review_reason = reason.number();
        read.next_step = Some(v1::NextStep::new(kind, entry, amount_minor));
    }
    read.invoice = Some(state);
    read.balance = Some(sums);
    read
}

impl Node {
    /// Shows the transfer that this command has recorded.
    pub(super) fn balance(&self, id: &str) -> v1::InvoiceBalance {
        let mut state = state(id);
        let transfers = self.transfers.lock().expect("no request panics");
        if let Some(reference) = transfers.get(id) {
            state.charge_references.push(reference.clone());
            match &mut state.open_attempt {
                Some(attempt) => attempt.withdrawn = true,
                None => state.set_status(InvoiceStatus::Paid),
            }
        }
        let mut read = balance(id, state);
        journal::add_journal(id, &mut read);
        if self.script.needs {
            collection::add_need(id, &mut read);
        } else {
            collection::add_case(&mut read);
        }
        read
    }

    /// Records the transfer, and returns the invoice's new status.
    pub(super) fn record(&self, entry: v1::RecordEntryRequest) -> Result<InvoiceStatus, Status> {
        let id = entry.invoice_id;
        scripted_error(&id)?;
        let transfer = (id.clone(), entry.entry_id);
        self.transfers
            .lock()
            .expect("no request panics")
            .extend([transfer]);
        Ok(self.balance(&id).invoice.unwrap_or_default().status())
    }
}

pub(super) fn answer(answers: &mut Answers<Node>) {
    answers.unary(|node, request: v1::GetBalancesRequest| {
        let mut answer = v1::GetBalancesResponse::default();
        for id in request.invoice_ids.iter().filter(|id| *id != "inv-nobody") {
            // Behind another invoice, these fail only when they are changed.
            let fails_later = matches!(id.as_str(), "inv-lost" | "inv-leaderless" | "inv-paid");
            if !fails_later || answer.invoices.is_empty() {
                scripted_error(id)?;
            }
            answer.invoices.push(node.balance(id));
        }
        Ok(answer)
    });
    answers.unary(|node, request: v1::ListBalancesRequest| {
        let page = invoices::list(&request.list.unwrap_or_default());
        let ids = page.invoices.into_iter().filter_map(|state| state.invoice);
        let answer = v1::ListBalancesResponse {
            invoices: ids.map(|bill| node.balance(&bill.invoice_id)).collect(),
            next_page_token: page.next_page_token,
            ..Default::default()
        };
        Ok(answer)
    });
    answers
        .unary(|_, _: v1::ListObjectsToCloseRequest| Ok(v1::ListObjectsToCloseResponse::default()));
}
