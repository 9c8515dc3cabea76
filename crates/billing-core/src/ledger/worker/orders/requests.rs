//! Stores an application's charge request, and decides when it gets an attempt.

use billing_leases::Attempt;
use billing_types::extension::InvoiceExtension;
use billing_types::limits::EARLY_ATTEMPTS_MAX;
use billing_types::order::{MethodDecline, Order, OrderStage};
use billing_types::{
    AmountMinor, AttemptNumber, AttemptOutcome, AuditEvent, FencingToken, OrderView, Owner,
    Priority, Rejection, Reply, RequestCharge, RetryInvoice, StateDebt, SubmitInvoice,
    UNKNOWN_CUSTOMER, UnpaidCause, invalid, rule,
};

use crate::ledger::attempt::{check_not_charged, check_same_bill, close_object};
use crate::ledger::collection::{Note, store_note};
use crate::ledger::lease::held_by_other;
use crate::ledger::money::{
    apply_statement, check_no_running_payment, check_owner, retry_invoice, state_debt,
};
use crate::ledger::record::{Context, Invoice, InvoiceHandle, Phase, UNCHANGED};
use crate::ledger::worker::terms::{check_may_charge, check_no_own_charges, check_order_account};

/// Stores an application's charge request, so that a worker makes one attempt. Creates the
/// invoice if it is new, and makes the application its owner. Replies "unchanged" if the
/// request gets no attempt, and refuses what `takes_request` refuses.
///
/// With `only_amount`, the request gets an attempt only while exactly that amount is due. A
/// provider object with other details than the request's is cancelled before that attempt.
pub(crate) fn request_charge(
    cx: &mut Context,
    invoice: &mut InvoiceHandle,
    request: &RequestCharge,
    only_amount: Option<AmountMinor>,
) -> Result<Reply, Rejection> {
    if invoice.submission.is_none() && !invoice.is_lease_only() {
        // Entries have waited for this debt, so it is stated first. That changes the ledger, so
        // the command cannot be refused afterwards.
        state_debt(cx, invoice, &request.statement())?;
        return request_charge(cx, invoice, request, only_amount).or(Ok(UNCHANGED));
    }
    let due = match invoice.submission {
        Some(_) => invoice.balance().due,
        None => request.submit.amount.get(),
    };
    if !takes_request(cx, invoice, request)?
        || only_amount.is_some_and(|amount| amount.get() != due)
    {
        return Ok(UNCHANGED);
    }
    if invoice.submission.is_none() {
        apply_statement(cx, invoice, &request.statement())?;
        invoice.change().extension.stated_by_request = Some(());
    }
    invoice.adopt(Owner::Api);
    invoice.change().extension.only_amount = only_amount;
    let is_early = invoice.retries > 0 && invoice.next_try > cx.scalars.now;
    let early = invoice
        .change()
        .extension
        .early_attempts
        .get_or_insert_default();
    early.is_pending = is_early && rule!(RequestsSpareSchedule);
    drop_other_details(cx, invoice, request);
    Ok(place_order(cx, invoice, request))
}

/// Forgets the details of an earlier request if this one has others, and marks their provider
/// object for cancellation. The payment then carries the details of the request that has paid.
///
/// No gate edits the object, because a late confirmation could then pay with either details.
fn drop_other_details(cx: &Context, invoice: &mut InvoiceHandle, request: &RequestCharge) {
    let order = invoice.change().extension.order.as_mut();
    if order.and_then(|order| order.details.take()) != request.details {
        close_object(cx, invoice);
    }
}

/// Lowers the debt to the request's amount if a job may, and then requests exactly that amount.
/// Otherwise the request is compared with the debt as any other.
///
/// For example, 80 are declined, the application gives a credit of 30 in its own books, and its
/// job asks for 50. A late copy of the request for 80 is then refused.
pub(crate) fn request_lower_amount(
    cx: &mut Context,
    invoice: &mut InvoiceHandle,
    request: &RequestCharge,
) -> Result<Reply, Rejection> {
    let submit = &request.submit;
    let id = &submit.invoice;
    let is_lower = job_may_lower_debt(cx, invoice)
        && invoice.submission.as_ref().is_some_and(|known| {
            known.customer == submit.customer
                && known.currency == submit.currency
                && known.amount > submit.amount
        });
    if !is_lower {
        return request_charge(cx, invoice, request, Some(submit.amount));
    }
    check_may_charge(cx, id, &request.account)?;

    check_order_account(invoice, &request.account)?;
    let lowered = StateDebt {
        replaces_revision: invoice.stated().map_or(0, |stated| stated.revision),
        ..request.statement()
    };
    apply_statement(cx, invoice, &lowered)?;
    invoice.change().extension.stated_by_request = Some(());
    // The ledger has changed, so the command cannot be refused any more.
    request_charge(cx, invoice, request, Some(submit.amount)).or(Ok(UNCHANGED))
}

/// Whether a job may lower the debt now. Only charge requests must have stated it, and the
/// newest must be a job's, which asks for an exact amount. An attempt must have been declined,
/// and none may be under way.
///
/// No entry may count either. If a deposit has paid 30 of 80, a call for 50 asks for the rest.
/// Under a debt of 50, the deposit would count twice.
fn job_may_lower_debt(cx: &Context, invoice: &Invoice) -> bool {
    let extension = &invoice.extension;
    let is_idle = invoice.is_open()
        && !invoice.is_leased()
        && invoice.unresolved_attempt().is_none()
        && !invoice.is_requested();
    let is_declined = |attempt: &Attempt| attempt.decline.is_some();
    extension.stated_by_request.is_some()
        && extension.only_amount.is_some()
        && is_idle
        && invoice.attempts().any(is_declined)
        && invoice.entry_views().iter().all(|entry| entry.struck)
        && !invoice.has_lost_money()
        && check_no_running_payment(cx, invoice).is_ok()
}

/// Whether the charge request gets a new attempt. It gets none if the invoice is PAID,
/// CANCELLED or in REVIEW, a charge is under way, or the method's last decline still applies.
/// Changes nothing.
///
/// Refuses a request that contradicts the invoice, or that needs an attempt while its account
/// may not charge. Also refuses an invoice that is not due, has used up its attempts, or needs
/// an operator because its payment has gone back.
fn takes_request(
    cx: &Context,
    invoice: &Invoice,
    request: &RequestCharge,
) -> Result<bool, Rejection> {
    if !needs_attempt(cx, invoice, request)? {
        return Ok(false);
    }
    check_may_charge(cx, &invoice.id, &request.account).map(|()| true)
}

/// Whether the invoice needs a new attempt for this request. It does not if it has the
/// answer already, or an attempt that will bring one.
pub(crate) fn needs_attempt(
    cx: &Context,
    invoice: &Invoice,
    request: &RequestCharge,
) -> Result<bool, Rejection> {
    let now = cx.scalars.now;
    let id = &invoice.id;
    if let Some(submission) = &invoice.submission
        && rule!(RequestComparedWithInvoice)
    {
        check_same_bill(submission, &request.submit, None)?;
    }
    if !matches!(invoice.phase, Phase::Ready | Phase::Failed) {
        return Ok(false);
    }
    check_owner(invoice, Owner::Api)?;
    check_no_own_charges(invoice)?;
    check_no_running_payment(cx, invoice)?;
    check_order_account(invoice, &request.account)?;
    if invoice.is_leased() || invoice.unresolved_attempt().is_some() || invoice.is_requested() {
        return Ok(false);
    }
    let order = invoice.extension.order.as_deref();
    let was_closed = match order {
        Some(order) => order.stage == OrderStage::Closed,
        None => invoice.has_lost_money(),
    };
    if invoice.phase == Phase::Failed && was_closed && rule!(RequestLeavesLossToOperator) {
        return Err(invoice.wrong_status("retried by an operator after its payment has gone back"));
    }
    let due_in_ms = invoice
        .submission
        .as_ref()
        .map(|submission| submission.due_at)
        .map_or(0, |at| cx.wall_earliest().ms_until(at));
    let grace_ms = invoice
        .extension
        .grace_until
        .map_or(0, |until| now.ms_until(until));
    let deferred_ms = cx.wall_earliest().ms_until(invoice.deferred_until());
    let due_in_ms = grace_ms
        .max(deferred_ms)
        .max(if order.is_none() { due_in_ms } else { 0 });
    if due_in_ms > 0 {
        let invoice = id.clone();
        return Err(Rejection::NotDue { invoice, due_in_ms });
    }
    let mut declines = order
        .iter()
        .flat_map(|order| &order.declines)
        .filter(|decline| decline.method == request.method && decline.counted);
    let skips_wait = request.after_attempt.map(AttemptNumber::get)
        == Some(invoice.slot.number_last())
        && invoice
            .extension
            .early_attempts
            .is_none_or(|early| early.declined < EARLY_ATTEMPTS_MAX);
    let stands =
        |decline: &MethodDecline| decline.retry_at.is_none_or(|at| at > now && !skips_wait);
    if declines.any(stands) && rule!(RequestGetsRecordedDecline) {
        return Ok(false);
    }
    let recent = invoice.extension.recent_declines.as_ref();
    if recent.is_some_and(|recent| !recent.allow(&request.method, now)) {
        let invoice = id.clone();
        return Err(Rejection::AttemptsUsedUp { invoice });
    }
    Ok(true)
}

/// Stores the charge request on the invoice, and makes the invoice due at once, ahead of
/// others. A FAILED invoice becomes PENDING. Keeps the declines of earlier requests, and their
/// details while a provider object has them. Audits the request.
pub(crate) fn place_order(
    cx: &mut Context,
    invoice: &mut InvoiceHandle,
    request: &RequestCharge,
) -> Reply {
    let changed = invoice.change();
    let earlier = changed.extension.order.take();
    let (details, declines) = earlier
        .map(|order| (order.details, order.declines))
        .unwrap_or_default();
    // Unless an object has the details, the provider may have rejected them.
    let details = details
        .filter(|_| changed.uncancelled_object().is_some())
        .or_else(|| request.details.clone());
    changed.extension.order = Some(Box::new(Order {
        account: request.account.clone(),
        method: request.method.clone(),
        is_default: request.is_default,
        caller_retries: request.caller_retries,
        details,
        stage: OrderStage::Requested,
        declines,
    }));
    // Workers of 0.3 read the order only of an invoice with this priority.
    if let Some(submission) = &mut changed.submission {
        submission.priority = Priority::MAX;
    }
    changed.phase = Phase::Ready;
    changed.next_try = cx.scalars.now;
    changed.extension.suspended = None;
    let id = Some(&invoice.id);
    cx.append_audit(AuditEvent::ChargeRequested, id, FencingToken::NONE, None);
    Reply::Submitted { unchanged: false }
}

/// Removes the debt that a charge request for an unknown customer has created, so that its id
/// can be used again. The attempts and the request go too. The record keeps only its attempt
/// number, because the provider remembers the key.
///
/// For example, a first call asks 80 of `cus_typo`. Its id is then free for 80 of `cus_ana`.
pub(crate) fn take_debt_back(cx: &mut Context, invoice: &mut InvoiceHandle) {
    let changed = invoice.change();
    changed.submission = None;
    changed.notes = None;
    changed.extension = InvoiceExtension::default();
    changed.slot.forget_ended();
    changed.phase = Phase::Ready;
    changed.restart_schedule(cx.scalars.now);
    let id = Some(&invoice.id);
    cx.append_audit(AuditEvent::DebtTakenBack, id, FencingToken::NONE, None);
}

/// Retries an invoice with the customer's default payment method, in place of the method that
/// the charge request named. For example, that card has expired, and the customer has a new
/// default.
///
/// The method changes only between attempts: while one is unresolved, 80 may still come from
/// the old card. Also refused while the invoice is leased, and unless it has a charge request
/// that was answered.
pub(crate) fn retry_with_default_method(
    cx: &mut Context,
    invoice: &mut InvoiceHandle,
    retry: &RetryInvoice,
) -> Result<Reply, Rejection> {
    check_not_charged(invoice)?;
    if invoice.is_leased() {
        return Err(held_by_other(cx, invoice));
    }
    if invoice.extension.order.is_none() || invoice.is_requested() {
        let bound = "an invoice whose charge call has been answered: for the others, the call, the payers file or the row names the method";
        return Err(invalid("invoice_id", bound));
    }
    let reply = retry_invoice(cx, invoice, retry)?;
    if let Some(order) = &mut invoice.change().extension.order
        && !order.is_default
    {
        order.is_default = true;
        let id = Some(&invoice.id);
        cx.append_audit(
            AuditEvent::DefaultMethodChosen,
            id,
            FencingToken::NONE,
            None,
        );
    }
    Ok(reply)
}

/// Returns the invoice's charge request as clients see it, or None if it has none.
pub(crate) fn order_view(cx: &Context, invoice: &Invoice) -> Option<OrderView> {
    let order = invoice.extension.order.as_deref()?;
    let now = cx.scalars.now;
    let requested = invoice.is_requested() || order.stage == OrderStage::Charging;
    let with_wait =
        |decline: &MethodDecline| (decline.clone(), decline.retry_at.map(|at| now.ms_until(at)));
    let mut view = OrderView::new(order.account.clone());
    view.method =
        (requested || !order.is_default || invoice.resumes_request()).then(|| order.method.clone());
    view.is_default = order.is_default;
    view.caller_retries = order.caller_retries;
    view.details = order.details.clone();
    view.requested = requested;
    view.declines = order.declines.iter().map(with_wait).collect();
    view.may_lower_debt = job_may_lower_debt(cx, invoice);
    view.stated_by_request = invoice.extension.stated_by_request.is_some();
    Some(view)
}

/// Whether the outcome says that the provider does not know the customer, and nothing but the
/// charge request has created or touched this debt. `take_debt_back` then removes the debt.
pub(crate) fn is_for_unknown_customer(invoice: &Invoice, outcome: &AttemptOutcome) -> bool {
    let Invoice {
        extension, object, ..
    } = invoice;
    matches!(outcome, AttemptOutcome::NotCharged(not_charged) if not_charged.code.as_str() == UNKNOWN_CUSTOMER)
        && extension.stated_by_request.is_some()
        && extension
            .order
            .iter()
            .any(|order| order.stage == OrderStage::Charging)
        && object.is_none()
        && !invoice.has_balance()
        && !invoice.has_withdrawn_attempt()
}

pub(super) fn follows_order(attempt: &Attempt) -> bool {
    attempt
        .terms
        .as_ref()
        .is_some_and(|terms| terms.follows_order())
}

/// Lets an invoice need a person, because its charge call has found no payment method. States a
/// new debt as that call's request would have, and stores no order: only the next call charges.
/// Changes nothing while the invoice is closed or being charged.
pub(crate) fn report_missing_method(
    cx: &mut Context,
    invoice: &mut InvoiceHandle,
    submit: &SubmitInvoice,
) -> Result<Reply, Rejection> {
    if invoice.is_lease_only() {
        state_debt(cx, invoice, &StateDebt::new(submit.clone(), Owner::Api))?;
        invoice.change().extension.stated_by_request = Some(());
    } else {
        let is_idle =
            invoice.is_open() && invoice.unresolved_attempt().is_none() && !invoice.is_requested();
        let Some(known) = invoice.submission.as_ref().filter(|_| is_idle) else {
            return Ok(UNCHANGED);
        };
        check_same_bill(known, submit, None)?;
        check_owner(invoice, Owner::Api)?;
        check_no_own_charges(invoice)?;
    }
    if invoice.is_open_debt() {
        store_note(cx, invoice, Note::Statement);
        store_note(cx, invoice, Note::Cause(UnpaidCause::NoMethod));
    }
    Ok(Reply::Submitted { unchanged: false })
}
