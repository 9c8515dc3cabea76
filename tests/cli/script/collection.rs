//! The answers about invoices that need a person, for each owner of a debt.
//! `process/charge/own_needs.rs` and `stripe/process/operator/needs.rs` test which reasons the real
//! ledger gives.

use billing_proto::v1::{CollectionCase, InvoiceStatus, Owner, PersonReason, UnpaidCause};

use super::*;

/// The invoices that need a person, in order of id.
const NEEDS: [(&str, PersonReason); 17] = [
    ("api-deleted", PersonReason::UnknownCustomer),
    ("api-other", PersonReason::OtherAccount),
    ("api-removed", PersonReason::NoMethod),
    ("api-silent", PersonReason::ApplicationSilent),
    ("file-blocked", PersonReason::MethodBlocked),
    ("file-key", PersonReason::AccountRefused),
    ("file-newer", PersonReason::Unspecified),
    ("file-paused", PersonReason::ChargesPaused),
    ("file-stalled", PersonReason::Stalled),
    ("file-tiny", PersonReason::Failed),
    ("file-unlisted", PersonReason::NoMethod),
    ("inv-3", PersonReason::NoWorker),
    ("inv-disputed", PersonReason::MoneyReturned),
    ("inv-failed", PersonReason::Failed),
    ("row-held", PersonReason::Held),
    ("row-idle", PersonReason::NoWorker),
    ("row-unlisted", PersonReason::NoMethod),
];

/// Gives the invoice the case that its status suggests.
pub(super) fn add_case(read: &mut v1::InvoiceBalance) {
    use CollectionCase::{NeedsPerson, NotDue, Running, Scheduled};
    let invoice = read.invoice.clone().unwrap_or_default();
    let sums = read.balance.clone().unwrap_or_default();
    let has_lost_money = sums.disputed_minor > 0 || !invoice.struck_references.is_empty();
    let (case, reason) = match invoice.status() {
        InvoiceStatus::Paid | InvoiceStatus::Cancelled => Default::default(),
        InvoiceStatus::Review => (NeedsPerson, PersonReason::Question),
        InvoiceStatus::Failed if has_lost_money => (NeedsPerson, PersonReason::MoneyReturned),
        InvoiceStatus::Failed => (NeedsPerson, PersonReason::Failed),
        InvoiceStatus::Pending if invoice.next_attempt_in_ms == 0 => {
            (NotDue, PersonReason::Unspecified)
        }
        InvoiceStatus::Pending => (Scheduled, PersonReason::Unspecified),
        _ => (Running, PersonReason::Unspecified),
    };
    let collection = read.collection.insert(Default::default());
    collection.set_case(case);
    collection.set_reason(reason);
}

/// Gives the invoice its case by [`NEEDS`], and the owner with which its id begins.
pub(super) fn add_need(id: &str, read: &mut v1::InvoiceBalance) {
    if id.starts_with("row-") {
        read.set_owner(Owner::Source);
        read.source = "shop".into();
    } else if id.starts_with("api-") {
        read.set_owner(Owner::Api);
        read.order = (id != "api-silent" && id != "api-waits").then(order);
    }
    let mut collection = v1::Collection::default();
    let need = NEEDS.iter().find(|(known, _)| *known == id);
    collection.set_reason(need.map_or(PersonReason::Unspecified, |(_, reason)| *reason));
    collection.set_case(match id {
        _ if need.is_some() => CollectionCase::NeedsPerson,
        "api-waits" => CollectionCase::AwaitsApplication,
        "file-running" => CollectionCase::Running,
        "inv-6" => CollectionCase::Unspecified,
        _ => CollectionCase::NotDue,
    });
    match id {
        "file-stalled" | "file-running" => collection.set_cause(UnpaidCause::OtherPaymentRunning),
        "file-tiny" => {
            collection.set_cause(UnpaidCause::AmountRefused);
            let invoice = read.invoice.get_or_insert_default();
            invoice.set_status(InvoiceStatus::Failed);
            invoice.note = "declined: amount_too_small".into();
            read.decline_code = Some("amount_too_small".into());
        }
        "inv-failed" => collection.tried_methods = vec!["pm_1".into()],
        _ => {}
    }
    read.collection = Some(collection);
}

fn order() -> v1::Order {
    let mut order = v1::Order {
        payment_method: "pm_1".into(),
        ..Default::default()
    };
    let account = order.account.insert(Default::default());
    account.provider = "stripe".into();
    account.account = "acct_2".into();
    account.live = true;
    order
}

fn ids_with(wanted: impl Fn(PersonReason) -> bool) -> Vec<&'static str> {
    let needs = NEEDS.into_iter().filter(|(_, reason)| wanted(*reason));
    needs.map(|(id, _)| id).collect()
}

fn group(node: &Node, reason: PersonReason) -> v1::CollectionGroup {
    let ids = ids_with(|other| other == reason);
    let balances = ids.iter().filter_map(|id| node.balance(id).balance);
    let due = v1::AmountDue {
        currency: "EUR".into(),
        amount_minor: balances.map(|balance| balance.due_minor).sum(),
    };
    let mut group = v1::CollectionGroup::default();
    group.set_case(CollectionCase::NeedsPerson);
    group.set_reason(reason);
    group.count = ids.len() as u64;
    group.due = vec![due];
    group.oldest_due_at = Some(DUE);
    group.oldest_invoice_ids = ids.into_iter().map(str::to_owned).collect();
    group
}

pub(super) fn answer(answers: &mut Answers<Node>) {
    answers.unary(|node, _: v1::GetCollectionReportRequest| {
        let mut reasons = NEEDS.map(|(_, reason)| reason).to_vec();
        reasons.retain(|_| node.script.needs);
        reasons.sort();
        reasons.dedup();
        let answer = v1::GetCollectionReportResponse {
            groups: reasons.iter().map(|reason| group(node, *reason)).collect(),
            ..Default::default()
        };
        Ok(answer)
    });
    // The ids repeat the request. Without a provider, none is due.
    answers.unary(|_, request: v1::GetDueInvoicesRequest| {
        let id = |nth| {
            format!(
                "{}{}-{}ms-{nth}",
                request.prefix, request.provider, request.wait_ms
            )
        };
        let mut invoice_ids = Vec::new();
        if !request.provider.is_empty() {
            invoice_ids.extend((1..=request.limit.min(3)).map(id));
        }
        Ok(v1::GetDueInvoicesResponse { invoice_ids })
    });
    // The first page is empty, as in a ledger whose first invoices need no person.
    answers.unary(|node, request: v1::ListCollectionRequest| {
        let mut answer = v1::ListBalancesResponse::default();
        if request.page_token.is_empty() {
            answer.next_page_token = "rest".into();
        } else {
            let wanted = request.reason();
            let ids = ids_with(|reason| wanted == PersonReason::Unspecified || wanted == reason);
            answer.invoices = ids.iter().map(|id| node.balance(id)).collect();
        }
        Ok(answer)
    });
}
