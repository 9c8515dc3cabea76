//! The properties that must hold in every scenario, one file each. A property sees the status of
//! the nodes, each audit record once, and the *acts*: the moments at which a client used a lease
//! that it believed to hold. It changes nothing.
//!
//! "One leader in a term" is not a property: openraft identifies a leadership by term and node id,
//! and a node with a greater id can replace one with a lower id in the same term. `replicas_agree`
//! checks that this never harms the state.

pub mod acked_survives;
pub mod audit_chain;
pub mod clock_never_back;
pub mod doubt_needs_evidence;
pub mod every_invoice_ends;
pub mod issued_keys_only;
pub mod linearizable;
pub mod one_charge;
pub mod one_holder;
pub mod one_open_attempt;
mod order_search;
pub mod replicas_agree;
pub mod same_request_same_answer;
pub mod self_check_passes;
pub mod sends_in_time;
pub mod stale_token_refused;
#[cfg(test)]
mod tests;
pub mod tokens_grow;
pub mod undo_waits;

use std::collections::BTreeMap;
use std::fmt;

use billing_core::{AuditRecord, ClusterTime};
use billing_server::raft::StateHash;

use crate::machines::provider::Books;
use crate::profile::Guarantees;
use crate::record::{HolderAct, RunRecord, Send};
use crate::replay::{RecordStep, Replay, SeenRecord};

/// A property that was broken.
#[derive(Debug, Clone)]
pub struct BrokenProperty {
    pub property: String,
    pub invoice: Option<String>,
    pub what: String,
}

impl fmt::Display for BrokenProperty {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "property {} is broken: {}", self.property, self.what)
    }
}

impl std::error::Error for BrokenProperty {}

/// Turns the error of a wait into a failure of `property`, so that a canary (a run with one safety
/// rule switched off) can tell it from other time-outs. A [`BrokenProperty`] stays as it is.
pub fn missed(property: &str, error: anyhow::Error) -> anyhow::Error {
    if error.is::<BrokenProperty>() {
        error
    } else {
        broken(property, None, format!("{error:#}"))
    }
}

/// Creates the error of a broken property.
pub fn broken(property: &str, invoice: Option<&str>, what: String) -> anyhow::Error {
    BrokenProperty {
        property: property.to_owned(),
        invoice: invoice.map(str::to_owned),
        what,
    }
    .into()
}

/// The error names the invoice, if there is one, and says how the property is broken.
pub type PropertyResult = Result<(), (Option<String>, String)>;

/// The current state of a node.
#[derive(Debug, Clone)]
pub struct NodeView {
    pub state: StateHash,
    pub cluster_time: ClusterTime,
    /// How many new attempts have failed the ledger's own check of its invariants.
    pub failed_self_checks: u64,
}

/// The observations since the last check.
pub struct Observation<'a> {
    pub nodes: &'a BTreeMap<u64, NodeView>,
    /// The records that each node applied since the last check. A restarted node begins again with
    /// the first one.
    pub applied: &'a [(u64, Vec<AuditRecord>)],
    pub acts: &'a [HolderAct],
    /// Requests that can move money, as they reached the provider.
    pub sends: &'a [Send],
    /// Keys and references that no permission has had, but for which a look-up has shown a payment.
    pub misanswered: &'a [String],
    /// Read at some of the checks only.
    pub books: Option<&'a Books>,
    /// The guarantees of provider and clocks in this run.
    pub guarantees: &'a Guarantees,
}

/// The end of a run, after the faults, when all nodes have applied the whole log.
pub struct FinalState<'a> {
    pub replay: &'a Replay,
    pub records: &'a [SeenRecord],
    pub books: &'a Books,
    pub record: &'a RunRecord,
    /// The invoices that workers charge, with their amounts.
    pub invoices: &'a BTreeMap<String, u64>,
}

pub trait Property {
    /// Called every few steps.
    fn observe(&mut self, _observation: &Observation<'_>) -> PropertyResult {
        Ok(())
    }

    /// Called for each audit record once, in order, when the first node has applied it.
    fn step(&mut self, _step: &RecordStep<'_>, _promises: &Guarantees) -> PropertyResult {
        Ok(())
    }

    /// A process was killed. Changes that were not durable may be lost.
    fn crashed(&mut self, _node: u64) {}

    /// All nodes and their disks were lost. Every acknowledged change must be in the log as it was.
    fn lost(&mut self, _end: &FinalState<'_>) -> PropertyResult {
        Ok(())
    }

    /// The cluster was restored from a backup of the first `kept` records. `last` is the time of
    /// the newest one.
    fn restored(&mut self, _kept: u64, _last: ClusterTime) {}

    /// Called once the faults are over and all nodes have applied the whole log.
    fn end(&mut self, _end: &FinalState<'_>) -> PropertyResult {
        Ok(())
    }
}

/// A property, and the name under which it is reported.
pub type NamedProperty = (&'static str, Box<dyn Property>);

fn named<P: Property + Default + 'static>(name: &'static str) -> NamedProperty {
    (name, Box::<P>::default())
}

/// A new instance of each property, with its name.
pub fn all() -> Vec<NamedProperty> {
    vec![
        named::<replicas_agree::ReplicasAgree>("replicas_agree"),
        named::<audit_chain::AuditChain>("audit_chain"),
        named::<clock_never_back::ClockNeverBack>("clock_never_back"),
        named::<tokens_grow::TokensGrow>("tokens_grow"),
        named::<one_holder::OneHolder>("one_holder"),
        named::<one_open_attempt::OneOpenAttempt>("one_open_attempt"),
        named::<undo_waits::UndoWaits>("undo_waits"),
        named::<stale_token_refused::StaleTokenRefused>("stale_token_refused"),
        named::<doubt_needs_evidence::DoubtNeedsEvidence>("doubt_needs_evidence"),
        named::<issued_keys_only::IssuedKeysOnly>("issued_keys_only"),
        named::<sends_in_time::SendsInTime>("sends_in_time"),
        named::<one_charge::OneCharge>("one_charge"),
        named::<acked_survives::AckedSurvives>("acked_survives"),
        named::<same_request_same_answer::SameRequestSameAnswer>("same_request_same_answer"),
        named::<linearizable::Linearizable>("linearizable"),
        named::<every_invoice_ends::EveryInvoiceEnds>("every_invoice_ends"),
        named::<self_check_passes::SelfCheckPasses>("self_check_passes"),
    ]
}

/// Returns the error of a property that is broken at `record`. It names the record's invoice and
/// index.
pub(crate) fn on(record: &AuditRecord, what: String) -> PropertyResult {
    Err((
        record.invoice.as_ref().map(|id| id.as_str().to_owned()),
        format!("audit record {}: {what}", record.index),
    ))
}
