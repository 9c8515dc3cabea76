//! Measures how much memory open and paid invoices take, and how long it takes to write the ledger
//! into a snapshot and to read it back. Runs on one thread, without network and disk.
//!
//! `cargo run --release -p billing-core --example ledger_size [open [paid]]`

#![allow(clippy::expect_used, reason = "an example: what it makes is in bounds")]
#![allow(
    clippy::disallowed_macros,
    clippy::disallowed_methods,
    reason = "not the ledger: this program reads its arguments and /proc, and prints"
)]

use std::sync::Arc;

use billing_core::*;

const PER_ENTRY: u64 = 512; // A usual batch under load.
const WORKER: SessionId = SessionId::new([7; 16]);

struct World {
    ledger: Ledger,
    elapsed_ms: u64,
    archived: Archived,
}

/// What the ledger has moved out of memory.
#[derive(Default)]
struct Archived {
    invoices: u64,
    bytes: usize,
}

impl World {
    fn apply(&mut self, commands: Vec<Command>) -> Vec<Reply> {
        self.elapsed_ms += 1;
        let stamp = Stamp {
            base: ClusterTime(0),
            elapsed_ms: self.elapsed_ms,
            wall: WallTime(1_790_000_000_000 + self.elapsed_ms),
            wall_jumped_ms: 0,
        };
        let actor = Actor::new("worker").expect("short");
        let batch: Vec<_> = commands
            .into_iter()
            .map(|command| (actor.clone(), command))
            .collect();
        let applied = self.ledger.apply(stamp, &batch);
        for archived in &applied.archived {
            self.archived.invoices += 1;
            self.archived.bytes += archived.record.len();
        }
        applied
            .results
            .into_iter()
            .map(|result| result.expect("accepted"))
            .collect()
    }
}

fn cpu_ms() -> u64 {
    let text = std::fs::read_to_string("/proc/thread-self/schedstat").expect("Linux has it");
    let ns = text.split(' ').next().and_then(|ns| ns.parse::<u64>().ok());
    ns.expect("the first number is the time on a CPU") / 1_000_000
}

fn resident_mb() -> u64 {
    let text = std::fs::read_to_string("/proc/self/statm").expect("Linux has it");
    let pages = text
        .split(' ')
        .nth(1)
        .and_then(|pages| pages.parse::<u64>().ok());
    pages.expect("the second number is the resident size") * 4_096 / 1_000_000
}

fn invoice(number: u64) -> InvoiceId {
    // Real ids come in no order.
    let mixed = (number + 1).wrapping_mul(0x9e37_79b9_7f4a_7c15);
    InvoiceId::new(&format!("in_{mixed:016x}")).expect("short")
}

fn submit(number: u64) -> Command {
    Command::SubmitInvoice(SubmitInvoice {
        invoice: invoice(number),
        customer: CustomerId::new(&format!("cus_{:014x}", number % 100_000)).expect("short"),
        amount: AmountMinor::new(1_000).expect("in bounds"),
        currency: Currency::new("EUR").expect("known"),
        due_at: None,
        priority: Priority::default(),
    })
}

/// Submits and charges the invoices, as a worker does.
fn pay(world: &mut World, numbers: std::ops::Range<u64>, terms: &Arc<Terms>) {
    world.apply(numbers.clone().map(submit).collect());
    let acquires = numbers.clone().map(|number| {
        Command::AcquireLease(AcquireLease {
            invoice: invoice(number),
            requester: Requester::Session {
                session: WORKER,
                seq: Seq::new(number + 1).expect("in bounds"),
                done_below: numbers.start + 1,
                ttl: None,
            },
            wait: WaitMs::new(0).expect("in bounds"),
        })
    });
    let leased = world.apply(acquires.collect());
    let tokens: Vec<FencingToken> = leased
        .into_iter()
        .map(|reply| match reply {
            Reply::Leased(leased) => leased.lease.token,
            other => panic!("not leased: {other:?}"),
        })
        .collect();
    let begins = numbers.clone().zip(&tokens).map(|(number, token)| {
        Command::BeginCharge(BeginCharge {
            invoice: invoice(number),
            token: *token,
            terms: Arc::clone(terms),
        })
    });
    let begun = world.apply(begins.collect());
    let settles = numbers
        .zip(tokens)
        .zip(begun)
        .map(|((number, token), begun)| {
            let Reply::Begun(attempt) = begun else {
                panic!("not begun: {begun:?}")
            };
            Command::SettleCharge(Box::new(SettleCharge {
                invoice: invoice(number),
                token,
                key: attempt.idempotency_key,
                outcome: AttemptOutcome::charged(&format!("pi_{number:024x}")).expect("short"),
            }))
        });
    world.apply(settles.collect());
}

fn main() {
    let number = |nth| std::env::args().nth(nth).and_then(|text| text.parse().ok());
    let open: u64 = number(1).unwrap_or(200_000);
    let paid: u64 = number(2).unwrap_or(200_000);
    let mut world = World {
        ledger: Ledger::new(Config::default()),
        elapsed_ms: 0,
        archived: Archived::default(),
    };
    world.apply(vec![
        Command::Bootstrap(Bootstrap {
            ledger_id: LedgerId::new("size").expect("short"),
            no_prior_charges: true,
        }),
        Command::FinishUpgrade(FinishUpgrade {
            release: limits::RELEASE,
            settled_kept: limits::SETTLED_KEPT_MAX,
            audit_kept: limits::AUDIT_RECORDS_KEPT,
        }),
        Command::OpenSession(OpenSession {
            session: WORKER,
            holder: HolderId::new("worker-1").expect("short"),
            ttl: TtlMs::MAX,
        }),
    ]);
    let terms = Arc::new(Terms::manual());
    let memory = resident_mb();
    let cpu = cpu_ms();
    for from in (0..open).step_by(PER_ENTRY as usize) {
        world.apply((from..open.min(from + PER_ENTRY)).map(submit).collect());
    }
    report("open", open, memory, cpu);
    let memory = resident_mb();
    let cpu = cpu_ms();
    let tenth = (paid / 10).max(1);
    let mut cpu_of_tenths = Vec::new();
    for from in (open..open + paid).step_by(tenth as usize) {
        let began = cpu_ms();
        let end = (open + paid).min(from + tenth);
        for from in (from..end).step_by(PER_ENTRY as usize) {
            pay(&mut world, from..end.min(from + PER_ENTRY), &terms);
        }
        cpu_of_tenths.push((cpu_ms() - began) * 1_000 / tenth);
    }
    report("paid", paid, memory, cpu);
    println!("CPU time of a paid invoice, for each tenth of them: {cpu_of_tenths:?} µs");
    println!(
        "archived: {} invoices, {} MB; the process uses {} MB",
        world.archived.invoices,
        world.archived.bytes / 1_000_000,
        resident_mb()
    );
    let cpu = cpu_ms();
    let mut bytes = Vec::new();
    let written = world.ledger.write_to(&mut bytes);
    written.expect("written to memory");
    println!(
        "snapshot: {} MB, written in {} ms of CPU time",
        bytes.len() / 1_000_000,
        cpu_ms() - cpu
    );
    let hash = world.ledger.state_hash();
    drop(world);
    let memory = resident_mb();
    let cpu = cpu_ms();
    let read = Ledger::read_from(&mut bytes.as_slice()).expect("read back");
    println!(
        "read back in {} ms of CPU time, {} MB more memory",
        cpu_ms() - cpu,
        resident_mb().saturating_sub(memory)
    );
    assert_eq!(read.state_hash(), hash, "the same state");
}

fn report(kind: &str, invoices: u64, memory: u64, cpu: u64) {
    let grown = resident_mb().saturating_sub(memory);
    let each = grown * 1_000_000 / invoices.max(1);
    println!(
        "{invoices} {kind} invoices: {grown} MB, {each} bytes each, in {} ms of CPU time",
        cpu_ms() - cpu
    );
}
