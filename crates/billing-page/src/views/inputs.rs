//! The fields of an action's form. Those with `data-previewed` change the result, so assets/page.js
//! asks for a new preview when one changes.

use billing_explain::advice::return_warning;
use billing_explain::balance::{debit_remark, entry_amount};
use billing_explain::facts::InvoiceFacts;
use billing_explain::text::{clean, money};
use billing_types::limits::{EVIDENCE_BYTES_MAX, TEXT_BYTES_MAX};
use maud::{Html, html};

use super::buttons::{split_url, undo_url};
use super::parts::banner;
use crate::actions::{Action, divisible, recording_of};
use crate::form::{Form, GIFT, OVERPAYMENT, entry_field, part_field};
use crate::request::Request;
use crate::split::Split;
use crate::visit::Visit;
use crate::words::entry_name;

const DECIMALS_HINT: &str = "With its decimal places.";

/// Renders the fields that the action needs, with the form's values.
pub fn inputs(visit: &Visit<'_>, request: &Request<'_>) -> Html {
    let Request {
        action,
        form,
        state,
        ..
    } = *request;
    html! {
        (entry_choice(action, state, form))
        @if action == Action::Join { (same_as_choice(state, form)) }
        @if action.picks_pending() { (pending_choice(action, state, form)) }
        @if action == Action::Strike { (void_options(state, form)) }
        @if action == Action::Refund {
            @if let Some(warning) = return_warning(state, &form.entry) {
                @let what = if state.has_own_charges() { "payment" } else { "debit" };
                div.previewed {
                    (banner("warn", &format!("A {what} can still be returned."),
                        &format!("{warning}."), html! {}))
                }
            }
        }
        @if action == Action::ExplainRefund {
            (purpose_choice(form, true))
            @if state.has_own_charges() { (amount_input(action, state, form)) }
        }
        @if action == Action::Refund && state.has_own_charges() { (purpose_choice(form, false)) }
        @if action == Action::StateDebt && !state.is_submitted() {
            label {
                "Customer" small { "The name or id, as in your other invoices and payers." }
                input name="customer" value=(form.customer) required autocomplete="off";
            }
        }
        @if let Some(split) = request.split { (part_inputs(visit, split, form)) }
        @if action.has_amount() { (amount_input(action, state, form)) }
        @if action == Action::StateTotal {
            label {
                "Other money in " (state.currency_code())
                small {
                    "What you have got and kept for it, and is none of the entries above, such as "
                    "a transfer that only your database has. Type 0 if there is none."
                }
                input name="other_money" value=(form.other_money) required inputmode="decimal"
                    autocomplete="off" data-previewed;
            }
        }
        @if action.has_reference() { (reference_input(action, form)) }
        @if action.has_date() {
            label {
                "Date" small { "As in the bank statement or your books." }
                input type="date" name="date" value=(form.date) required
                    max=(request.now.date().to_string())
                    data-today=(if action == Action::Correct { "max" } else { "default" });
            }
        }
        @if action.has_payment_date() {
            label {
                "Paid on" small { "As the provider shows it. Leave it empty if it shows no day." }
                input type="date" name="date" value=(form.date)
                    max=(request.now.date().to_string()) data-today="max";
            }
        }
        @if action == Action::Defer {
            label {
                "Do not charge before" small { "Allow for the days that a transfer takes." }
                input type="date" name="date" value=(form.date) required
                    min=[request.now.date().tomorrow().ok()];
            }
        }
        @if action.has_reason() { (reason_input(action, &form.reason)) }
    }
}

fn entry_choice(action: Action, state: &InvoiceFacts, form: &Form) -> Html {
    let choices = action.entries_to_pick(state);
    html! {
        @if !choices.is_empty() {
            fieldset {
                legend {
                    @match action {
                        Action::Refund => "Refunded payment",
                        Action::Return => "Returned payment",
                        Action::Reverse => "Reversed return or refund",
                        _ => "Entry",
                    }
                }
                @for entry in &choices {
                    label.choice {
                        input type="radio" name=(entry_field(action)) value=(entry.id.as_str())
                            required checked[entry.id.as_str() == form.entry] data-previewed;
                        span {
                            bdi { (clean(entry.id.as_str())) }
                            small {
                                (entry_name(entry.kind)) ", " (entry_amount(entry))
                                @if entry.is_debit { ", " (debit_remark(state)) }
                            }
                        }
                    }
                }
            }
        }
    }
}

fn same_as_choice(state: &InvoiceFacts, form: &Form) -> Html {
    let mut payments = Action::Join.entries_to_pick(state);
    payments.retain(|payment| !payment.is_void());
    html! {
        fieldset {
            legend { "Is the same payment as" }
            @for payment in payments {
                label.choice {
                    input type="radio" name="same_as" value=(payment.id.as_str()) required
                        checked[payment.id.as_str() == form.same_as] data-previewed;
                    span {
                        bdi { (clean(payment.id.as_str())) }
                        small { (entry_name(payment.kind)) ", " (entry_amount(payment)) }
                    }
                }
            }
        }
    }
}

fn pending_choice(action: Action, state: &InvoiceFacts, form: &Form) -> Html {
    html! {
        fieldset {
            legend { "Pending payment" }
            @for payment in state.pending_payments() {
                label.choice {
                    input type="radio" name=(entry_field(action)) value=(payment.payment_id)
                        required checked[payment.payment_id == form.entry] data-previewed;
                    span { bdi { (clean(&payment.payment_id)) } }
                }
            }
        }
    }
}

/// Says that the void of a typed entry is an undo, or offers the undo if it must be confirmed.
fn void_options(state: &InvoiceFacts, form: &Form) -> Html {
    let Some(recording) = recording_of(state, &form.entry) else {
        return html! {};
    };
    html! {
        @if recording.warning.is_some() {
            p.previewed {
                "Money has moved since this entry, so its void starts no charge. If the invoice \
                 should go on as it would have without the entry, "
                a href=(undo_url(state.invoice_id(), recording)) { "undo it instead" } "."
            }
        } @else {
            p.previewed {
                "A person has typed this entry, so billingd undoes it. The invoice goes on as it \
                 would have without the entry."
            }
            label.choice {
                input type="checkbox" name="only_void" value="1" checked[form.only_void]
                    data-previewed;
                span {
                    "Only void it"
                    small { "An invoice that it has paid then waits for your retry." }
                }
            }
        }
    }
}

fn purpose_choice(form: &Form, is_required: bool) -> Html {
    let answers = [
        (
            GIFT,
            "A gift",
            "You gave this money away. The customer never owes it.",
        ),
        (
            OVERPAYMENT,
            "It returned an overpayment",
            "If that overpayment is gone, the money is open again.",
        ),
    ];
    html! {
        fieldset {
            legend { "Why was the refund made?" @if !is_required { " (optional)" } }
            @for (value, name, effect) in answers {
                label.choice {
                    input type="radio" name="purpose" value=(value) required[is_required]
                        checked[form.purpose == value] data-previewed;
                    span { (name) small { (effect) } }
                }
            }
        }
    }
}

/// One amount for each stopped invoice, or else the other invoice and its amount.
fn part_inputs(visit: &Visit<'_>, split: &Split, form: &Form) -> Html {
    let currency = split.payment.currency_code();
    let text = |minor: i64| money(minor.unsigned_abs().into(), currency);
    let holder = &split.holder;
    let is_named_by_url = !visit.query.get("other_invoice").is_empty();
    let given = split.given_minor(&form.other_invoice);
    html! {
        @for (nth, other) in split.stopped.iter().enumerate() {
            label {
                "Amount for " (other.id) " in " (currency)
                small {
                    "That invoice lacks " (text(other.lacking)) ". Type 0 if nothing is for it."
                    @if split.stopped.len() > 1 {
                        " If you leave this empty, it goes on waiting as long as money of the "
                        "payment is spare. After that, billingd charges it."
                    }
                }
                input name=(part_field(nth, &other.id)) value=(form.part(nth, &other.id))
                    inputmode="decimal" autocomplete="off" data-previewed;
            }
        }
        @if split.stopped.is_empty() {
            @if !is_named_by_url {
                @for other in divisible(holder).filter(|other| other.id != split.payment.id) {
                    p.note {
                        a href=(split_url(holder.invoice_id(), other.id.as_str(), "")) {
                            "Split " bdi { (clean(other.id.as_str())) } " instead"
                        }
                    }
                }
            }
            label {
                "Other invoice"
                small {
                    "Its id. It may be that of another customer, or of an invoice that is still \
                     to come."
                }
                input name="other_invoice" value=(form.other_invoice) required
                    readonly[is_named_by_url] autocomplete="off" data-previewed;
            }
            label {
                "Amount for that invoice in " (currency)
                small {
                    @if given > 0 { "It replaces the " (text(given)) " that the invoice has now." }
                    @else { (DECIMALS_HINT) }
                }
                input name="amount" value=(form.amount) required inputmode="decimal"
                    autocomplete="off" data-previewed;
            }
        }
    }
}

fn amount_input(action: Action, state: &InvoiceFacts, form: &Form) -> Html {
    let (label, hint) = match action {
        Action::Charged => ("Amount", "Only if it is not that of the charge."),
        Action::ExplainRefund => ("Amount of the gift", "Only if a smaller part was a gift."),
        Action::Reopen => (
            "Amount that becomes due",
            "At most what is open or given up, with its decimal places.",
        ),
        Action::StateDebt => ("Whole invoice amount", "Including what is paid already."),
        Action::StateTotal => (
            "Total",
            "After credit notes, and including what is paid already.",
        ),
        Action::Transfer => (
            "Amount",
            "As in the bank statement, with its decimal places.",
        ),
        Action::Return => ("Amount", "Without any fee, and with its decimal places."),
        _ => ("Amount", DECIMALS_HINT),
    };
    let currency = match (action, form.picked_entry(state)) {
        (Action::Correct, Some(entry)) => entry.currency_code(),
        _ => state.currency_code(),
    };
    html! {
        label {
            // A refund or a return has the currency of its payment.
            (label)
            @if !matches!(action, Action::Refund | Action::Return) && !currency.is_empty() {
                " in " (currency)
            }
            small { (hint) }
            input name="amount" value=(form.amount)
                required[!matches!(action, Action::Charged | Action::ExplainRefund)]
                inputmode=[(!currency.is_empty()).then_some("decimal")] autocomplete="off"
                data-previewed;
        }
    }
}

fn reference_input(action: Action, form: &Form) -> Html {
    let (label, hint) = match action {
        Action::Credit => ("Number of the credit note", "As in your books."),
        Action::Refund => (
            "Refund reference",
            "The refund's own id at the bank or the provider.",
        ),
        Action::Return => (
            "Return reference",
            "The provider's id of the return or the dispute. Copy it exactly, so that a later \
             webhook or export counts as a repeat.",
        ),
        _ => (
            "Payment reference",
            "The payment's id at the provider or the bank.",
        ),
    };
    html! {
        label {
            (label) small { (hint) }
            input name="reference" value=(form.reference) required maxlength=(TEXT_BYTES_MAX)
                autocomplete="off" autocapitalize="off" spellcheck="false";
        }
    }
}

/// Renders the field for the text that the audit log keeps.
pub fn reason_input(action: Action, reason: &str) -> Html {
    use Action::{Allow, Charged, Confirm, MarkPending, NotCharged};
    let asks_evidence = action.picks_pending()
        || matches!(action, Allow | Charged | NotCharged | MarkPending | Confirm);
    html! {
        label {
            @if asks_evidence { "What did you check, and where?" } @else { "Reason" }
            small { "The audit log keeps this text." }
            input name="reason" value=(reason) required maxlength=(EVIDENCE_BYTES_MAX)
                autocomplete="off";
        }
    }
}
