//! A bare ledger with its clock, and the commands that change an invoice. Judges nothing.

use std::cell::OnceCell;
use std::rc::Rc;

use billing_core::*;
use billing_explain::facts::InvoiceFacts;

use crate::table::Table;

pub const INVOICE: &str = "inv";
/// The invoice with which ours shares transfers.
pub const OTHER_INVOICE: &str = "other";
pub const HOUR_MS: u64 = 3_600_000;
const WALL_START_MS: u64 = 1_790_000_000_000;
/// Providers date by the second, so no two events of a story have the same date.
const COMMAND_MS: u64 = 1_100;

#[derive(Clone)]
pub struct Node {
    pub ledger: Ledger,
    pub release: u32,
    /// What an application has made of the events.
    pub table: Table,
    /// The commands that the ledger has accepted since the backup. None: there is no backup.
    pub since_backup: Option<Vec<Command>>,
    now_ms: u64,
    /// The invoice since the last command. Building it takes most of a run's time.
    facts: OnceCell<Rc<InvoiceFacts>>,
}

impl Node {
    pub fn new(release: u32) -> Self {
        let mut node = Self {
            ledger: Ledger::new(Config::default()),
            release,
            table: Table::default(),
            since_backup: None,
            now_ms: 0,
            facts: OnceCell::new(),
        };
        node.start_release(release);
        let bootstrap = Command::Bootstrap(Bootstrap {
            ledger_id: LedgerId::new("L").expect("a word"),
            no_prior_charges: true,
        });
        node.send(bootstrap).expect("an empty ledger");
        node
    }

    pub fn start_release(&mut self, release: u32) {
        self.release = release;
        let start = Command::StartRelease(FinishUpgrade {
            release,
            settled_kept: u32::MAX,
            audit_kept: u32::MAX,
        });
        self.send(start).expect("an upgrade is never refused");
    }

    /// Lets a moment pass, and returns the date of an event outside the ledger.
    pub fn next_date(&mut self) -> WallTime {
        self.now_ms += COMMAND_MS;
        WallTime(WALL_START_MS + self.now_ms)
    }

    pub fn wait(&mut self, wait_ms: u64) {
        self.now_ms += wait_ms;
        self.send(Command::Tick).expect("a tick is never refused");
    }

    pub fn send(&mut self, command: Command) -> Result<Reply, Rejection> {
        let wall = self.next_date();
        let stamp = Stamp {
            base: ClusterTime(0),
            elapsed_ms: self.now_ms,
            wall,
            wall_jumped_ms: 0,
        };
        let batch = [(Actor::new("shop").expect("a word"), command)];
        let mut applied = self.ledger.apply(stamp, &batch);
        if self.release >= release::EVENTS {
            self.announce_needs(stamp);
            self.table.follow(&self.ledger, &invoice_id());
        }
        self.facts.take();
        assert_eq!(applied.failed_self_checks, []);
        let result = applied.results.remove(0);
        if let Some(commands) = self.since_backup.as_mut().filter(|_| result.is_ok()) {
            let [(_, command)] = batch;
            commands.push(command);
        }
        result
    }

    /// Goes on with the ledger of a backup. Time does not go back.
    pub fn start_from(&mut self, backup: Self) {
        *self = Self {
            now_ms: self.now_ms,
            facts: OnceCell::new(),
            ..backup
        };
    }

    pub fn report(
        &mut self,
        news: ReportPayment,
        purpose: Option<RefundPurpose>,
    ) -> Result<Reply, Rejection> {
        self.send(match purpose {
            None => Command::ReportPayment(Box::new(news)),
            purpose @ Some(_) => Command::ReportNews(Box::new(ReportNews {
                pending_currency: None,
                news,
                day: None,
                purpose,
            })),
        })
    }

    /// Does what the leader does every few seconds, for the needs that time alone causes.
    fn announce_needs(&mut self, stamp: Stamp) {
        let news = self.ledger.unannounced(stamp.wall).flatten();
        let ids: Vec<InvoiceId> = news.map(|(id, _)| id.clone()).collect();
        if !ids.is_empty() {
            let batch = [(Actor::ledger(), Command::AnnounceNeeds(ids))];
            self.ledger.apply(stamp, &batch);
        }
    }

    /// Sends an operator's action, and confirms it if the ledger asks.
    pub fn act(&mut self, action: Action) -> Result<Reply, Rejection> {
        let act = |confirmed| {
            Command::Act(Box::new(Act {
                action: action.clone(),
                version: None,
                confirmed,
            }))
        };
        match self.send(act(false)) {
            Err(Rejection::InvalidArgument { field, .. }) if field == "confirmed" => {
                self.send(act(true))
            }
            result => result,
        }
    }

    /// Returns the invoice as `billingctl` and the web UI get it.
    pub fn facts(&self) -> Rc<InvoiceFacts> {
        let read = || {
            let view = self.ledger.invoice_view(&invoice_id());
            let message = view.map(|view| billing_proto::balance::to_wire(view, 0));
            Rc::new(message.map(InvoiceFacts::from).unwrap_or_default())
        };
        Rc::clone(self.facts.get_or_init(read))
    }

    /// Returns the invoice as its application gets it.
    pub fn own_invoice(&self) -> Option<OwnInvoiceView> {
        self.ledger.own_invoice(&invoice_id(), None).ok()
    }

    /// Undoes the newest action of this kind, which is about this entry if one is named.
    pub fn undo(&mut self, invoice: &str, kind: ActionKind, entry: Option<&str>) -> Option<()> {
        let invoice = InvoiceId::new(invoice).expect("a word");
        let journal = self.ledger.invoice_view(&invoice)?.journal?;
        let entry = entry.map(reference);
        let mut actions = journal.undoable.iter();
        let action = actions.rfind(|action| action.kind == kind && action.entry == entry)?;
        let undo = UndoAction {
            invoice,
            number: action.number,
            recorded_at: action.recorded_at,
            reason: None,
        };
        self.act(Action::Undo(undo)).ok().map(drop)
    }

    /// An operator records an entry.
    pub fn record(
        &mut self,
        invoice: &str,
        id: &str,
        kind: EntryKind,
        amount: i64,
    ) -> Result<Reply, Rejection> {
        let invoice = InvoiceId::new(invoice).expect("a word");
        let record = RecordEntry {
            amount: Some(minor(amount)),
            ..RecordEntry::new(&invoice, &reference(id), kind)
        };
        self.type_entry(record)
    }

    pub fn type_entry(&mut self, record: RecordEntry) -> Result<Reply, Rejection> {
        self.act(Action::Record {
            money: RecordMoney {
                record,
                awaited: None,
                other_invoices: Vec::new(),
            },
            day: None,
            even_if_paid: true,
        })
    }

    pub fn split(
        &mut self,
        from: &str,
        id: &str,
        to: &str,
        amount: i64,
    ) -> Result<Reply, Rejection> {
        let split = SplitPayment {
            invoice: InvoiceId::new(from).expect("a word"),
            payment: reference(id),
            to: InvoiceId::new(to).expect("a word"),
            amount: Some(minor(amount)),
        };
        self.act(Action::Split {
            split,
            even_if_unknown: false,
        })
    }

    pub fn strike(&mut self, id: &str) -> Result<Reply, Rejection> {
        self.act(Action::Strike(StrikePayment {
            invoice: invoice_id(),
            reference: reference(id),
            evidence: evidence(),
        }))
    }

    /// An operator cancels the invoice.
    pub fn cancel(&mut self) -> Result<Reply, Rejection> {
        let cancel = CancelInvoice {
            invoice: invoice_id(),
            reason: None,
        };
        self.send(Command::Act(Box::new(Act {
            action: Action::Cancel(CancelDebt::from(&cancel)),
            version: None,
            confirmed: true,
        })))
    }

    /// An operator states a debt.
    pub fn submit(
        &mut self,
        invoice: &str,
        customer: &str,
        total: i64,
    ) -> Result<Reply, Rejection> {
        let submit = SubmitInvoice {
            invoice: InvoiceId::new(invoice).expect("a word"),
            customer: CustomerId::new(customer).expect("a word"),
            amount: minor(total),
            currency: euro(),
            due_at: None,
            priority: Priority::new(0).expect("the default"),
        };
        self.send(Command::StateDebt(Box::new(StateDebt {
            correct_attempted: true,
            ..StateDebt::new(submit, Owner::Operator)
        })))
    }
}

pub fn invoice_id() -> InvoiceId {
    InvoiceId::new(INVOICE).expect("a word")
}

pub fn reference(id: &str) -> Reference {
    Reference::new(id).expect("a word")
}

pub fn minor(amount: i64) -> AmountMinor {
    let positive = u64::try_from(amount).expect("a positive amount");
    AmountMinor::new(positive).expect("a positive amount")
}

pub fn euro() -> Currency {
    Currency::new("EUR").expect("a currency")
}

pub fn evidence() -> Evidence {
    Evidence::new("seen in the books").expect("a short text")
}
