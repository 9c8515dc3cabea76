//! The operator's actions: when the web UI offers each, what it checks first, and what it calls.
//! The ledger has the rules about money. The checks here catch a person's mistakes, like those of
//! `billingctl`.

use std::time::Duration;

use billing_core::{Evidence, Reference, Rejection, limits::ALL_PROVIDERS};
use billing_env::within;
use billing_explain::balance::InvoiceState;
use billing_explain::invoice::{id, newest_key, payments, same_kind};
use billing_proto::Failure;
use billing_proto::v1::resolve_charge_request::{Charged, NotCharged, Word};
use billing_proto::v1::{self, EntryKind, InvoiceStatus, NextStepKind};
use tonic::Status;

use crate::visit::{Fields, Visit, version_of};

/// After this time, the operator decides whether to record a reference that was not checked.
const SEARCH_TIME_MAX: Duration = Duration::from_secs(25);
/// After this time, the outcome of an action is unknown. The listener waits longer for a response.
const ACTION_TIME_MAX: Duration = Duration::from_secs(50);

#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Action {
    Pause,
    Resume,
    Allow,
    Retry,
    RetryWithDefault,
    Requeue,
    Charged,
    NotCharged,
    MarkPaid,
    Strike,
    ForceRelease,
    Cancel,
}

/// Why an action was not confirmed.
pub enum ActionError {
    /// The invoice is not as the form showed it. Nothing changed.
    Stale,
    /// Nothing changed.
    Invalid(String),
    /// The reference looks like a mistake, but the operator may insist. Nothing changed.
    SuspectReference(String),
    Call(Failure),
}

impl From<Status> for ActionError {
    fn from(status: Status) -> ActionError {
        ActionError::Call(status.into())
    }
}

fn read_failed(status: Status) -> ActionError {
    ActionError::Call(Failure::from(status).of_read())
}

impl Action {
    pub const ALL: [Action; 12] = [
        Action::Pause,
        Action::Resume,
        Action::Allow,
        Action::Retry,
        Action::RetryWithDefault,
        Action::Requeue,
        Action::Charged,
        Action::NotCharged,
        Action::MarkPaid,
        Action::Strike,
        Action::ForceRelease,
        Action::Cancel,
    ];

    /// The name in a URL.
    pub fn name(self) -> &'static str {
        match self {
            Action::Pause => "pause",
            Action::Resume => "resume",
            Action::Allow => "allow",
            Action::Retry => "retry",
            Action::RetryWithDefault => "retry-default",
            Action::Requeue => "requeue",
            Action::Charged => "charged",
            Action::NotCharged => "not-charged",
            Action::MarkPaid => "paid",
            Action::Strike => "strike",
            Action::ForceRelease => "force-release",
            Action::Cancel => "cancel",
        }
    }

    pub fn has_invoice(self) -> bool {
        !matches!(self, Action::Pause | Action::Resume | Action::Allow)
    }

    /// A transfer has only a reference.
    pub fn has_reason(self) -> bool {
        self != Action::MarkPaid
    }

    pub fn records_payment(self) -> bool {
        matches!(self, Action::Charged | Action::MarkPaid)
    }

    /// Whether the web UI offers this action for the invoice.
    pub fn fits(self, state: &InvoiceState) -> bool {
        use InvoiceStatus::{Cancelled, Failed, Review, Waiting};
        let (status, attempt) = (state.status(), state.open_attempt.as_ref());
        // Requeue and cancel do not decide about money in a review.
        let is_open = state.is_submitted() && state.uncancelled_minor() > 0;
        let step = state.step().unwrap_or_default();
        let asks_about_money = !payments(state).is_empty() || !step.entry_id.is_empty();
        let owed = is_open && !(status == Review && asks_about_money);
        let unanswered = attempt.is_some() && state.lease.is_none();
        match self {
            Action::Pause | Action::Resume | Action::Allow => false,
            Action::Retry => {
                owed && (matches!(status, Failed | Waiting) || state.next_attempt_in_ms > 0)
            }
            Action::RetryWithDefault => {
                Action::Retry.fits(state) && attempt.is_none() && state.named_method().is_some()
            }
            Action::Requeue if step.kind() == NextStepKind::CheckDispute => true,
            Action::Requeue => owed && attempt.is_none() && matches!(status, Cancelled | Review),
            Action::Charged => {
                unanswered
                    || match step.kind() {
                        NextStepKind::ConfirmOrStrike => true,
                        NextStepKind::ListPayment => state.open_minor() == 0,
                        NextStepKind::Refund => payments(state).len() == 1,
                        _ => false,
                    }
            }
            Action::NotCharged => unanswered,
            Action::MarkPaid => is_open,
            Action::Strike => state.entries().iter().any(|entry| !entry.struck),
            Action::ForceRelease => state.lease.is_some(),
            Action::Cancel => {
                owed && status != Cancelled
                    && attempt.is_none_or(|open| !open.withdrawn && status != Review)
            }
        }
    }
}

/// Changes with every fact on which an operator bases a decision.
pub fn invoice_version(state: &InvoiceState) -> String {
    let attempt = state.open_attempt.as_ref();
    version_of((
        (
            &state.invoice,
            state.status,
            state.attempts,
            state.named_method(),
        ),
        (&state.charge_references, &state.struck_references),
        (state.open_minor(), state.entries().len()),
        state.entries().iter().filter(|entry| entry.struck).count(),
        state.lease.as_ref().map(|lease| lease.token),
        // A search at the provider proves nothing if a request could still succeed after it.
        attempt.map(|open| (open.token, open.withdrawn, open.look_up_in_ms > 0)),
    ))
}

/// Checks the form, and makes the change.
pub async fn perform(visit: &Visit<'_>, action: Action, form: &Fields) -> Result<(), ActionError> {
    let work = async {
        let state = check(visit, action, form).await?;
        send(visit, action, form, &state).await
    };
    let result = within(&*visit.site.env.clock, ACTION_TIME_MAX, work).await;
    result.unwrap_or_else(|| Err(Status::deadline_exceeded("the cluster did not answer").into()))
}

/// Returns the invoice as it is now, or an empty one for an action on the cluster.
async fn check(
    visit: &Visit<'_>,
    action: Action,
    form: &Fields,
) -> Result<InvoiceState, ActionError> {
    let invalid = |what: &str| ActionError::Invalid(format!("{what}, on one line."));
    if action.has_reason() && Evidence::new(form.get("reason").trim()).is_err() {
        return Err(invalid("Give a reason of 1 to 1,024 bytes"));
    }
    if !action.has_invoice() {
        return Ok(InvoiceState::default());
    }
    let reference = form.get("reference").trim();
    if action.records_payment() && Reference::new(reference).is_err() {
        return Err(invalid("Give a reference of 1 to 128 bytes"));
    }
    let checks_reference = action.records_payment() && form.get("insist") != reference;
    if checks_reference {
        let search = refuse_used_reference(visit, reference);
        let too_slow = "The search for other invoices with this reference took too long.";
        let result = within(&*visit.site.env.clock, SEARCH_TIME_MAX, search).await;
        result.ok_or_else(|| ActionError::SuspectReference(too_slow.into()))??;
    }
    // This read comes last, because the search can take long.
    let state = visit
        .api
        .invoice(visit.query.get("id"), false)
        .await
        .map_err(read_failed)?;
    if form.get("version") != invoice_version(&state) || !action.fits(&state) {
        return Err(ActionError::Stale);
    }
    if checks_reference
        && let Some(object) = state
            .open_attempt
            .as_ref()
            .map(|open| &open.provider_object)
        && object != reference
        && same_kind(object, reference)
        && !payments(&state).iter().any(|known| known == reference)
    {
        let why = format!("The open attempt pays through {object}, not through {reference}.");
        return Err(ActionError::SuspectReference(why));
    }
    Ok(state)
}

async fn refuse_used_reference(visit: &Visit<'_>, reference: &str) -> Result<(), ActionError> {
    let mut request = v1::FindInvoicesRequest {
        reference: reference.to_owned(),
        ..Default::default()
    };
    // After a split, several invoices have the same payment.
    let own = visit.api.invoice(visit.query.get("id"), false).await;
    if payments(&own.map_err(read_failed)?.response).contains(&request.reference) {
        return Ok(());
    }
    loop {
        let page = visit.api.invoices().find_invoices(request.clone()).await;
        let page = page.map_err(read_failed)?.into_inner();
        if let Some(other) = page
            .invoices
            .iter()
            .map(id)
            .find(|id| id != visit.query.get("id"))
        {
            let why = format!("The reference {reference} is the payment of invoice {other}.");
            return Err(ActionError::SuspectReference(why));
        }
        if page.next_page_token.is_empty() {
            return Ok(());
        }
        request.page_token = page.next_page_token;
    }
}

async fn send(
    visit: &Visit<'_>,
    action: Action,
    form: &Fields,
    state: &InvoiceState,
) -> Result<(), ActionError> {
    let (api, invoice_id) = (&visit.api, id(state));
    let reason = form.get("reason").trim().to_owned();
    let reference = form.get("reference").trim().to_owned();
    match action {
        Action::Pause | Action::Resume => {
            let provider = visit.query.get("id").to_owned();
            let paused = action == Action::Pause;
            let all = paused || provider == ALL_PROVIDERS;
            let request = v1::PauseProviderRequest {
                provider,
                paused,
                reason,
                all,
            };
            api.cluster().pause_provider(request).await?;
        }
        Action::Allow => {
            let request = v1::AllowChargesRequest { evidence: reason };
            api.cluster().allow_charges(request).await?;
        }
        Action::Retry | Action::RetryWithDefault => {
            let only_waiting = state.status() != InvoiceStatus::Failed;
            let retry = v1::RetryInvoiceRequest {
                invoice_id,
                reason,
                only_waiting,
            };
            if action == Action::Retry {
                api.invoices().retry_invoice(retry).await?;
            } else {
                let mut request = v1::RetryWithDefaultMethodRequest::default();
                request.retry = Some(retry);
                api.debts().retry_with_default_method(request).await?;
            }
        }
        Action::Requeue => {
            let request = v1::RequeueInvoiceRequest { invoice_id, reason };
            api.invoices().requeue_invoice(request).await?;
        }
        Action::Charged | Action::NotCharged => {
            let idempotency_key = newest_key(state, &visit.node.ledger_id).unwrap_or_default();
            let word = Some(match action == Action::Charged {
                true => Word::Charged(Charged {
                    reference,
                    ..Default::default()
                }),
                false => Word::NotCharged(NotCharged {}),
            });
            let request = v1::ResolveChargeRequest {
                invoice_id,
                idempotency_key,
                word,
                evidence: reason,
            };
            api.charges().resolve_charge(request).await?;
        }
        Action::MarkPaid => {
            let request = v1::RecordEntryRequest::new(&invoice_id, &reference, EntryKind::Transfer);
            api.balances().record_entry(request).await?;
        }
        Action::Strike => {
            // Not trimmed: the operator chose it from the recorded references.
            let reference = form.get("reference").to_owned();
            let request = v1::StrikePaymentRequest {
                invoice_id,
                reference,
                evidence: reason,
            };
            api.charges().strike_payment(request).await?;
        }
        Action::ForceRelease => {
            let request = v1::ForceReleaseRequest { invoice_id, reason };
            api.cluster().force_release(request).await?;
        }
        Action::Cancel => cancel(visit, state, reason).await?,
    }
    Ok(())
}

/// Cancels the invoice, or withdraws it if the attempt that the operator saw is still open.
async fn cancel(
    visit: &Visit<'_>,
    state: &InvoiceState,
    reason: String,
) -> Result<(), ActionError> {
    let (mut invoices, invoice_id) = (visit.api.invoices(), id(state));
    let request = v1::CancelInvoiceRequest {
        invoice_id: invoice_id.clone(),
        reason: reason.clone(),
    };
    match invoices
        .cancel_invoice(request)
        .await
        .map_err(Failure::from)
    {
        Ok(_) => Ok(()),
        Err(Failure::Rejected(Rejection::AttemptOpen { number, .. })) => {
            if number.get() > state.attempts {
                return Err(ActionError::Stale);
            }
            let request = v1::WithdrawInvoiceRequest { invoice_id, reason };
            invoices.withdraw_invoice(request).await?;
            Ok(())
        }
        Err(failure) => Err(ActionError::Call(failure)),
    }
}
