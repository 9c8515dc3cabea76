//! A second ledger that charges through the same provider account: a `billing_core::Ledger` in
//! memory with a gate, in one process. It leases every due invoice to itself and charges it. Its
//! machine never crashes, but its gate may stall for longer than a lease, and then takes over its
//! own attempt.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use anyhow::anyhow;
use billing_core::{
    AcquireLease, Actor, Bill, Bootstrap, ClusterTime, Command, Config, FencingToken,
    FinishUpgrade, HolderId, InvoiceId, InvoiceStatus, InvoiceView, Ledger, LedgerId, Rejection,
    ReleaseLease, Reply, RequestId, Requester, Stamp, SubmitInvoice, TtlMs, WaitMs, WallTime,
};
use billing_env::{BootTime, Clock};
use billing_gate::{Attempt, Gate, GateConfig, HeldLease, LocalLedger};
use billing_proto::Failure;
use parking_lot::{Mutex, MutexGuard};

use super::Machine;
use crate::clock::SimClock;

/// The ledger id, which is the first part of its idempotency keys.
const LEDGER: &str = "other";
/// Leases are not renewed here.
const LEASE_MS: u64 = 8_000;
/// A little less than the lease, because clocks drift.
const LEASE_BELIEVED: Duration = Duration::from_millis(LEASE_MS * 98 / 100);
const POLL_INTERVAL: Duration = Duration::from_millis(100);

/// The machine with the ledger and its gate.
pub struct OtherLedger {
    pub machine: Machine,
    gate: GateConfig,
    ledger: Mutex<Ledger>,
    invoices: Mutex<BTreeSet<InvoiceId>>,
    requests: AtomicU64,
}

/// A lease on an invoice, and the attempt that was open when it was granted.
struct Grant {
    bill: Bill,
    known: Option<Attempt>,
    token: FencingToken,
    until: BootTime,
    clock: SimClock,
}

impl HeldLease for Grant {
    fn token(&self) -> FencingToken {
        self.token
    }

    fn is_valid(&self) -> bool {
        self.clock.boottime() < self.until
    }
}

impl OtherLedger {
    /// Creates the ledger, bootstraps it with charges allowed, and upgrades it to the current
    /// release.
    pub fn new(machine: Machine, gate: GateConfig) -> anyhow::Result<OtherLedger> {
        let other = OtherLedger {
            machine,
            gate,
            ledger: Mutex::new(Ledger::new(Config::default())),
            invoices: Mutex::default(),
            requests: AtomicU64::new(0),
        };
        let bootstrap = Command::Bootstrap(Bootstrap {
            ledger_id: LedgerId::new(LEDGER)?,
            no_prior_charges: true,
        });
        let result = other.apply(bootstrap);
        let upgrade = Command::StartRelease(FinishUpgrade {
            release: billing_core::release::RELEASE,
            settled_kept: u32::MAX,
            audit_kept: u32::MAX,
        });
        let result = result.and_then(|_| other.apply(upgrade));
        result.map_err(|rejection| anyhow!("no second ledger: {rejection}"))?;
        Ok(other)
    }

    fn ledger(&self) -> MutexGuard<'_, Ledger> {
        self.ledger.lock()
    }

    fn apply(&self, command: Command) -> Result<Reply, Rejection> {
        let clock = &self.machine.clock;
        let stamp = Stamp {
            base: ClusterTime(0),
            elapsed_ms: clock.monotonic().0 / 1_000_000,
            wall: WallTime(clock.wall_ms()),
            wall_jumped_ms: 0,
        };
        let actor = Actor::new(LEDGER).expect("the name is within the bound");
        let applied = self.ledger().apply(stamp, &[(actor, command)]);
        let result = applied.results.into_iter().next();
        result.expect("one command has one result")
    }

    /// Submits an invoice, which is charged from now on.
    pub fn submit(&self, submit: SubmitInvoice) -> Result<(), Rejection> {
        let invoice = submit.invoice.clone();
        self.apply(Command::SubmitInvoice(submit))?;
        self.invoices.lock().insert(invoice);
        Ok(())
    }

    /// The invoice's status in this ledger. `None`: the invoice was never submitted here.
    pub fn status(&self, invoice: &InvoiceId) -> Option<InvoiceStatus> {
        let view = self.ledger().invoice_view(invoice);
        view.map(|view| view.status)
    }

    /// Runs the machine's process: polls for due invoices, and leases and charges each.
    pub async fn run(self: Arc<Self>) -> turmoil::Result {
        let gate = Arc::new(Gate::new(self.machine.env(), self.gate.clone())?);
        loop {
            // The ledger's time advances only with a command.
            drop(self.apply(Command::Tick));
            let invoices = self.invoices.lock().clone();
            for held in invoices.iter().filter_map(|id| self.lease(id)) {
                tokio::spawn(self.clone().charge(gate.clone(), held));
            }
            self.machine.clock.sleep(POLL_INTERVAL).await;
        }
    }

    /// Returns `None` when the invoice is closed, not due, or leased.
    fn lease(&self, invoice: &InvoiceId) -> Option<Grant> {
        let view = self.ledger().invoice_view(invoice)?;
        let ended = matches!(
            view.status,
            InvoiceStatus::Paid
                | InvoiceStatus::Failed
                | InvoiceStatus::Cancelled
                | InvoiceStatus::Review
        );
        if ended || view.next_try_in_ms > 0 || view.lease.is_some() {
            return None;
        }
        let mut request = [0; 16];
        let number = self.requests.fetch_add(1, Ordering::Relaxed) + 1;
        request[..8].copy_from_slice(&number.to_be_bytes());
        let until = self.machine.clock.boottime() + LEASE_BELIEVED;
        let acquire = AcquireLease {
            invoice: invoice.clone(),
            requester: Requester::Implicit {
                request: RequestId::new(request),
                holder: HolderId::new(LEDGER).ok()?,
                ttl: TtlMs::new(LEASE_MS).ok()?,
            },
            wait: WaitMs::new(0).ok()?,
        };
        match self.apply(Command::AcquireLease(acquire)) {
            Ok(Reply::Leased(leased)) => Some(Grant {
                bill: view.bill?,
                known: leased.open_attempt.as_deref().map(Attempt::from),
                token: leased.lease.token,
                until,
                clock: self.machine.clock.clone(),
            }),
            Ok(_) | Err(_) => None,
        }
    }

    async fn charge(self: Arc<Self>, gate: Arc<Gate>, held: Grant) {
        let outcome = gate
            .charge(&*self, &held, &held.bill, held.known.as_ref())
            .await;
        self.machine.record.note(format_args!(
            "{} {}: {outcome:?}",
            self.machine.name, held.bill.invoice
        ));
        if !outcome.ended_the_lease() {
            // Fails when the lease has ended by itself.
            drop(self.apply(Command::ReleaseLease(ReleaseLease::ByToken {
                invoice: held.bill.invoice.clone(),
                token: held.token,
            })));
        }
    }
}

impl LocalLedger for OtherLedger {
    fn execute(&self, command: Command) -> Result<Reply, Failure> {
        self.apply(command).map_err(Failure::Rejected)
    }

    fn view(&self, invoice: &InvoiceId) -> Option<InvoiceView> {
        self.ledger().invoice_view(invoice)
    }

    fn boottime(&self) -> BootTime {
        self.machine.clock.boottime()
    }
}
