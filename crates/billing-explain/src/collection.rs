//! Puts into words how an invoice gets paid, or why it needs a person and what that person does.
//! The ledger decides the case and the reason: see docs/internals/collection.md.
//!
//! People follow a step to the letter. So only an invoice whose charges have ended gets the advice
//! to ask for a transfer, and no step ends a wait that protects the customer from a second charge.

use billing_proto::convert::WireEnum;
use billing_proto::v1::{self, CollectionCase, InvoiceStatus, PersonReason, UnpaidCause};
use billing_types::{PersonReason as LedgerReason, StopReason, unnamed};
use jiff::tz::TimeZone;

use crate::advice::{advice_for, commands::INQUIRY_STEP};
use crate::audience::Audience;
use crate::decline::{self, Remedy};
use crate::facts::InvoiceFacts;
use crate::own_charge;
use crate::payment_question::{doubtful_payment_step, unnamed_payment_step};
use crate::schedule::next_charge_sentence;
use crate::text::{id_argument, money, quoted};

/// Stripe updates a saved card in place when the bank reissues it, and billingd knows only its id.
const REISSUED_CARD: &str = "if the provider shows that the bank has replaced a lost or expired \
    card, a plain retry is enough";

/// What people read about one reason, whichever invoice has it.
struct Words {
    label: &'static str,
    sentence: &'static str,
    for_clerk: &'static str,
    /// Begins in lower case and has no full stop, because it may end with a command.
    for_operator: &'static str,
}

fn words(reason: PersonReason) -> Words {
    match reason {
        PersonReason::Question => Words {
            label: "Open question",
            sentence: "billingd lacks a fact about the money, and does not guess.",
            for_clerk: "Open each invoice, and answer its question.",
            for_operator: "answer the question that billingctl invoice get shows",
        },
        PersonReason::OpenDispute => Words {
            label: "Open dispute",
            sentence: "The customer disputes a payment, and the bank has not decided yet.",
            for_clerk: "Answer the dispute at the provider before its deadline. Refund nothing \
                        until the bank has decided, unless the invoice shows only an inquiry.",
            for_operator: "answer the dispute at the provider before its deadline, and refund \
                           nothing until the bank has decided; a webhook or billing-worker \
                           reconcile --fix --since 30d records the decision",
        },
        PersonReason::RepeatDiffers => Words {
            label: "Repeated call differs",
            sentence: "A call differs from an earlier payment in its amount, metadata or \
                       description, so money may be unpaid.",
            for_clerk: "Find out whether both calls were for the same debt. A second debt, or a \
                        rest that is unpaid, needs an invoice id of its own.",
            for_operator: "find out whether both calls were for the same debt, and charge a \
                           second debt or an unpaid rest under an invoice id of its own",
        },
        PersonReason::MoneyReturned => Words {
            label: "Money returned",
            sentence: "A payment has gone back or was voided, or the debt has risen since. No \
                       charge follows by itself.",
            for_clerk: "Ask the customer why the money went back. Retry only if it is still owed, \
                        the customer agrees, and your provider is not collecting it again.",
            for_operator: "find out why the money went back; retry the invoice only if it is \
                           still owed and the customer agrees, and cancel it if nothing is owed",
        },
        PersonReason::Failed => Words {
            label: "Charge failed",
            sentence: "The charge has failed, and no further one is scheduled.",
            for_clerk: "Ask the customer for another payment method and retry, or for a transfer.",
            for_operator: "ask the customer for another payment method and retry the invoice, or \
                           ask for a transfer and record it, for a table's invoice only in your \
                           application",
        },
        PersonReason::NoMethod => Words {
            label: "No payment method",
            sentence: "The customer has no payment method that billingd can charge.",
            for_clerk: "Get a payment method from the customer and have it saved. Then retry.",
            for_operator: "name a payment method in the payers file or the row, or set the \
                           customer's default at the provider; then retry the invoice",
        },
        PersonReason::UnknownCustomer => Words {
            label: "Unknown customer",
            sentence: "The provider does not know the customer, or has deleted it.",
            for_clerk: "Have the customer's id at the provider corrected. Then retry.",
            for_operator: "correct the provider's id of the customer in the payers file, the row \
                           or the application; then retry the invoice",
        },
        PersonReason::MethodBlocked => Words {
            label: "Payment method blocked",
            sentence: "billingd no longer charges this payment method, after a lost dispute or a \
                       final decline.",
            for_clerk: "Get another payment method from the customer and have it saved. Only then \
                        retry, because a retry also frees the blocked one. If the provider shows \
                        that the bank has replaced a lost or expired card, just retry.",
            for_operator: "name another payment method; only then retry the invoice, because a \
                           retry also frees the blocked one",
        },
        PersonReason::AccountRefused => Words {
            label: "Account refused",
            sentence: "The provider refuses your key or your account.",
            for_clerk: "Ask your operator to check the key and the account at the provider.",
            for_operator: "give the workers a valid key of the same account, or lift the \
                           account's restriction at the provider; then retry the invoice",
        },
        PersonReason::OtherAccount => Words {
            label: "Other account",
            sentence: "The charge needs a provider account or mode that billingd is not using now.",
            for_clerk: "Ask your operator to start charging with that account.",
            for_operator: "start a worker with the --account that the invoice needs, and that \
                           account's key in the invoice's mode",
        },
        PersonReason::Held => Words {
            label: "Held back",
            sentence: "billingd holds the charge back until a problem is solved.",
            for_clerk: "Have the problem solved that the invoice names. billingd then continues, \
                        but a failed invoice needs a retry.",
            for_operator: "solve the problem that the invoice's reason names; workers then \
                           continue by themselves",
        },
        PersonReason::Stalled => Words {
            label: "Stalled",
            sentence: "A problem or an unfinished payment has held the invoice up for too long.",
            for_clerk: "Open each invoice, and follow its advice before you turn to the customer.",
            for_operator: "find the cause in the invoice's reason and the log of the program that \
                           charges it, and remove it; do not charge the customer by hand",
        },
        PersonReason::NoWorker => Words {
            label: "Charging is not running",
            sentence: "The payment is due, but the program that charges it is stopped or stuck.",
            for_clerk: "Ask your operator to start or restart charging.",
            for_operator: "start billing-worker, with --source for the invoices of a table; if a \
                           worker logs --calls-only, finish going live first; if one runs already, \
                           read its log and restart it",
        },
        PersonReason::ChargesPaused => Words {
            label: "Charges paused",
            sentence: "The payment is due, but charges are paused or not allowed yet.",
            for_clerk: "Find out why charges were stopped, and resume them once that is solved.",
            for_operator: "find out why charges were stopped; once that is solved, follow the \
                           check `charges` of billingctl doctor",
        },
        PersonReason::ApplicationSilent => Words {
            label: "Application is silent",
            sentence: "The payment is due, but your application has not asked for it in a week.",
            for_clerk: "Have the application ask for the charge. If the invoice is paid or void, \
                        record that here.",
            for_operator: "let the application make its charge call; if the customer has paid \
                           another way, record that; if nothing is owed, cancel the invoice",
        },
        PersonReason::ReconcileFinding => Words {
            label: "Records differ",
            sentence: "A comparison has found that the provider or your database differs from \
                       billingd's records.",
            for_clerk: "Ask your operator to clear up the difference. Until then, refund nothing \
                        and do not ask the customer to pay.",
            for_operator: "a row that no worker charges is named with its cause, so remove that; \
                           for any other difference, run billing-worker reconcile --since 7d with \
                           the workers' settings, take the steps that it prints, and run it again",
        },
        PersonReason::RefundFailed => Words {
            label: "Refund failed",
            sentence: "A refund has failed or was cancelled, so it has not reached the customer.",
            for_clerk: "Check that no other refund and no chargeback has returned that money. If \
                        the customer is still to get it, pay another way and record that refund. \
                        Then mark the failure as checked.",
            for_operator: "check that no other refund and no chargeback has returned that money; \
                           if the customer is still to get it, pay another way and record that \
                           refund; then: billingctl invoice answer ID --refund-checked",
        },
        PersonReason::PendingPayment => Words {
            label: "Pending payment",
            sentence: "A running payment is overdue or one too many, or it is not clear whether it \
                       still runs.",
            for_clerk: "Look the payment up at your provider, and mark it as succeeded or failed \
                        once it has ended. Do not ask the customer to pay again.",
            for_operator: "look the payment up at your provider, and follow billingctl invoice \
                           explain; do not charge the customer by hand",
        },
        PersonReason::InvoiceChanged => Words {
            label: "Invoice changed",
            sentence: "The invoice's money does not fit its total, customer or currency any more, \
                       and billingd charges no difference by itself.",
            for_clerk: "Find out what the customer owes. Then open each invoice, and follow its \
                        advice.",
            for_operator: "find out what the customer owes, and follow billingctl invoice explain",
        },
        PersonReason::NoPaymentFound => Words {
            label: "No payment found",
            sentence: "Several charges had no answer, and your application has found no payment \
                       for them. If it searches in the wrong place, the customer may have paid \
                       each of them.",
            for_clerk: "Have your operator search the provider's records, and record each payment. \
                        Only then mark the search as done, or ask the customer to pay.",
            for_operator: "search your provider for the invoice yourself, and follow billingctl \
                           invoice explain",
        },
        PersonReason::LateReturn => Words {
            label: "Returned after cancellation",
            sentence: "A payment of the cancelled invoice has gone back. \
                       billingd does not collect that money by itself.",
            for_clerk: "Find out whether the customer still owes that money. Then open each \
                        invoice, and follow its advice.",
            for_operator: "find out whether the customer still owes that money, and follow \
                           billingctl invoice explain",
        },
        PersonReason::UnrecordedNews => Words {
            label: "News not recorded",
            sentence: "billingd could not record money that your provider reports, so its sums may \
                       be wrong.",
            for_clerk: "Compare the invoice with your provider, record what is missing, and mark \
                        the news as checked. Until then, refund nothing.",
            for_operator: "compare the invoice with your provider, and follow billingctl invoice \
                           explain; until then, refund nothing",
        },
        PersonReason::BeginRefused => Words {
            label: "Calls are refused",
            sentence: "Your application asks for the charge, but billingd keeps refusing it.",
            for_clerk: "Open each invoice, which shows why, and what the application has stated.",
            for_operator: "see why, and what the application has stated: billingctl invoice explain",
        },
        _ => Words {
            label: "Other reason",
            sentence: "This version of billingd does not know the reason.",
            for_clerk: "Open the page of an upgraded node.",
            for_operator: "use the billingctl of the cluster's version",
        },
    }
}

/// Returns the reason's name in flags, URLs and metrics, such as `no_method`. The reason of a newer
/// release is `unknown`.
pub fn reason_key(reason: PersonReason) -> &'static str {
    LedgerReason::from_number(reason.into()).map_or("unknown", LedgerReason::as_str)
}

/// Returns the reason with this [`reason_key`].
pub fn reason_of_key(key: &str) -> Option<PersonReason> {
    let mut reasons = LedgerReason::ALL.into_iter();
    reasons.find(|known| known.as_str() == key).map(Into::into)
}

/// Returns a heading for the reason, such as `No payment method`.
pub fn reason_label(reason: PersonReason) -> &'static str {
    words(reason).label
}

/// Says in one sentence what the reason means.
pub fn reason_sentence(audience: Audience, reason: PersonReason) -> &'static str {
    match (audience, reason) {
        (Audience::Operator, PersonReason::NoWorker) => {
            "The payment is due, but no running worker claims it."
        }
        (Audience::Operator, PersonReason::OtherAccount) => {
            "No running worker has the provider account or the mode that the charge needs."
        }
        _ => words(reason).sentence,
    }
}

/// Says what a person does about any invoice with this reason. A clerk gets sentences. An operator
/// gets a text that begins in lower case and has no full stop, like [`advice_for`].
pub fn reason_step(audience: Audience, reason: PersonReason) -> &'static str {
    match audience {
        Audience::Clerk => words(reason).for_clerk,
        Audience::Operator => words(reason).for_operator,
    }
}

/// Formats the amounts due of a group, without those in question: `80.00 EUR + 500 JPY`. Empty:
/// there is nothing to collect.
pub fn due_text(group: &v1::CollectionGroup) -> String {
    let text = |due: &v1::AmountDue| {
        let in_question = group
            .due_in_question
            .iter()
            .find(|part| part.currency == due.currency)
            .map_or(0, |part| part.amount_minor);
        let minor = due.amount_minor.saturating_sub(in_question);
        (minor > 0).then(|| money(minor.unsigned_abs().into(), &due.currency))
    };
    let sums: Vec<_> = group.due.iter().filter_map(text).collect();
    sums.join(" + ")
}

/// Returns the report's groups that need a person, one for each reason.
pub fn needs(
    report: &v1::GetCollectionReportResponse,
) -> impl Iterator<Item = &v1::CollectionGroup> {
    let groups = report.groups.iter();
    groups.filter(|group| group.case() == CollectionCase::NeedsPerson)
}

/// Returns a line for each open finding that no invoice of the ledger shows.
pub fn findings_without_invoice(report: &v1::GetCollectionReportResponse) -> Vec<String> {
    let apart = report.findings.iter().filter(|open| !open.on_invoice);
    let line = |finding: &v1::Finding| match &finding.key {
        Some(key) if !key.invoice_id.is_empty() => {
            format!("{}: {}", key.invoice_id, finding.detail)
        }
        _ => finding.detail.clone(),
    };
    apart.flat_map(|open| &open.finding).map(line).collect()
}

/// Whether the reason is about money that has moved. Charges of the rest may then go on. Every
/// other reason keeps the invoice from being charged.
fn concerns_payment(reason: PersonReason) -> bool {
    matches!(
        reason,
        PersonReason::Question
            | PersonReason::OpenDispute
            | PersonReason::RepeatDiffers
            | PersonReason::ReconcileFinding
            | PersonReason::RefundFailed
    )
}

impl InvoiceFacts {
    /// Returns the invoice's case. `Unspecified`: the invoice is finished, or the case is not known.
    pub fn case(&self) -> CollectionCase {
        let collection = self.message().collection.as_ref();
        collection.map_or(CollectionCase::Unspecified, v1::Collection::case)
    }

    /// Returns why the invoice needs a person, or None in the other cases. `Unspecified` is the
    /// reason of a newer release.
    pub fn person_reason(&self) -> Option<PersonReason> {
        self.message().person_reason()
    }

    /// Returns the ids of the refunds that have failed, until a person has checked them.
    pub fn failed_refunds(&self) -> &[String] {
        let collection = self.message().collection.as_ref();
        collection.map_or(&[], |collection| &collection.failed_refund_ids)
    }

    /// Whether there are open disputes, and each is only an inquiry.
    pub fn has_only_inquiries(&self) -> bool {
        let open = self.open_disputes();
        !open.is_empty() && open.iter().all(|dispute| dispute.is_inquiry)
    }

    /// Returns the reason if it keeps the invoice from being charged.
    pub fn obstacle(&self) -> Option<PersonReason> {
        let reason = self.person_reason();
        reason.filter(|reason| !concerns_payment(*reason))
    }

    /// Whether people may be told a time for the next attempt. They may not if a person or an
    /// application must act first.
    pub fn is_on_schedule(&self) -> bool {
        let awaits_application = self.case() == CollectionCase::AwaitsApplication
            || (self.awaits_call() && self.open_attempt.is_none());
        self.obstacle().is_none() && !awaits_application && !self.awaits_total()
    }

    /// Whether workers try the invoice by themselves once its customer has another payment method.
    pub fn awaits_new_method(&self) -> bool {
        let collection = self.message().collection.as_ref();
        collection.is_some_and(|collection| !collection.tried_methods.is_empty())
    }

    /// Returns the payments without an invoice id about which a worker asks. A retry says that they
    /// do not pay this invoice.
    pub fn unnamed_payments(&self) -> Vec<&str> {
        if self.unpaid_cause() == UnpaidCause::Held {
            unnamed::payments_in(&self.reason)
        } else {
            Vec::new()
        }
    }

    /// Returns all payments about which a worker asks: those of [`InvoiceFacts::unnamed_payments`],
    /// or one that names the invoice and may not count. A retry says that they do not pay it.
    pub fn payments_in_question(&self) -> Vec<&str> {
        if self.unpaid_cause() == UnpaidCause::Held {
            unnamed::payments_in_question(&self.reason)
        } else {
            Vec::new()
        }
    }

    /// Returns why the last lease holder has left the invoice unpaid. `Unspecified`: not known.
    pub fn unpaid_cause(&self) -> UnpaidCause {
        let collection = self.message().collection.as_ref();
        collection.map_or(UnpaidCause::Unspecified, v1::Collection::cause)
    }
}

/// Returns the case in a word or two, or the [`reason_key`] if the invoice needs a person. Empty:
/// the invoice is finished.
pub fn case_name(state: &InvoiceFacts) -> String {
    let Some(collection) = &state.message().collection else {
        return String::new();
    };
    match collection.case() {
        CollectionCase::NotDue => "not due".to_owned(),
        CollectionCase::Running => "running".to_owned(),
        CollectionCase::Scheduled => "scheduled".to_owned(),
        CollectionCase::AwaitsApplication => "awaits application".to_owned(),
        CollectionCase::NeedsPerson => format!("needs person: {}", reason_key(collection.reason())),
        _ => String::new(),
    }
}

/// Says how the invoice gets paid from here on and when, or why it needs a person. None: its case
/// is `Unspecified`.
pub fn case_sentence(
    audience: Audience,
    state: &InvoiceFacts,
    now_ms: u64,
    zone: &TimeZone,
) -> Option<String> {
    let next_charge = || next_charge_sentence(state, now_ms, zone);
    Some(match state.case() {
        CollectionCase::NotDue if state.api_status() == InvoiceStatus::Failed => {
            "No charge follows by itself, so it is listed again if it stays unpaid.".to_owned()
        }
        CollectionCase::NotDue if state.deferral().is_some() => next_charge(),
        CollectionCase::NotDue => format!("It is not due yet. {}", next_charge()),
        CollectionCase::Running => {
            "A payment is running. Do not ask the customer to pay again.".to_owned()
        }
        CollectionCase::Scheduled | CollectionCase::AwaitsApplication => next_charge(),
        CollectionCase::NeedsPerson => {
            let sentence = if state.is_stalled_without_charge() {
                "Its application has got no charge through for a day or more, and none is open."
            } else {
                reason_sentence(audience, state.person_reason()?)
            };
            let restart = if state.awaits_new_method() {
                " billingd tries again by itself once the customer has another payment method."
            } else {
                ""
            };
            let collection = state.message().collection.iter();
            let findings = collection.flat_map(|collection| &collection.findings);
            let found: Vec<_> = findings
                .map(|detail| format!(" Found: {detail}."))
                .chain(
                    state
                        .failed_refunds()
                        .iter()
                        .map(|id| format!(" Failed: {id}.")),
                )
                .collect();
            format!("It needs a person. {sentence}{}{restart}", found.concat())
        }
        _ => return None,
    })
}

/// Like [`reason_step`], for one invoice: with its id, its owner and its last decline. None: the
/// invoice needs no person. For an invoice with a next step, a clerk gets the web UI's own words.
pub fn invoice_step(audience: Audience, state: &InvoiceFacts) -> Option<String> {
    let reason = state.person_reason()?;
    let own = own_charge::need(audience, state, reason).or_else(|| match audience {
        Audience::Clerk => clerk_step(state, reason).map(str::to_owned),
        Audience::Operator => operator_step(state, reason),
    });
    let mut step = own.unwrap_or_else(|| reason_step(audience, reason).to_owned());
    // A retry would only wait for the total.
    if state.awaits_total() && !concerns_payment(reason) {
        step = match audience {
            Audience::Clerk => format!("First answer the question about its total. {step}"),
            Audience::Operator => format!("{}; after that, {step}", advice_for(state)),
        };
    }
    let is_in_doubt = state.open_attempt.is_some()
        && !concerns_payment(reason)
        && reason != PersonReason::Stalled;
    Some(match audience {
        Audience::Clerk if is_in_doubt => {
            format!("{step} A charge is open, so do not ask the customer to pay again.")
        }
        Audience::Operator if is_in_doubt => {
            format!("{step}; a charge is open, so do not charge the customer by hand")
        }
        Audience::Clerk | Audience::Operator => step,
    })
}

/// None: the reason's general step says it all.
fn clerk_step(state: &InvoiceFacts, reason: PersonReason) -> Option<&'static str> {
    Some(match reason {
        PersonReason::ReconcileFinding => return None,
        _ if !state.is_submitted() => {
            "No invoice was submitted under this id. Ask your operator which program uses it."
        }
        PersonReason::Stalled => {
            "Ask your operator to find the cause. Do not ask the customer to pay again."
        }
        PersonReason::OpenDispute if state.has_only_inquiries() => {
            "Answer the inquiry at the provider before its deadline. If all of that payment should \
             go back, refund it there instead, which ends the inquiry."
        }
        PersonReason::LateReturn if state.own_sum().is_none() => {
            "Find out whether the customer still owes that money. If so, tell your operator. \
             Otherwise give up the returned money."
        }
        PersonReason::RefundFailed if state.sums().disputed > 0 => {
            "A chargeback has returned money to the customer, so do not pay that a second time. \
             Mark the failure as checked."
        }
        PersonReason::MoneyReturned if state.sums().disputed == 0 => {
            "The customer may have been refunded. Retry only if the amount is still owed."
        }
        PersonReason::Failed => match (state.unpaid_cause(), decline::remedy(state)) {
            (UnpaidCause::AmountRefused, _) => {
                "The provider refuses this amount or currency, so a retry fails again. Ask the \
                 customer for a transfer, or give the amount up."
            }
            (_, Some(Remedy::PayNow)) => {
                "Ask the customer to pay on your site or by transfer. A retry of this card fails \
                 again."
            }
            (_, Some(Remedy::OtherMethod)) => {
                "Ask the customer for another payment method, or for a transfer."
            }
            (_, Some(Remedy::Retry)) => "Retry when the customer can pay, or ask for a transfer.",
            (_, None) => "Retry when the cause is corrected.",
        },
        PersonReason::NoMethod if state.awaits_call() => {
            "Get a payment method from the customer, and have the application ask for the charge \
             again."
        }
        PersonReason::UnknownCustomer if state.order.is_some() => {
            "Have the application correct the invoice's customer, and ask for the charge again. \
             Or ask the customer for a transfer."
        }
        PersonReason::ApplicationSilent => match decline::remedy(state)? {
            Remedy::OtherMethod => {
                "Get another payment method from the customer, and have the application charge it."
            }
            Remedy::PayNow => "Ask the customer to pay on your site. This card fails again.",
            Remedy::Retry => return None,
        },
        PersonReason::Held if !state.unnamed_payments().is_empty() && state.source.is_some() => {
            "Look the named payment up at your provider. If it pays what is still open here, book \
             it in your application under its id. Only if it is for something else, or is booked \
             already, retry."
        }
        PersonReason::Held if !state.unnamed_payments().is_empty() => {
            "Look the named payment up at your provider. If it pays what is still open here, \
             record it as a transfer with its id as the reference. Only if it is for something \
             else, or is deducted already, retry."
        }
        PersonReason::Held
            if !state.payments_in_question().is_empty() && state.source.is_some() =>
        {
            "Look the named payment up at your provider. If it counts for this invoice, see that \
             your application has it under its id. Then retry."
        }
        PersonReason::Held if !state.payments_in_question().is_empty() => {
            "Look the named payment up at your provider. If it counts for this invoice, record it \
             as a transfer with its amount, and with its id as the reference. Then retry if money \
             is still owed."
        }
        PersonReason::Held if state.api_status() == InvoiceStatus::Failed => {
            "Have the problem solved that the invoice names. Then retry."
        }
        _ => return None,
    })
}

/// Says how to collect or give up the money that has gone back after a cancellation, on an invoice
/// without one sum. A requeue alone would also charge what the cancellation was meant to give up.
fn late_return_step(state: &InvoiceFacts) -> String {
    let id = id_argument(state.invoice_id());
    let lower = if state.source.is_some() {
        "see that its row is open, and asks only for what is still owed".to_owned()
    } else {
        format!(
            "record the cancelled part, and any earlier return that was given up, as a credit note: \
             billingctl invoice credit {id} --even-if-paid --reference TEXT --amount AMOUNT"
        )
    };
    let won: String = own_charge::won_disputes(state)
        .filter(|_| state.has_own_charges())
        .map(|step| step + "; ")
        .collect();
    format!(
        "first look at your provider, and if it presents the debit again by itself, wait for that \
         outcome; {won}otherwise, only if the money is still owed and the customer agrees to a new \
         charge, {lower}; then reopen all that is unpaid: billingctl invoice requeue {id} --reason \
         TEXT; to give the returned money up too: billingctl invoice answer {id} --return-checked"
    )
}

/// None: the reason's general step says it all.
fn operator_step(state: &InvoiceFacts, reason: PersonReason) -> Option<String> {
    let id = id_argument(state.invoice_id());
    let retry = format!("billingctl invoice retry {id}");
    // A transfer that stands in both books can count twice.
    let record = if state.source.is_some() {
        "book that only in your application, where a worker reads it".to_owned()
    } else {
        format!("billingctl invoice paid {id} --reference TEXT --amount AMOUNT")
    };
    // A row that stays open would contradict a cancellation.
    let give_up = if state.source.is_some() && !state.row_closed {
        "close its row".to_owned()
    } else {
        format!("billingctl invoice cancel {id} --reason TEXT")
    };
    let new_method = new_method_step(state, &retry);
    let open = state.to_collect().map_or_else(
        || "what is then open".to_owned(),
        |minor| state.amount_text(minor),
    );
    let still_owed = state.still_owed();
    // Workers charge a table's invoice only while its row is open, and an application's only after
    // a call.
    let charge_again = if state.source.is_some() {
        format!("see that its row is open, then: {retry}")
    } else if state.awaits_call() {
        format!("{retry}; then let the application make its charge call")
    } else {
        retry.clone()
    };
    Some(match reason {
        // The ledger's own advice may lack the very payment that was found.
        PersonReason::ReconcileFinding => return None,
        PersonReason::OpenDispute if state.has_only_inquiries() && state.step().is_none() => {
            INQUIRY_STEP.to_owned()
        }
        PersonReason::OpenDispute if state.step().is_some() => format!(
            "answer the dispute at the provider before its deadline; {}",
            advice_for(state)
        ),
        _ if concerns_payment(reason) && state.step().is_some() => advice_for(state),
        PersonReason::OpenDispute | PersonReason::RepeatDiffers => return None,
        PersonReason::RefundFailed => words(reason)
            .for_operator
            .replace(" ID ", &format!(" {id} ")),
        _ if !state.is_submitted() => format!(
            "no debt was stated under this id, so let the program that uses it finish its charge; \
             it is named in: billingctl invoice history {id}"
        ),
        PersonReason::LateReturn => late_return_step(state),
        PersonReason::MoneyReturned if state.sums().disputed > 0 => format!(
            "ask the customer why the money went back; only if they agree to a new charge of \
             {open}: {charge_again}; if they pay another way: {record}; to give it up: {give_up}"
        ),
        PersonReason::MoneyReturned => format!(
            "the customer may have been refunded; only if {still_owed}: {charge_again}; \
             if not: {give_up}"
        ),
        PersonReason::Failed => match (state.unpaid_cause(), decline::remedy(state)) {
            (UnpaidCause::AmountRefused, _) => format!(
                "the provider refuses this amount or currency, so a retry fails again; once the \
                 customer has paid another way: {record}; to give it up: {give_up}"
            ),
            (_, Some(Remedy::PayNow)) => format!(
                "a retry of this card fails again, so ask the customer to pay on your site or by \
                 transfer; once a transfer has arrived: {record}"
            ),
            (_, Some(Remedy::OtherMethod)) if state.source.is_some() => format!(
                "ask the customer for another payment method; {new_method}; if they pay another \
                 way: {record}"
            ),
            (_, Some(Remedy::OtherMethod)) => {
                format!("ask the customer for another payment method; {new_method}")
            }
            (_, Some(Remedy::Retry)) => {
                format!("when the customer can pay: {retry}; if they pay another way: {record}")
            }
            (_, None) => format!("when the cause is corrected: {retry}"),
        },
        PersonReason::NoMethod => new_method,
        // A worker ignores a payers file with an error, and would then send the freed method.
        PersonReason::MethodBlocked if state.order.is_none() => format!(
            "{REISSUED_CARD}; otherwise \
             a retry also frees the blocked method, so first replace it with another one in {}, \
             or as the default at the provider if workers charge that; after a change of the \
             payers file, wait until each worker logs `payers read again`; only then: {retry}",
            payer_place(state)
        ),
        PersonReason::MethodBlocked => format!(
            "{REISSUED_CARD}; otherwise \
             a retry also frees the blocked method, so first ask the customer for another one; \
             {new_method}"
        ),
        PersonReason::UnknownCustomer if state.order.is_some() => format!(
            "let the application PUT the invoice with the customer's present id, and repeat its \
             charge call; if the customer pays another way: {record}"
        ),
        PersonReason::UnknownCustomer => format!(
            "give the customer's present id at the provider and a payment method in {}, then: \
             {retry}",
            payer_place(state)
        ),
        PersonReason::AccountRefused => format!(
            "give the workers a valid key of the same account, or lift the account's \
             restriction at the provider, then: {retry}"
        ),
        PersonReason::OtherAccount => {
            let ordered = state
                .order
                .as_ref()
                .and_then(|order| order.account.as_ref());
            let needed = ordered.or(state.newest_account().filter(|_| state.object.is_some()))?;
            let mode = if needed.live { "live" } else { "test" };
            format!(
                "start a worker with --account {}, and the {mode} key that this account has at {}",
                quoted(needed.account.as_str()),
                needed.provider
            )
        }
        PersonReason::Held if !state.unnamed_payments().is_empty() => {
            unnamed_payment_step(state, &charge_again)
        }
        PersonReason::Held if !state.payments_in_question().is_empty() => {
            doubtful_payment_step(state, &charge_again)
        }
        PersonReason::Held if state.api_status() == InvoiceStatus::Failed => {
            format!("solve the problem that the invoice's reason names, then: {retry}")
        }
        // A worker also holds the lease for each short look, so the lease may not be the cause.
        PersonReason::Stalled if state.is_leased => format!(
            "a client holds its lease, so look again in a minute; only if the same client still \
             holds it and hangs: billingctl lease force-release {id} --reason TEXT; do not charge \
             the customer by hand"
        ),
        PersonReason::Stalled if state.open_attempt.is_some() => {
            "its own payment has no outcome yet: see that a worker of its account runs, read that \
             worker's log, and look at the provider why the payment has not ended; do not charge \
             the customer by hand"
                .to_owned()
        }
        PersonReason::Stalled if awaits_other_payment(state) => {
            "look at the provider why the customer's other payment has not ended, and cancel it \
             there if it never will; do not charge the customer by hand"
                .to_owned()
        }
        PersonReason::NoWorker if state.source.is_some() => format!(
            "start billing-worker with the --source file of {}; if a worker logs --calls-only, \
             finish going live first; if one runs already, read its log and restart it",
            state.source_id()
        ),
        PersonReason::NoWorker => {
            "start billing-worker; if a worker logs --calls-only, finish going live first; if one \
             runs already, read its log and restart it"
                .to_owned()
        }
        PersonReason::ApplicationSilent => {
            let collect = match decline::remedy(state) {
                Some(Remedy::OtherMethod) => {
                    "ask the customer for another payment method, and let the application make \
                     its charge call with that"
                }
                Some(Remedy::PayNow) => {
                    "a call with this card fails again, so ask the customer to pay on your site"
                }
                Some(Remedy::Retry) | None => "let the application make its charge call",
            };
            format!(
                "{collect}; if the customer has paid another way: {record}; if nothing is owed: \
                 {give_up}"
            )
        }
        _ => return None,
    })
}

/// Says how the invoice gets another payment method, which depends on who names the method.
fn new_method_step(state: &InvoiceFacts, retry: &str) -> String {
    if state.awaits_call() {
        return "get a payment method from the customer, and let the application repeat its charge \
                call"
            .to_owned();
    }
    if state.order.is_none() {
        return format!(
            "name the customer's payment method in {}, or set the default at the provider if \
             workers charge that, then: {retry}",
            payer_place(state)
        );
    }
    let default_method = state.named_method().map_or("", |_| " --default-method");
    let by_default = format!(
        "make another method the customer's default at the provider, then: {retry}{default_method}"
    );
    // If the caller does the retries, this reason means that the ledger takes no further call.
    let order = state.message().order.as_ref();
    let caller_retries = order.is_some_and(|order| order.caller_retries);
    if caller_retries && state.person_reason() == Some(PersonReason::Failed) {
        return by_default;
    }
    format!(
        "either let the application repeat its charge call with another payment method, which \
         needs no retry; or {by_default}"
    )
}

/// Where workers read how the customer of a file's or a table's invoice pays.
fn payer_place(state: &InvoiceFacts) -> &'static str {
    if state.source.is_some() {
        "its row or the payers file"
    } else {
        "the payers file"
    }
}

pub(crate) fn awaits_other_payment(state: &InvoiceFacts) -> bool {
    state.unpaid_cause() == UnpaidCause::OtherPaymentRunning
        || state.stop_reason == Some(StopReason::PaymentRunning)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::prose::is_technical;

    /// An application's invoice that needs a person for this reason.
    fn needing(reason: PersonReason, status: InvoiceStatus) -> v1::InvoiceBalance {
        let mut read = v1::InvoiceBalance::default();
        read.set_owner(v1::Owner::Api);
        let invoice = read.invoice.get_or_insert_default();
        invoice.set_status(status);
        invoice.invoice = Some(v1::Invoice {
            invoice_id: "inv-1".to_owned(),
            customer_id: "cus-1".to_owned(),
            amount_minor: 8_000,
            currency: "EUR".to_owned(),
            due_at: Some(prost_types::Timestamp::default()),
            ..Default::default()
        });
        let collection = read.collection.get_or_insert_default();
        collection.set_case(CollectionCase::NeedsPerson);
        collection.set_reason(reason);
        read
    }

    fn step_of(read: v1::InvoiceBalance) -> String {
        invoice_step(Audience::Operator, &read.into()).expect("a step")
    }

    #[test]
    fn each_reason_has_words_of_its_own_that_a_clerk_understands() {
        for reason in LedgerReason::ALL.map(PersonReason::from) {
            let label = reason_label(reason);
            assert_ne!(label, reason_label(PersonReason::Unspecified));
            assert_eq!(reason_of_key(reason_key(reason)), Some(reason));
            let sentence = reason_sentence(Audience::Clerk, reason);
            for text in [label, sentence, reason_step(Audience::Clerk, reason)] {
                assert!(!is_technical(text), "{text}");
            }
        }
    }

    #[test]
    fn a_job_is_advised_no_call_that_cannot_pay() {
        let expired = |reason| {
            let mut read = needing(reason, InvoiceStatus::Failed);
            read.decline_code = Some("expired_card".to_owned());
            read.order.get_or_insert_default().caller_retries = true;
            step_of(read)
        };
        let step = expired(PersonReason::Failed);
        assert!(step.contains("invoice retry inv-1"), "{step}");
        assert!(!step.contains("charge call"), "{step}");
        let step = expired(PersonReason::ApplicationSilent);
        assert!(step.contains("another payment method"), "{step}");
    }

    #[test]
    fn returned_money_needs_a_call_if_the_application_has_made_none() {
        let step = step_of(needing(PersonReason::MoneyReturned, InvoiceStatus::Failed));
        assert!(step.contains("make its charge call"), "{step}");
    }

    #[test]
    fn a_stalled_payment_of_the_invoice_is_not_taken_for_another() {
        let mut read = needing(PersonReason::Stalled, InvoiceStatus::InDoubt);
        let invoice = read.invoice.get_or_insert_default();
        invoice.open_attempt.get_or_insert_default().number = 1;
        let collection = read.collection.get_or_insert_default();
        collection.set_cause(UnpaidCause::OtherPaymentRunning);
        let step = step_of(read);
        assert!(step.starts_with("its own payment"), "{step}");
    }
}
