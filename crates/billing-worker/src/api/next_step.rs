//! Decides from an invoice's state what a charge call answers, or does next. Pure.

use billing_client::v1::{self, InvoiceStatus, Owner};
use billing_core::{
    AmountMinor, AttemptNumber, Currency, CustomerId, InvoiceId, MethodId, OutOfBounds, rule,
};
use billing_gate::{BadDetail, ChargeDetails, RefusalKind, UNKNOWN_CUSTOMER, refusal_kind};

use super::error::{ApiError, NextStep, Reason, from_table, processing};

/// A call waits for an attempt that begins within this time. Otherwise it answers at once.
const WAIT_FOR_ATTEMPT_MS_MAX: u64 = 15_000;

/// Declines for a missing or withdrawn consent of the customer, which a new mandate can give. See
/// the failure codes in docs.stripe.com/payments/sepa-debit and /india-recurring-payments.
const LIFTED_BY_MANDATE: [&str; 9] = [
    "authentication_required",
    "authorization_revoked",
    "debit_authorization_not_match",
    "debit_not_authorized",
    "incorrect_account_holder_name",
    "india_recurring_payment_mandate_canceled",
    "recurring_authorization_revoked",
    "revocation_of_authorization",
    "transaction_not_approved",
];

/// What a customer owes under one invoice id, before payments, transfers and credit notes.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct Debt {
    pub invoice: InvoiceId,
    /// The provider's id of the customer.
    pub customer: CustomerId,
    pub amount: AmountMinor,
    pub currency: Currency,
}

impl Debt {
    pub fn new(
        invoice: InvoiceId,
        customer: CustomerId,
        amount: AmountMinor,
        currency: Currency,
    ) -> Debt {
        Debt {
            invoice,
            customer,
            amount,
            currency,
        }
    }

    pub(super) fn to_invoice(&self) -> v1::Invoice {
        v1::Invoice {
            invoice_id: self.invoice.to_string(),
            customer_id: self.customer.to_string(),
            amount_minor: self.amount.get().cast_signed(),
            currency: self.currency.to_string(),
            ..v1::Invoice::default()
        }
    }
}

/// Stripe's id of a mandate. Cards from India and Canadian bank debits need one.
#[derive(Clone, Debug)]
pub struct Mandate(String);

impl Mandate {
    pub fn new(id: &str) -> Result<Mandate, OutOfBounds> {
        match id.starts_with("mandate_") && MethodId::new(id).is_ok() {
            true => Ok(Mandate(id.to_owned())),
            false => Err(OutOfBounds::new("mandate", "an id such as mandate_1")),
        }
    }
}

/// A request to charge an invoice once.
#[derive(Clone)]
#[non_exhaustive]
pub struct ChargeCall {
    pub debt: Debt,
    /// `None`: the customer's default.
    pub method: Option<MethodId>,
    pub details: ChargeDetails,
    pub mandate: Option<Mandate>,
    /// The debt's amount is not the whole invoice, but the only amount that may be charged. Needs
    /// `caller_retries`.
    pub exact_amount: bool,
    /// No worker retries by itself.
    pub caller_retries: bool,
    /// Skips the wait after a decline, if this is the newest attempt.
    pub after_attempt: Option<AttemptNumber>,
}

impl ChargeCall {
    /// With the default payment method, no details, and retries by the schedule.
    pub fn new(
        invoice: InvoiceId,
        customer: CustomerId,
        amount: AmountMinor,
        currency: Currency,
    ) -> ChargeCall {
        ChargeCall {
            debt: Debt::new(invoice, customer, amount, currency),
            method: None,
            details: ChargeDetails::default(),
            mandate: None,
            exact_amount: false,
            caller_retries: false,
            after_attempt: None,
        }
    }

    /// An order stores the mandate within its method, so that no other method is charged under it.
    pub(super) fn with_mandate(&self, method: MethodId) -> Result<MethodId, OutOfBounds> {
        match &self.mandate {
            Some(Mandate(mandate)) => MethodId::new(&format!("{method}+{mandate}")),
            None => Ok(method),
        }
    }

    /// Whether scheduled retries take the default payment method of their day.
    pub(super) fn follows_default(&self) -> bool {
        self.method.is_none() && self.mandate.is_none()
    }

    /// Adds metadata for the provider. The ids that the gate adds itself may be repeated.
    pub fn set_metadata(&mut self, key: &str, value: &str) -> Result<(), BadDetail> {
        let own = [
            ("invoice_id", self.debt.invoice.as_str()),
            ("customer_id", self.debt.customer.as_str()),
        ];
        match own.contains(&(key, value)) {
            true => Ok(()),
            false => self.details.set(&format!("metadata[{key}]"), value),
        }
    }
}

/// The answer to a charge call that has succeeded.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct Charged {
    /// PAID, or WAITING for a bank debit.
    pub invoice: v1::InvoiceBalance,
    /// The result is that of an earlier or concurrent call. False in at most one answer.
    pub replayed: bool,
    /// The newest PaymentIntent that has paid the call's amount.
    pub payment: Option<String>,
}

/// What a call has learned so far.
#[derive(Default)]
pub struct Progress {
    /// The call's payment method, once it is known.
    pub method: Option<MethodId>,
    /// The newest attempt that had ended when the call came. Later results are its own.
    pub ended_before: u32,
    /// The ledger has just answered that the request needs no attempt.
    pub got_no_attempt: bool,
    /// The attempt before the last request of this call that the ledger has granted.
    pub granted_after: Option<u32>,
}

impl Progress {
    /// Why the last attempt with the call's payment method did not charge.
    pub fn decline<'a>(&self, order: Option<&'a v1::Order>) -> Option<&'a v1::MethodDecline> {
        let method = self.method.as_ref()?.as_str();
        order?
            .declines
            .iter()
            .find(|it| it.payment_method == method)
    }

    /// The ledger takes each mandate for a method of its own. But a card that was declined for 80
    /// as stolen is stolen under every mandate.
    fn decline_under_other_mandate<'a>(
        &self,
        order: Option<&'a v1::Order>,
    ) -> Option<&'a v1::MethodDecline> {
        let (method, mandate) = split_mandate(self.method.as_ref()?.as_str());
        order?.declines.iter().rfind(|it| {
            let (declined, declined_mandate) = split_mandate(&it.payment_method);
            let is_lifted = !mandate.is_empty() && LIFTED_BY_MANDATE.contains(&it.code.as_str());
            declined == method
                && declined_mandate != mandate
                && refusal_kind(&it.code, it.counted) == RefusalKind::Bank
                && stands(it)
                && !is_lifted
        })
    }
}

/// Undoes [`ChargeCall::with_mandate`]. The mandate is empty if there is none.
fn split_mandate(method: &str) -> (&str, &str) {
    method.split_once('+').unwrap_or((method, ""))
}

fn stands(decline: &v1::MethodDecline) -> bool {
    decline.counted && (decline.is_final || decline.retry_in_ms > 0)
}

#[derive(Debug)]
pub enum Step {
    /// The invoice is paid, or its debit is running.
    Answer,
    /// Money has come before the debt, and may have paid it.
    StateDebt,
    Request,
    /// The invoice has an order of this account, and needs a worker.
    Charge,
    Wait,
}

pub fn status(state: &v1::InvoiceBalance) -> InvoiceStatus {
    let read = state.invoice.as_ref();
    read.map_or(InvoiceStatus::Unspecified, |read| read.status())
}

pub fn due_minor(state: &v1::InvoiceBalance) -> i64 {
    state.balance.as_ref().map_or(0, |it| it.due_minor)
}

/// The invoice as it was submitted. `None`: it never was.
pub fn submitted(state: &v1::InvoiceBalance) -> Option<&v1::Invoice> {
    let invoice = state.invoice.as_ref()?.invoice.as_ref();
    invoice.filter(|invoice| !invoice.customer_id.is_empty())
}

/// The number of the newest attempt that has ended.
pub fn ended_attempts(state: &v1::InvoiceBalance) -> u32 {
    let read = state.invoice.as_ref();
    read.map_or(0, |read| match &read.open_attempt {
        Some(open) => open.number.saturating_sub(1),
        None => read.attempts,
    })
}

/// Whether the invoice waits for a running payment whose attempt a restore has lost.
pub fn is_held(state: &v1::InvoiceBalance) -> bool {
    let waits = state
        .invoice
        .as_ref()
        .is_some_and(|it| it.next_attempt_in_ms > 0);
    waits && state.stop_reason() == v1::StopReason::PaymentRunning
}

/// Fails for an invoice that is cancelled or in review.
pub fn check_open(state: &v1::InvoiceBalance) -> Result<(), ApiError> {
    match status(state) {
        InvoiceStatus::Cancelled => {
            Err(ApiError::new(Reason::Cancelled, "the invoice is cancelled"))
        }
        InvoiceStatus::Review => {
            let note = state.invoice.as_ref().map_or("", |read| &read.note);
            let why = format!("the invoice is in review: {note}");
            Err(ApiError::new(Reason::InReview, why))
        }
        _ => Ok(()),
    }
}

/// As [`check_open`]. But if 30 have come for an id that was cancelled before its debt, the review
/// waits for a call to state that debt.
pub fn check_callable(state: &v1::InvoiceBalance) -> Result<(), ApiError> {
    match status(state) {
        InvoiceStatus::Review if state.awaits_debt => Ok(()),
        _ => check_open(state),
    }
}

/// `account`: that of this worker. `state` is empty for an unknown invoice.
pub fn next_step(
    state: &v1::InvoiceBalance,
    debt: &Debt,
    account: &v1::ProviderAccount,
    progress: &Progress,
) -> Result<Step, ApiError> {
    // An answer from a read never reaches the ledger's comparison: a paid 80 is not a paid 85.
    if let Some(error) = differs(state, debt).filter(|_| rule!(RequestComparedWithInvoice)) {
        return Err(error);
    }
    check_mode(state, account)?;
    check_callable(state)?;
    let order = state.order.as_ref();
    let is_ours = order.is_some_and(|order| order.account.as_ref() == Some(account));
    let next_in_ms = state.invoice.as_ref().map_or(0, |it| it.next_attempt_in_ms);
    Ok(match status(state) {
        _ if state.awaits_debt => Step::StateDebt,
        InvoiceStatus::Paid => Step::Answer,
        InvoiceStatus::Pending | InvoiceStatus::Failed if state.owner() == Owner::Source => {
            return Err(from_table());
        }
        InvoiceStatus::Pending if is_held(state) => return Err(processing()),
        InvoiceStatus::Waiting if state.customer_attempt && !state.debit_running => {
            return Err(ApiError::new(
                Reason::Unresolved,
                "the customer is paying the invoice",
            ));
        }
        InvoiceStatus::Waiting => Step::Answer,
        InvoiceStatus::InDoubt if next_in_ms > WAIT_FOR_ATTEMPT_MS_MAX => {
            return Err(ApiError::unresolved());
        }
        InvoiceStatus::InDoubt if is_ours && next_in_ms == 0 => Step::Charge,
        InvoiceStatus::InDoubt | InvoiceStatus::Processing | InvoiceStatus::Charging => Step::Wait,
        InvoiceStatus::Pending if is_ours && order.is_some_and(|order| order.requested) => {
            match state.closing_object {
                true => Step::Wait,
                false => Step::Charge,
            }
        }
        InvoiceStatus::Pending
        | InvoiceStatus::Failed
        | InvoiceStatus::Unspecified
        | InvoiceStatus::Review
        | InvoiceStatus::Cancelled => return after_attempts(order, progress),
    })
}

/// The refusal of a debt that is not the recorded one. It advises a correction only where one is safe.
pub fn differs(state: &v1::InvoiceBalance, debt: &Debt) -> Option<ApiError> {
    let (known, asked) = (submitted(state)?, debt.to_invoice());
    let other_customer = known.customer_id != asked.customer_id;
    let only_amount = !other_customer && known.currency == asked.currency;
    if only_amount && known.amount_minor == asked.amount_minor {
        return None;
    }
    let has_entries = state.balance.iter().any(|it| !it.entries.is_empty());
    let has_gap = state.balance.iter().any(|it| it.gap_minor > 0);
    let (fact, step) = match (state.owner(), status(state)) {
        (Owner::Source, _) => ("comes from a table", NextStep::LeaveToTable),
        // We charged 60 of 80, and a restore has lost the correction to 60.
        _ if has_gap && only_amount => ("has a gap", NextStep::CorrectDebt),
        // The 80 are paid and the call says 85. That is a late fee, or a call from before a discount.
        (_, InvoiceStatus::Paid) => ("is paid", NextStep::AskOperator),
        (_, InvoiceStatus::Cancelled) => ("is cancelled", NextStep::AskOperator),
        // Two systems may use the same numbers.
        (Owner::Operator, _) if other_customer => ("comes from a file", NextStep::AskOperator),
        _ if has_entries && !only_amount => ("has payments or credits", NextStep::AskOperator),
        _ => ("is open", NextStep::CorrectDebt),
    };
    let why = format!(
        "the invoice {fact}, and its debt is amount_minor {} in {} of customer {}, revision {}",
        known.amount_minor, known.currency, known.customer_id, state.revision
    );
    Some(ApiError::new(Reason::InvoiceDiffers, why).advise(step))
}

/// A rehearsal on this ledger must not make a live worker say "paid".
pub fn check_mode(
    state: &v1::InvoiceBalance,
    account: &v1::ProviderAccount,
) -> Result<(), ApiError> {
    let mut entries = state.balance.iter().flat_map(|balance| &balance.entries);
    let attempt = state
        .invoice
        .as_ref()
        .and_then(|it| it.open_attempt.as_ref());
    let terms = attempt.and_then(|attempt| attempt.terms.as_ref());
    let has_test = entries.any(|it| it.test && !it.struck) || terms.is_some_and(|it| !it.live);
    match account.live && has_test {
        true => Err(ApiError::new(
            Reason::OtherAccount,
            "the invoice was charged in test mode, so no money has moved",
        )
        .advise(NextStep::AskOperator)),
        false => Ok(()),
    }
}

/// No attempt is unresolved or requested.
fn after_attempts(order: Option<&v1::Order>, progress: &Progress) -> Result<Step, ApiError> {
    let own = progress
        .decline(order)
        .filter(|it| it.attempt > progress.ended_before || (stands(it) && progress.got_no_attempt));
    let Some(decline) = progress.decline_under_other_mandate(order).or(own) else {
        return Ok(Step::Request);
    };
    let detail = Some(&decline.reason).filter(|reason| !reason.is_empty());
    let detail = detail.unwrap_or(&decline.code);
    let kind = refusal_kind(&decline.code, decline.counted);
    let reason = match (kind, decline.retry_in_ms) {
        _ if decline.code == UNKNOWN_CUSTOMER => Reason::NoPaymentMethod,
        (RefusalKind::Bank, _) => Reason::Declined,
        (RefusalKind::Request, _) => Reason::PaymentRejected,
        (RefusalKind::Obstacle, 0) => return Ok(Step::Request),
        (RefusalKind::Obstacle, ..=WAIT_FOR_ATTEMPT_MS_MAX) => return Ok(Step::Wait),
        _ => return Err(ApiError::new(Reason::Unavailable, detail)),
    };
    let error = ApiError {
        decline_code: Some(decline.code.clone()),
        retry_in_ms: (reason == Reason::Declined && !decline.is_final)
            .then_some(decline.retry_in_ms),
        ..ApiError::new(reason, detail)
    };
    Err(match decline.code.as_str() {
        "authentication_required" | "authentication_not_handled" => error.advise(NextStep::PayNow),
        _ => error,
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A debt of 80.00 with these facts. The call has come after attempt 1.
    fn given(status: InvoiceStatus, facts: &str, debt: &Debt) -> (v1::InvoiceBalance, Progress) {
        let (mut state, mut progress) = <(v1::InvoiceBalance, Progress)>::default();
        let (mut read, mut order) = <(v1::GetInvoiceResponse, v1::Order)>::default();
        let (mut invoice, mut decline) = (debt.to_invoice(), v1::MethodDecline::default());
        (progress.method, progress.ended_before) = (MethodId::new("pm").ok(), 1);
        (decline.payment_method, decline.attempt) = ("pm".into(), 1);
        order.account = Some(v1::ProviderAccount::default());
        state.set_owner(Owner::Api);
        for fact in facts.split_terminator(", ") {
            match fact {
                "for 85.00" => invoice.amount_minor = 8500,
                "of Ben" => invoice.customer_id = "cus_ben".into(),
                "in USD" => invoice.currency = "USD".into(),
                "no debt" => (state.awaits_debt, invoice) = (true, v1::Invoice::default()),
                "file" => state.set_owner(Owner::Operator),
                "table" => state.set_owner(Owner::Source),
                "entry" => state.balance.get_or_insert_default().entries = vec![Default::default()],
                "gap of 5.00" => state.balance.get_or_insert_default().gap_minor = 500,
                "held" => state.set_stop_reason(v1::StopReason::PaymentRunning),
                "form" => state.customer_attempt = true,
                "closing" => state.closing_object = true,
                "requested" => order.requested = true,
                "other account" => order.account = None,
                "declined" => decline.counted = true,
                "rate limit" => decline.code = "rate_limited".into(),
                "too small" => decline.code = "amount_too_small".into(),
                "inactive" => decline.code = "testmode_charges_only".into(),
                "revoked" => decline.code = "authorization_revoked".into(),
                "final" => (decline.counted, decline.is_final) = (true, true),
                "had mandate" => decline.payment_method = "pm+mandate_1".into(),
                "new mandate" => progress.method = MethodId::new("pm+mandate_2").ok(),
                "just now" => decline.attempt = 2,
                "1 s" => (read.next_attempt_in_ms, decline.retry_in_ms) = (1_000, 1_000),
                "60 s" => (read.next_attempt_in_ms, decline.retry_in_ms) = (60_000, 60_000),
                "got no attempt" => progress.got_no_attempt = true,
                other => panic!("{other} is no fact"),
            }
        }
        (read.status, read.invoice, order.declines) = (status.into(), Some(invoice), vec![decline]);
        (state.invoice, state.order) = (Some(read), Some(order));
        (state, progress)
    }

    #[test]
    fn a_call_for_80_euros_of_ana_goes_on_or_says_what_to_do() -> anyhow::Result<()> {
        use InvoiceStatus::*;
        let (id, ana) = (InvoiceId::new("inv-1")?, CustomerId::new("cus_ana")?);
        let debt = Debt::new(id, ana, AmountMinor::new(8000)?, Currency::new("EUR")?);
        for (status, facts, wanted) in [
            (Paid, "", "Answer"),
            (Waiting, "", "Answer"),
            (Waiting, "no debt, entry", "StateDebt"),
            (Waiting, "form", "Unresolved: RepeatCall"),
            (Cancelled, "no debt", "Cancelled: StopCollecting"),
            (Review, "", "InReview: AskOperator"),
            (Review, "no debt, entry", "StateDebt"),
            (Charging, "", "Wait"),
            (InDoubt, "", "Charge"),
            (InDoubt, "other account", "Wait"),
            (InDoubt, "60 s", "Unresolved: RepeatCall"),
            (Pending, "requested", "Charge"),
            (Pending, "requested, closing", "Wait"),
            (Pending, "held, 60 s", "PaymentProcessing: CallLater"),
            (Pending, "table", "InvoiceFromTable: LeaveToTable"),
            (Pending, "held", "Request"),
            (Pending, "declined, 60 s", "Request"),
            (Pending, "declined, got no attempt", "Request"),
            (
                Pending,
                "declined, 60 s, got no attempt",
                "Declined: UseOtherMethod",
            ),
            (Failed, "declined, just now", "Declined: UseOtherMethod"),
            (
                Failed,
                "declined, too small, just now",
                "PaymentRejected: FixRequest",
            ),
            (Failed, "final, new mandate", "Declined: UseOtherMethod"),
            (Failed, "declined, new mandate", "Request"),
            (
                Failed,
                "final, revoked, had mandate, new mandate",
                "Request",
            ),
            (
                Failed,
                "final, revoked, had mandate",
                "Declined: UseOtherMethod",
            ),
            (Pending, "inactive, just now", "Unavailable: RepeatCall"),
            (Failed, "just now", "PaymentRejected: FixRequest"),
            (Pending, "rate limit, just now, 1 s", "Wait"),
            (
                Pending,
                "rate limit, just now, 60 s",
                "Unavailable: RepeatCall",
            ),
            (Pending, "for 85.00, entry", "InvoiceDiffers: CorrectDebt"),
            (Pending, "for 85.00, file", "InvoiceDiffers: CorrectDebt"),
            (Pending, "for 85.00, table", "InvoiceDiffers: LeaveToTable"),
            (
                Paid,
                "for 85.00, gap of 5.00",
                "InvoiceDiffers: CorrectDebt",
            ),
            (Paid, "for 85.00", "InvoiceDiffers: AskOperator"),
            (Cancelled, "for 85.00", "InvoiceDiffers: AskOperator"),
            (Failed, "of Ben", "InvoiceDiffers: CorrectDebt"),
            (Failed, "of Ben, file", "InvoiceDiffers: AskOperator"),
            (Failed, "of Ben, entry", "InvoiceDiffers: AskOperator"),
            (Failed, "in USD, entry", "InvoiceDiffers: AskOperator"),
        ] {
            let (state, progress) = given(status, facts, &debt);
            let found = match next_step(&state, &debt, &Default::default(), &progress) {
                Ok(step) => format!("{step:?}"),
                Err(error) => format!("{:?}: {:?}", error.reason, error.next_step),
            };
            assert_eq!(found, wanted, "{status:?}, {facts}");
        }
        Ok(())
    }
}
