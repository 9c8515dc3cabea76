//! The operator makes a mistake about money, notices it later, and *mends* it with an undo or a
//! correction.
//!
//! A mistake changes no true debt, so the judge expects the same end as without it. No mistake
//! tells billingd to charge more than is owed: no program could notice that.

use anyhow::Result;
use billing_client::Client;
use billing_client::v1::{self, ActionKind, EntryKind, InvoiceStatus, NextStepKind};
use tokio::sync::oneshot;

use super::operator::{self, Manner, Request};
use crate::record::RunRecord;
use crate::world::World;

/// What the operator does by mistake.
#[derive(Debug, Clone)]
pub enum Mistake {
    /// Records a transfer that never came. With an amount of 0, marks the invoice as paid by it.
    Transfer {
        id: String,
        amount: u64,
    },
    /// Types too high an amount for a real transfer.
    Amount {
        id: String,
        typed: u64,
        real: u64,
    },
    CreditNote {
        id: String,
        amount: u64,
    },
    /// Gives a part of a PAID invoice's payment, or of an overpayment, to this invoice.
    Split {
        to: String,
        most: u64,
    },
    /// Strikes the newest entry of a PAID invoice.
    Strike,
    Cancel,
    /// Keeps a payment that is to be refunded.
    Keep {
        key: String,
    },
}

impl Mistake {
    /// Returns the wrong request, and the kind of action that the ledger must then offer to undo.
    /// `None`: the invoice gives no occasion for this mistake.
    fn request(&self, shown: &v1::InvoiceBalance) -> Option<(Request, ActionKind)> {
        let is_paid = shown.invoice.as_ref()?.status() == InvoiceStatus::Paid;
        let balance = shown.balance.as_ref()?;
        let mut entries = balance.entries.iter().filter(|entry| !entry.struck);
        match self.clone() {
            Mistake::Transfer { id, amount: 0 } => {
                Some((Request::transfer(id, 0), ActionKind::MarkPaid))
            }
            Mistake::Transfer { id, amount }
            | Mistake::Amount {
                id, typed: amount, ..
            } => Some((Request::transfer(id, amount), ActionKind::Transfer)),
            Mistake::CreditNote { id, amount } => {
                let kind = EntryKind::CreditNote;
                Some((Request::Record { id, kind, amount }, ActionKind::CreditNote))
            }
            Mistake::Split { to, most } => {
                let payment = entries.find(|entry| {
                    let is_money_in =
                        [EntryKind::Payment, EntryKind::Transfer].contains(&entry.kind());
                    is_money_in && !entry.own && entry.moved_minor == 0
                })?;
                let spare = if is_paid {
                    payment.amount_minor
                } else {
                    payment.amount_minor.min(balance.to_refund_minor)
                };
                let split = Request::Split {
                    payment: payment.entry_id.clone(),
                    to,
                    amount: most.min(spare.unsigned_abs()),
                };
                (spare > 0).then_some((split, ActionKind::Split))
            }
            Mistake::Strike => {
                // The strike of a share is an action on the invoice of its payment.
                let entry = entries.rfind(|entry| entry.split_from.is_empty())?;
                is_paid.then(|| (Request::Strike(entry.entry_id.clone()), ActionKind::Strike))
            }
            Mistake::Cancel => Some((Request::CancelByMistake, ActionKind::Cancellation)),
            Mistake::Keep { key } => {
                let refunds = [NextStepKind::Refund, NextStepKind::KeepOrRefund];
                let step = shown.next_step.as_ref()?;
                let entry = step.entry_id.clone();
                refunds
                    .contains(&step.kind())
                    .then_some((Request::Confirm { key, entry }, ActionKind::Keep))
            }
        }
    }
}

/// A mistake that the operator has begun to make, and has not finished mending.
pub struct OpenMistake {
    /// The debt's index in `Shop::debts`.
    pub debt: usize,
    /// The number of audit records before the mistake.
    pub records_before: u64,
    notice: Option<oneshot::Sender<()>>,
    mended: oneshot::Receiver<Vec<Request>>,
    requests: Option<Vec<Request>>,
}

impl OpenMistake {
    /// Starts the operator's task. It makes the mistake at once, and mends it after
    /// [`OpenMistake::notice`].
    pub fn start(world: &World, debt: usize, invoice: &str, mistake: Mistake) -> Result<Self> {
        let (notice, noticed) = oneshot::channel();
        let record = world.record.clone();
        let invoice = invoice.to_owned();
        let mended = world.start_as_operator(async move |client| {
            let desk = Desk {
                client,
                record,
                invoice,
            };
            let made = desk.make(&mistake).await;
            // An error means that the run has ended.
            let _ = noticed.await;
            desk.mend(mistake, made).await
        })?;
        Ok(OpenMistake {
            debt,
            records_before: world.records().len() as u64,
            notice: Some(notice),
            mended,
            requests: None,
        })
    }

    /// Lets the operator begin to mend the mistake.
    pub fn notice(&mut self) {
        if let Some(notice) = self.notice.take() {
            let _ = notice.send(());
        }
    }

    /// Whether the operator's task has ended.
    pub fn is_mended(&mut self) -> bool {
        if let Ok(requests) = self.mended.try_recv() {
            self.requests = Some(requests);
        }
        self.requests.is_some()
    }

    /// Returns the requests that have mended the mistake.
    pub fn into_requests(self) -> Vec<Request> {
        self.requests.unwrap_or_default()
    }
}

/// A wrong request that the ledger has applied.
struct MadeMistake {
    request: Request,
    manner: Manner,
    action: v1::UndoableAction,
}

/// The operator at work on one invoice.
struct Desk {
    client: Client,
    record: RunRecord,
    invoice: String,
}

impl Desk {
    /// `None`: there was no occasion, or the ledger has refused the request.
    async fn make(&self, mistake: &Mistake) -> Option<MadeMistake> {
        let shown = self.read().await?;
        let (request, kind) = mistake.request(&shown)?;
        let before = shown.journal?;
        let manner = Manner {
            version: Some(before.version),
            confirms: true,
        };
        self.send(&request, manner).await;
        let undoable = self.read().await?.journal?.undoable;
        let is_new = |action: &v1::UndoableAction| {
            before
                .undoable
                .iter()
                .all(|known| known.number != action.number)
        };
        // A transfer of a row's whole rest marks the invoice as paid.
        let is_of_kind = |action: &v1::UndoableAction| {
            action.kind() == kind
                || (kind, action.kind()) == (ActionKind::Transfer, ActionKind::MarkPaid)
        };
        let action = undoable
            .into_iter()
            .find(|action| is_of_kind(action) && is_new(action))?;
        Some(MadeMistake {
            request,
            manner,
            action,
        })
    }

    /// Sends the undo or the correction. Then a late copy of the wrong request arrives, which
    /// must change nothing. Returns the requests that state the true facts.
    async fn mend(&self, mistake: Mistake, made: Option<MadeMistake>) -> Vec<Request> {
        let requests = match (mistake, &made) {
            (Mistake::Amount { id, real, .. }, _) => {
                let correct = Request::Correct {
                    id: id.clone(),
                    amount: real,
                };
                // One of the two applies, whether the ledger has the wrong amount or no entry.
                vec![correct, Request::transfer(id, real)]
            }
            (_, Some(made)) => vec![Request::Undo(made.action.clone())],
            (_, None) => Vec::new(),
        };
        for request in &requests {
            self.send(request, Manner::COMMAND).await;
        }
        if let Some(made) = made {
            // The ledger knows an entry or a split again by its id, and any other copy by its
            // version.
            let has_id = matches!(made.request, Request::Record { .. } | Request::Split { .. });
            let copy = Manner {
                version: made.manner.version.filter(|_| !has_id),
                confirms: false,
            };
            self.send(&made.request, copy).await;
        }
        requests
    }

    async fn read(&self) -> Option<v1::InvoiceBalance> {
        let invoices = vec![self.invoice.clone()];
        operator::read(self.client.clone(), invoices).await.pop()?
    }

    async fn send(&self, request: &Request, manner: Manner) {
        let client = self.client.clone();
        let record = self.record.clone();
        request
            .clone()
            .send_until_answered(client, record, self.invoice.clone(), manner)
            .await;
    }
}
