//! The true answers of the application and of the operator about attempts whose outcome is unknown.
//! Neither repeats a failed answer at once: the next round finds the question again.

use std::sync::Arc;
use std::time::Duration;

use billing_client::v1::act_request::Action;
use billing_client::v1::resolve_charge_request::{Charged, NotCharged, Word};
use billing_client::{Client, Failure, v1};

use super::company::{Answerer, Company, Debt, Event, Finding, Phase};

const EVIDENCE: &str = "the provider's books";
const VISIT_EVERY: Duration = Duration::from_secs(1);

/// Reports what a look-up finds, after Begin has answered that the outcome is unknown.
pub async fn answer_as_application(
    client: &Client,
    company: &Company,
    debt: &Debt,
    state: &v1::ChargeState,
) {
    if !company.is_answered_by(Answerer::Application, debt) {
        return;
    }
    let (event, reported) = match company.look_up(debt, &state.key, state.wait_ms) {
        Some(Finding::Charged(payment_id)) => (
            Event::ApplicationFoundCharge,
            client.report_charged(&state.key, &payment_id).await,
        ),
        Some(Finding::NotCharged) => (
            Event::ApplicationFoundNothing,
            client
                .report_not_charged(&state.key, &state.holder, EVIDENCE)
                .await,
        ),
        None => return,
    };
    if reported.is_ok() {
        company.count(event, &debt.id);
    }
}

/// Works through the invoices that need a person, again and again.
pub async fn run_operator(client: Client, company: Arc<Company>) {
    loop {
        client.env().clock.sleep(VISIT_EVERY).await;
        let Ok(listed) = list(&client).await else {
            continue;
        };
        for debt in company.debts() {
            if let Some(invoice) = listed.iter().find(|invoice| is_of(invoice, &debt)) {
                answer_as_operator(&client, &company, &debt, invoice).await;
            }
        }
    }
}

/// Returns the invoices that need a person. One page holds all invoices of a run.
pub async fn list(client: &Client) -> Result<Vec<v1::GetInvoiceResponse>, Failure> {
    let mut request = v1::ListCollectionRequest::default();
    request.page_size = 1_000;
    let page = client.list_collection(request).await?;
    let listed = page.invoices.into_iter();
    Ok(listed.filter_map(|listed| listed.invoice).collect())
}

/// Whether this is the ledger's invoice for the debt.
pub fn is_of(invoice: &v1::GetInvoiceResponse, debt: &Debt) -> bool {
    let stated = invoice.invoice.as_ref();
    stated.is_some_and(|stated| stated.invoice_id == debt.id)
}

async fn answer_as_operator(
    client: &Client,
    company: &Company,
    debt: &Debt,
    invoice: &v1::GetInvoiceResponse,
) {
    // A provider with a fault can decline a good card until the retries are used up.
    let is_failed = invoice.status() == v1::InvoiceStatus::Failed;
    if is_failed && debt.is_payable() && company.phase() == Phase::Answers {
        drop(client.requeue_invoice(&debt.id, "the card works").await);
    }
    let Some(attempt) = &invoice.open_attempt else {
        return;
    };
    if !company.is_answered_by(Answerer::Operator, debt) {
        return;
    }
    let (event, word) = match company.look_up(debt, &attempt.idempotency_key, attempt.look_up_in_ms)
    {
        Some(Finding::Charged(reference)) => {
            let charged = Charged {
                reference,
                ..Charged::default()
            };
            (Event::OperatorFoundCharge, Word::Charged(charged))
        }
        Some(Finding::NotCharged) => (Event::OperatorFoundNothing, Word::NotCharged(NotCharged {})),
        None => return,
    };
    let mut request = v1::ActRequest::new(Action::Resolve(v1::ResolveChargeRequest {
        invoice_id: debt.id.clone(),
        idempotency_key: attempt.idempotency_key.clone(),
        word: Some(word),
        evidence: EVIDENCE.to_owned(),
    }));
    request.confirmed = event == Event::OperatorFoundNothing;
    if client.act(request).await.is_ok() {
        company.count(event, &debt.id);
    }
}
