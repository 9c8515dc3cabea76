//! Which role may call which method. The table of commands in `billing-core` says it for methods
//! that send a command, and this file for the others. A method that neither names is refused.

use billing_access::Principal;
use billing_access::Role::{self, Backup, Gate, Node, Operator, Reader, Worker};
use billing_core::{Action, Command, EntryKind, Resolution, Sender};
use tonic::Status;

/// The roles that may call a method: any one of them is enough. Empty: every caller may. Method
/// names are unique among the services of the client port.
fn roles_for(method: &str) -> Option<&'static [Role]> {
    Some(match method {
        "GetIdentity" => &[],
        // Each request on a Pipeline is checked under the name of its own method.
        "Pipeline"
        | "GetStatus"
        | "GetLease"
        | "ListLeases"
        | "WatchLeases"
        | "GetInvoice"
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
        | "ListMovements"
        | "GetCollectionReport"
        | "ListCollection"
        | "PeekWork"
        | "GetDamage"
        | "GetReplication"
        | "ReadAuditLog"
        | "ServerReflectionInfo" => &[Reader],
        // `billingd join` calls these.
        "AddLearner" | "PromoteMember" => &[Operator, Node],
        "RemoveMember" | "TransferLeader" | "TakeSnapshot" | "PreviewChange" => &[Operator],
        "Backup" => &[Operator, Backup],
        _ => match Command::sender_of(method)? {
            Sender::Worker => &[Worker],
            Sender::Gate | Sender::NamedGate => &[Gate],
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
        // A worker records the transfers and credit notes of its HTTP API, and undoes nothing.
        Command::Act(act) => match &act.action {
            Action::Record { money, .. } if !act.confirmed => {
                stricter_entry_name(&money.record.kind)
            }
            _ => Some("Act other than a new entry"),
        },
        Command::ReportOnPayment(report) if report.news.reversal(&report.payment).is_some() => {
            Some("ReportOnPayment of a reversal")
        }
        _ => None,
    }
}

fn stricter_entry_name(kind: &EntryKind) -> Option<&'static str> {
    match kind {
        // A plain charge run records these when it searches for earlier payments.
        EntryKind::Payment | EntryKind::Refund { .. } => None,
        EntryKind::Transfer | EntryKind::CreditNote => Some("RecordEntry by hand"),
        EntryKind::Dispute { .. } => Some("RecordEntry of a dispute"),
    }
}

/// Refuses a caller that lacks the role for `method`, such as `AcquireLease`. For some methods that
/// change an invoice outside a charge, also refuses a caller without a token or a certificate. An
/// unknown method is UNIMPLEMENTED.
pub fn permit(caller: &Principal, method: &str) -> Result<(), Status> {
    let Some(needed) = roles_for(method) else {
        return Err(Status::unimplemented("this node does not know the method"));
    };
    if needed.is_empty() || needed.iter().any(|role| caller.roles().contains(role)) {
        if caller.identity().is_none() && Command::sender_of(method) == Some(Sender::NamedGate) {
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
