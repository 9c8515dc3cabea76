//! What version 0.7 has added to `billing-client`: look-ups, news of a payment, and changes of an
//! own invoice.

use std::{
    error::Error,
    fmt::Debug,
    time::{Duration, SystemTime},
};

use billing_client::{types::IdempotencyKey, *};

use super::any;

growing_enums! {
    ChargeError {
        LookUpFailed { 0: String },
    }
    ChargeOutcome {
        Pending { payment_id: String, expected_in: Option<Duration> },
    }
    LookUpOutcome {
        Charged { payment_id: String, amount_minor: Option<i64> },
        Pending { payment_id: String, expected_in: Option<Duration> },
        Failed { payment_id: String, failure: PaymentFailure },
        NoPayment,
    }
}

functions! {
    Client: {
        async fn get_own_invoice(this: &This, invoice_id: &str) -> Result<v1::OwnInvoice, Failure>;
        async fn cancel_own_invoice(
            this: &This, invoice_id: &str, reason: &str,
        ) -> Result<v1::OwnInvoice, Failure>;
        async fn retry_own_invoice(
            this: &This, invoice_id: &str, retry_id: &str,
        ) -> Result<v1::OwnInvoice, Failure>;
        async fn record_own_transfer(
            this: &This, invoice_id: &str, transfer: OwnEntry,
        ) -> Result<v1::OwnInvoice, Failure>;
        async fn record_own_credit_note(
            this: &This, invoice_id: &str, note: OwnEntry,
        ) -> Result<v1::OwnInvoice, Failure>;
        async fn report_payment(this: &This, news: PaymentNews) -> Result<v1::ChargeState, Failure>;
        async fn resolve_by_export(
            this: &This, request: v1::ResolveByExportRequest,
        ) -> Result<v1::ChargeState, Failure>;
    }
    ClientBuilder: {
        fn ledger(this: This, name: &str) -> This;
    }
    ChargeOutcome: {
        fn pending(payment_id: &str, expected_in: Duration) -> This;
    }
    IdempotencyKey: {
        fn reference(this: &This) -> String;
    }
    LookUp: {
        fn key(this: &This) -> Option<&str>;
        fn reference(this: &This) -> Option<&str>;
        fn payment_id(this: &This) -> Option<&str>;
    }
    LookUpOutcome: {
        fn charged(payment_id: &str) -> This;
        fn pending(payment_id: &str) -> This;
        fn failed(payment_id: &str, code: &str) -> This;
    }
    OwnCharge: {
        fn version(this: This, version: u64) -> This;
        fn sends_reference(this: This) -> This;
    }
    OwnEntry: {
        fn new(id: &str, amount_minor: i64, currency: &str) -> This;
        fn at(this: This, at: SystemTime) -> This;
    }
    PaymentFailure: {
        fn new(code: &str) -> This;
        fn retry_in(this: This, wait: Duration) -> This;
        fn never(this: This) -> This;
    }
    PaymentNews: {
        fn succeeded(invoice_id: &str, payment_id: &str, amount_minor: Option<i64>) -> This;
        fn pending(invoice_id: &str, payment_id: &str, expected_in: Option<Duration>) -> This;
        fn failed(invoice_id: &str, payment_id: &str, failure: PaymentFailure) -> This;
        fn returned(invoice_id: &str, payment_id: &str, return_id: &str, amount_minor: i64) -> This;
        fn refunded(invoice_id: &str, payment_id: &str, refund_id: &str, amount_minor: i64) -> This;
        fn reference(this: This, reference: &str) -> This;
        fn at(this: This, at: SystemTime) -> This;
        fn evidence(this: This, evidence: &str) -> This;
        fn checked(this: This) -> This;
    }
    Permission: {
        fn reference(this: &This) -> &str;
        fn note_still_running(this: &This);
    }
    v1::CheckLateReturnAction, v1::CheckLookUpAction: {
        fn new(invoice_id: &str) -> This;
    }
}

/// Each function may be an `FnOnce` that is neither `Send` nor `'static`.
async fn charge_once_with_look_up<Sent, Looked>(
    client: &Client,
    charge: &OwnCharge,
    send: impl FnOnce(Permission) -> Sent,
    look_up: impl FnOnce(LookUp) -> Looked,
) -> Result<ChargeResult, ChargeError>
where
    Sent: Future<Output = Result<ChargeOutcome, Box<dyn Error + Send + Sync>>>,
    Looked: Future<Output = Result<LookUpOutcome, Box<dyn Error + Send + Sync>>>,
{
    client
        .charge_once_with_look_up(charge, any::<&str>(), send, look_up)
        .await
}

/// Its future is `Send` if both functions are.
fn look_up_in_a_task(client: &Client, charge: &OwnCharge) -> impl Future + Send {
    let send = |permission: Permission| async move { Ok(ChargeOutcome::charged(permission.key())) };
    let look_up = |_: LookUp| async { Ok(LookUpOutcome::NoPayment) };
    client.charge_once_with_look_up(charge, any::<&str>(), send, look_up)
}

traits! {
    LookUp, OwnEntry, PaymentNews: [Clone + Debug];
    LookUpOutcome, PaymentFailure: [Clone + Debug + Eq];
}
