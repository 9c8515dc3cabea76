//! What each action is called, and the button that opens its form.

use billing_explain::facts::{ActionFacts, InvoiceFacts};
use billing_proto::v1::InvoiceStatus;
use maud::{Html, html};

use crate::actions::Action;
use crate::visit::{Visit, url};

/// The title of an action, and its effect.
pub fn wording(action: Action) -> (&'static str, &'static str) {
    match action {
        Action::Pause => (
            "Pause charges",
            "No charge begins at any provider until an operator resumes them. Requests that were \
             already sent can still succeed.",
        ),
        Action::Resume => ("Resume charges", "billingd charges due invoices again."),
        Action::Allow => (
            "Allow charges",
            "A customer can be charged twice if the ledger lacks a payment. If workers charge, \
             run billing-worker recover first. If applications charge by themselves, stop them, \
             let them state their invoices since the backup, and load their provider's export. Also \
             record again what was recorded by hand since then.",
        ),
        Action::Retry => (
            "Retry now",
            "billingd continues an open charge, or else charges the customer, without waiting.",
        ),
        Action::RetryWithNewMethod => (
            "Retry with the new method",
            "You confirm that the customer's payment method was replaced. billingd cannot check \
             that, and the old one fails again.",
        ),
        Action::RetryWithDefault => (
            "Retry with the default method",
            "billingd charges the customer's default payment method without waiting, and no longer \
             the one that the application named.",
        ),
        Action::Requeue => (
            "Reopen",
            "billingd charges what the customer still owes, when the invoice is due.",
        ),
        Action::Reopen => (
            "Reopen",
            "Your application may charge this amount when it next asks, and whatever else is \
             unpaid is given up. First see that it is not billed under another id, and that your \
             provider is not collecting it already.",
        ),
        Action::GiveUp => (
            "Give up",
            "The customer no longer owes the open sum under this id, and the invoice stays paid or \
             cancelled. This moves no money, and you can undo it.",
        ),
        Action::Charged => (
            "Resolve as charged",
            "You confirm that the provider has this payment under the idempotency key. It is \
             recorded as new money.",
        ),
        Action::NotCharged => (
            "Resolve as not charged",
            "You confirm that the provider has no payment under this idempotency key. If it has \
             one, a retry charges the customer twice.",
        ),
        Action::MarkPending => (
            "Mark as still running",
            "You confirm that the provider shows this payment for the invoice. It is no money yet, \
             and no further charge begins until its outcome is recorded.",
        ),
        Action::MarkSucceeded => (
            "Mark as succeeded",
            "You confirm that the provider has collected this payment. It is recorded as new \
             money. A running debit can still fail. If the bank has returned it since, record that \
             next.",
        ),
        Action::MarkFailed => (
            "Mark as failed",
            "You confirm that this try of the payment has brought no money, and can no longer \
             pay the invoice. Your application may then charge what is open. If the payment \
             succeeds after all, the customer pays twice.",
        ),
        Action::Keep => (
            "Keep the overpayment",
            "You accept all that was paid as the amount of this invoice. Nothing is refunded, and \
             the overpayment pays no other invoice.",
        ),
        Action::KeepPayment => (
            "It was owed",
            "You keep this money, and nothing of it is refunded. Any unpaid rest stays given up.",
        ),
        Action::KeepPayer => (
            "Leave the money where it is",
            "The invoice keeps its customer, its currency and its total, and the application's \
             new version does not count. This moves no money.",
        ),
        Action::Confirm => (
            "Confirm the entry",
            "You confirm that this entry belongs to the invoice. A charge of another sum is then \
             accepted as the whole debt. No new money is recorded.",
        ),
        Action::Join => (
            "It is the same payment",
            "You confirm that the provider has one payment under these two ids. It counts once, \
             with the returns and refunds of both. If they are two payments, the customer gets \
             nothing back. You can undo this.",
        ),
        Action::FurtherPayment => (
            "It is a further payment",
            "You confirm that the provider has collected this payment besides the other one. It \
             then counts, and billingd says what to refund.",
        ),
        Action::Stands => (
            "It stands",
            "You confirm that this return or refund repeats no other entry, and that the provider \
             has not reversed it. This moves no money.",
        ),
        Action::Reverse => (
            "It is reversed",
            "You confirm that you have this money again, because the dispute is won or the refund \
             has failed. The entry no longer counts. This moves no money.",
        ),
        Action::CheckNews => (
            "Mark the news as checked",
            "You confirm that the invoice's returns and refunds agree with your provider's, or that \
             your own books have the difference. This moves no money.",
        ),
        Action::Return => (
            "Record a return",
            "You confirm that a bank has taken this money back, as with a chargeback or a returned \
             debit. It is owed again, and an invoice that it has paid waits for your retry.",
        ),
        Action::Counted => (
            "The payment is already deducted",
            "You confirm that the customer still owes the whole open amount in your database, and \
             billingd charges it. If the database asks for 50.00 EUR after a payment of 30.00 EUR, \
             then 50.00 EUR is due, not 20.00 EUR.",
        ),
        Action::Split => (
            "Split the payment",
            "You move parts of this payment to the other invoices that it was meant for. billingd \
             charges the amount that stays open on each invoice.",
        ),
        Action::StateDebt => (
            "Enter the invoice amount",
            "You say how much the customer owes under this id. billingd charges what stays open.",
        ),
        Action::Defer => (
            "Defer the charge",
            "No new charge begins before this day, even after a retry or with a new card. The debt \
             stays open. A payment that is open already goes on, and the customer can still pay on \
             your site.",
        ),
        Action::LiftDeferral => (
            "Lift the deferral",
            "The invoice goes on as it would have without the deferral, so it may be charged at \
             once. Check first that no transfer is on its way.",
        ),
        Action::CheckFailedRefunds => (
            "Mark the failure as checked",
            "You confirm that the customer has got the money of the failed refund, or is not to \
             get it. This moves no money.",
        ),
        Action::CheckLookUp => (
            "Mark the search as done",
            "You confirm that the provider's records were searched, and that each payment for \
             this invoice is recorded here. Charges may then go on, so if one is missing, the \
             customer may pay twice.",
        ),
        Action::CheckLateReturn => (
            "Give up the returned money",
            "The invoice stays cancelled, and billingd collects none of the money that has gone \
             back.",
        ),
        Action::Transfer => (
            "Record a transfer",
            "Money came another way than by a charge, in full or as a part payment. billingd \
             charges only what stays open. It cancels an open payment at the provider, whose money \
             may move before that.",
        ),
        Action::Credit => (
            "Record a credit note",
            "The customer owes less. billingd charges only what stays open. It cancels an open \
             payment at the provider, whose money may move before that.",
        ),
        Action::Refund => (
            "Record a refund",
            "You confirm that the customer has got this money back. billingd sends no money, and \
             does not charge a refunded amount again.",
        ),
        Action::ExplainRefund => (
            "Explain the refund",
            "The entries allow two readings of this refund, and each gives another balance. Your \
             answer moves no money.",
        ),
        Action::AcceptNewRules => (
            "Accept the new sums",
            "An upgrade counts this invoice's entries in another way. You confirm that the new \
             sums agree with your books. If they do not, first record or undo an entry.",
        ),
        Action::AcceptRepeats => (
            "Mark the calls as checked",
            "You confirm that each call with other metadata, a higher amount or another customer was \
             for this same debt, or that what is unpaid is collected under another invoice id. This moves no money.",
        ),
        Action::AcceptRise => (
            "Accept the higher amount",
            "You confirm that the customer owes this amount, as after a late fee. The invoice goes \
             on as before, and billingd charges the open amount. A failed one is not retried.",
        ),
        Action::StateTotal => (
            "Enter the total",
            "You say how much the customer must pay for this invoice in all, and how much has come \
             without an entry here. That stands until your database gives other sums. This moves \
             no money, and you can undo it.",
        ),
        Action::ConfirmDue => (
            "Confirm that it is still owed",
            "You confirm that your books show this amount as unpaid, and that no transfer, credit \
             note or cancellation is missing here. billingd then collects it as before.",
        ),
        Action::MoveToCopy => (
            "Move the money",
            "The new invoice replaces the void one, and gets its money. billingd charges only what \
             stays open. Any rest is to be refunded.",
        ),
        Action::RefundVoidRow => (
            "The money goes back",
            "Nothing is owed for the void invoice, so its page then says what to refund. billingd \
             sends no money, and charges the new invoice in full.",
        ),
        Action::KeepVoidRow => (
            "It is only archived",
            "The old invoice was owed, and you keep its money. billingd charges the new invoice in \
             full.",
        ),
        Action::Strike => (
            "Void an entry",
            "The entry no longer counts for this invoice. This moves no money. The amount of a \
             voided payment is open again.",
        ),
        Action::Correct => (
            "Correct the entry",
            "The entry keeps its reference, and gets this amount and date. This moves no money.",
        ),
        Action::Undo => (
            "Undo",
            "The invoice gets the balance, the status and the schedule that it would have had \
             without this action. This moves no money.",
        ),
        Action::ForceRelease => (
            "Force release",
            "The holder loses its lease. An open attempt then has an unknown outcome, and no new \
             attempt begins until that is known.",
        ),
        Action::Cancel => (
            "Cancel invoice",
            "The invoice is not charged. If a payment is open, billingd cancels it at the provider \
             first, and the money may move before that. A part payment is not refunded. If the \
             customer will pay another way, defer the charge instead.",
        ),
    }
}

/// The effect of an action on this invoice. billingd neither sends nor stops the requests of an
/// application that charges by itself.
pub fn effect_on(action: Action, state: &InvoiceFacts) -> &'static str {
    match action {
        Action::Transfer if state.source.is_some() => {
            "This invoice comes from your database, so book a transfer in your application, where \
             billingd reads it. Record it here only if your application cannot book it. billingd \
             then charges only what stays open. It cancels an open payment at the provider, whose \
             money may move before that."
        }
        Action::Requeue
            if state.api_status() == InvoiceStatus::Cancelled && state.sums().disputed > 0 =>
        {
            "All that is unpaid is charged: all returned money, and the part that was cancelled. If \
             some of it stays given up, go back and have the invoice lowered first. See that your \
             provider is not collecting the returned money again."
        }
        Action::ForceRelease if state.is_only_leased() => {
            "The holder loses its lease, and the next program that asks gets it. billingd cannot \
             stop the holder, so first make sure that it no longer works."
        }
        _ if !state.has_own_charges() => wording(action).1,
        Action::Retry | Action::Requeue => {
            "Your application may charge what is open when it next asks. First see that your \
             provider is not collecting that amount already, as with a debit that it presents \
             again. After a final decline, the customer needs another payment method."
        }
        Action::Charged => {
            "You confirm that this payment for the invoice has succeeded at the provider. It is \
             recorded as new money. If it is still running, go back and mark it so."
        }
        Action::NotCharged => {
            "You confirm that the provider has no successful or running payment for this invoice \
             that is missing here, under any key. Your application may then charge what is open, \
             without a retry."
        }
        Action::Confirm if state.own_sum().is_some() => {
            "You confirm that this money has arrived for the invoice, and has not failed or gone \
             back. That does not change what is owed."
        }
        Action::Confirm => {
            "You confirm that this money has arrived for the invoice, and has not failed or gone \
             back. A charge of another sum is then accepted as the whole debt."
        }
        Action::Transfer | Action::Credit => {
            "This lowers the open amount, and your application may then charge only the rest. A \
             charge that it has begun may still succeed."
        }
        Action::StateDebt | Action::ConfirmDue => {
            "You say how much the customer owes under this id. Your application may charge what \
             stays open."
        }
        Action::ForceRelease => {
            "The holder loses its lease, and may still send its request. The outcome of its charge \
             is then unknown."
        }
        Action::Cancel => {
            "Your application gets no further permission to charge it. A charge that it has begun \
             may still succeed. A part payment is not refunded."
        }
        _ => wording(action).1,
    }
}

/// A link to the form, if the viewer may use it. `id` names an invoice or a provider, or is empty.
pub fn button(visit: &Visit<'_>, action: Action, id: &str) -> Html {
    html! {
        @if action.is_allowed(visit) {
            a.button href=(form_url(action, id)) { (wording(action).0) }
        }
    }
}

/// A link to the form of an action that is offered for this invoice. An answer about an open sum
/// names that sum.
pub fn invoice_button(action: Action, state: &InvoiceFacts) -> Html {
    let title = wording(action).0;
    let open = state.amount_text(state.uncollected_minor().cast_signed());
    let label = match action {
        Action::Reopen if !open.is_empty() => format!("{title} for {open}"),
        Action::GiveUp => format!("{title} {open}"),
        _ => title.to_owned(),
    };
    html! { a.button href=(form_url(action, state.invoice_id())) { (label) } }
}

/// As [`button`], for the one action that a page recommends.
pub fn primary_button(action: Action, id: &str) -> Html {
    html! { a.button.primary href=(form_url(action, id)) { (wording(action).0) } }
}

/// The address of the form that undoes this action.
pub fn undo_url(id: &str, undone: &ActionFacts) -> String {
    let action = undone.id.to_string();
    url(
        "/action",
        &[("do", Action::Undo.name()), ("id", id), ("action", &action)],
    )
}

/// The address of the form that corrects this entry.
pub fn correct_url(id: &str, entry_id: &str) -> String {
    url(
        "/action",
        &[
            ("do", Action::Correct.name()),
            ("id", id),
            ("entry", entry_id),
        ],
    )
}

/// The address of the form that splits this payment of the invoice `id`. `other_invoice` gets the
/// part. Empty: the operator names it.
pub fn split_url(id: &str, payment_id: &str, other_invoice: &str) -> String {
    let fields = [
        ("do", Action::Split.name()),
        ("id", id),
        ("entry", payment_id),
        ("other_invoice", other_invoice),
    ];
    url("/action", &fields)
}

pub fn form_url(action: Action, id: &str) -> String {
    url("/action", &[("do", action.name()), ("id", id)])
}
