//! Which role may call which method. The table of commands in `billing-types` says it for methods
//! that send a command, and this file for the others. A method that neither names is refused.

use billing_access::Principal;
use billing_access::Role::{self, Backup, Charger, Clerk, Gate, Node, Operator, Reader, Worker};
use billing_types::{Action, Command, EntryKind, Resolution, Sender};
use tonic::Status;

/// The methods that a clerk may call, besides the role that their command needs. They record money
/// on an invoice, or decide about it. None of them states a debt, reports for a worker, or concerns
/// a lease or the cluster.
const CLERK_METHODS: [&str; 19] = [
    "Act",
    "Act other than a new entry",
    "RecordEntry",
    "RecordEntry by hand",
    "RecordEntry of a dispute",
    "MarkInvoicePaid",
    "SplitPayment",
    "StrikePayment",
    "ResolveCharge",
    "ResolveCharge with not_charged",
    "ReportPayment",
    "ReportPayment with checked",
    "CancelInvoice",
    "CancelDebt",
    "WithdrawInvoice",
    "RequeueInvoice",
    "RetryInvoice",
    "RetryInvoice without only_waiting",
    "RetryWithDefaultMethod",
];
/// The methods of the role `worker` that take the invoices of workers. A charger may call its others.
const CLAIM_METHODS: [&str; 2] = ["ClaimInvoices", "ClaimWork"];
/// A clerk records no payment at a provider as an entry. Such an entry can carry the key and the
/// fencing token of a worker's attempt.
const NEW_PAYMENT: &str = "RecordEntry of a payment";
const REPLACED_PAYMENT: &str = "Act that replaces a payment";
/// The name to pass to [`permit`] for a row's total above every amount that its invoice has shown,
/// or one that leaves more due than the row asks for. Only an operator may raise a debt.
pub const RAISED_TOTAL: &str = "Act that raises a total";

/// The roles that may call a method. One of them is enough, except for [`Sender::WorkerAndGate`].
/// Empty: every caller may. Method names are unique among the services of the client port.
fn roles_for(method: &str) -> Option<&'static [Role]> {
    Some(match method {
        "GetIdentity" => &[],
        // Each request on a Pipeline is checked under the name of its own method.
        "Pipeline"
        | "GetStatus"
        | "GetLease"
        | "ListLeases"
        | "GetLeaseAges"
        | "ListWorkers"
        | "WatchLeases"
        | "GetInvoice"
        | "GetOwnInvoice"
        | "ReadEvents"
        | "ListInvoices"
        | "FindInvoices"
        | "GetInvoiceHistory"
        | "GetBalances"
        | "ListBalances"
        | "ListObjectsToClose"
        | "GetLedger"
        | "GetReport"
        | "ListGroup"
        | "ListCustomers"
        | "FindInvoiceIds"
        | "ListMovements"
        | "GetCollectionReport"
        | "ListCollection"
        | "PeekWork"
        | "GetDamage"
        | "GetReplication"
        | "GetAccess"
        | "ReadAuditLog"
        | "ServerReflectionInfo" => &[Reader],
        "AnnounceWorker" => &[Gate],
        // `billingd join` calls these.
        "AddLearner" | "PromoteMember" => &[Operator, Node],
        "RemoveMember" | "TransferLeader" | "TakeSnapshot" | REPLACED_PAYMENT => &[Operator],
        RAISED_TOTAL => &[Operator],
        "PreviewChange" => &[Operator, Clerk],
        NEW_PAYMENT => &[Gate],
        "Backup" => &[Operator, Backup],
        _ => match Command::sender_of(method)? {
            Sender::Worker => &[Worker],
            Sender::WorkerAndGate => &[Worker, Gate],
            Sender::Gate | Sender::NamedGate if CLERK_METHODS.contains(&method) => &[Gate, Clerk],
            Sender::Gate | Sender::NamedGate => &[Gate],
            Sender::Operator if CLERK_METHODS.contains(&method) => &[Operator, Clerk],
            Sender::Operator => &[Operator],
        },
    })
}

/// Returns the name to pass to [`permit`] for a command that needs more than its method does: a
/// stronger role, or a token or certificate. `None`: the method's own check is enough.
pub fn stricter_name(command: &Command) -> Option<&'static str> {
    match command {
        // This finding of an operator allows a new charge without proof.
        Command::ResolveCharge(resolve) if resolve.verdict == Resolution::NotCharged => {
            Some("ResolveCharge with not_charged")
        }
        // This request requeues a FAILED invoice, as `RequeueInvoice` does.
        Command::RetryInvoice(retry) if !retry.only_waiting => {
            Some("RetryInvoice without only_waiting")
        }
        Command::RecordEntry(entry) => stricter_entry_name(&entry.kind),
        Command::RecordMoney(money) => stricter_entry_name(&money.record.kind),
        Command::RecordCustomerPayment(_) => Some(NEW_PAYMENT),
        // A worker records its HTTP API's transfers, credit notes and deferrals, and undoes nothing.
        Command::Act(act) => match &act.action {
            Action::Record { money, .. } | Action::RecordRefund { money, .. } if !act.confirmed => {
                stricter_entry_name(&money.record.kind)
            }
            Action::Record { money, .. } if money.record.kind == EntryKind::Payment => {
                Some(REPLACED_PAYMENT)
            }
            Action::Defer { .. } => None,
            _ => Some("Act other than a new entry"),
        },
        Command::ReportOnPayment(report) if report.news.reversal(&report.payment).is_some() => {
            Some("ReportOnPayment of a reversal")
        }
        Command::ReportPayment(news) if news.is_checked => Some("ReportPayment with checked"),
        Command::ReportPaymentOfDay(report) if report.news.is_checked => {
            Some("ReportPayment with checked")
        }
        Command::ReportNews(report) if report.news.is_checked => Some("ReportPayment with checked"),
        Command::LowerDispute(_) => Some("ReportOnPayment of a reversal"),
        _ => None,
    }
}

fn stricter_entry_name(kind: &EntryKind) -> Option<&'static str> {
    match kind {
        // A plain charge run records these two without a token, in its search for earlier payments.
        EntryKind::Payment => Some(NEW_PAYMENT),
        EntryKind::Refund { .. } => None,
        EntryKind::Transfer | EntryKind::CreditNote => Some("RecordEntry by hand"),
        EntryKind::Dispute { .. } => Some("RecordEntry of a dispute"),
    }
}

/// Whether the caller must keep off the invoices that workers charge. Only the role `gate` may change
/// those.
#[must_use]
pub fn is_only_charger(caller: &Principal) -> bool {
    caller.roles().contains(&Charger) && !caller.roles().contains(&Gate)
}

/// Whether the caller may read the hashes of the bearer tokens. Both roles control the cluster.
#[must_use]
pub fn may_read_token_hashes(caller: &Principal) -> bool {
    caller.roles().contains(&Operator) || caller.roles().contains(&Node)
}

/// Refuses a caller that lacks the role for `method`, such as `AcquireLease`. For some methods that
/// change an invoice outside a charge, also refuses a caller without a token or a certificate. An
/// unknown method is UNIMPLEMENTED.
pub fn permit(caller: &Principal, method: &str) -> Result<(), Status> {
    if matches!(method, "ChargeStream" | "GetDueInvoices") {
        return permit(caller, "Begin");
    }
    let Some(needed) = roles_for(method) else {
        return Err(Status::unimplemented("this node does not know the method"));
    };
    let sender = Command::sender_of(method);
    let needs_all = sender == Some(Sender::WorkerAndGate);
    let has = |role: &Role| caller.roles().contains(role);
    let is_for_charger =
        needs_all || (sender == Some(Sender::Worker) && !CLAIM_METHODS.contains(&method));
    let is_permitted = if is_for_charger && has(&Charger) {
        true
    } else if needs_all {
        needed.iter().all(has) || (has(&Clerk) && CLERK_METHODS.contains(&method))
    } else {
        needed.is_empty() || needed.iter().any(has)
    };
    if is_permitted {
        if caller.identity().is_none() && sender == Some(Sender::NamedGate) {
            return Err(Status::unauthenticated(format!(
                "{method} needs a token. Run billingctl as root or as the node's Unix user. Give \
                 another program --token-file with a token from `billingctl token create`, and \
                 start the nodes with --token-hashes"
            )));
        }
        return Ok(());
    }
    let needed: Vec<&str> = needed.iter().map(|role| role.as_str()).collect();
    let needs = match method {
        // The requests that would follow may need more than the stream does.
        "Pipeline" => "every request needs a role".to_owned(),
        _ if needs_all && CLERK_METHODS.contains(&method) => format!(
            "{method} needs the role charger, or the roles {}, or the role clerk",
            needed.join(" and ")
        ),
        _ if needs_all => format!(
            "{method} needs the role charger, or the roles {}",
            needed.join(" and ")
        ),
        _ => format!("{method} needs the role {}", needed.join(" or ")),
    };
    let roles = Role::list(caller.roles());
    Err(match (caller.identity(), roles.as_str()) {
        (Some(identity), "") => {
            Status::permission_denied(format!("{needs}; {} has no role", identity.name()))
        }
        (Some(identity), _) => {
            Status::permission_denied(format!("{needs}; {} has {roles}", identity.name()))
        }
        (None, "") => Status::unauthenticated(format!(
            "{needs}; the caller presented no certificate and no token"
        )),
        (None, _) => Status::permission_denied(format!(
            "{needs}; a caller without the operator token has {roles}. \
             Only root and the node's Unix user can read that token"
        )),
    })
}
