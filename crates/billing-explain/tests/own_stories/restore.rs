//! The operator who restores a backup by docs/operate/backup.md, and repeats what has happened since
//! in its order.

use billing_core::*;

use crate::judge::Verdict;
use crate::node::{HOUR_MS, evidence, invoice_id, minor, reference};
use crate::provider::{News, failure};
use crate::story::Outcome;
use crate::world::World;

impl World {
    pub fn back_up(&mut self) {
        if self.slip.is_none() {
            self.node.since_backup = None;
            self.backup = Some(self.node.clone());
            self.node.since_backup = Some(Vec::new());
        }
    }

    pub fn restore(&mut self) -> Verdict {
        // The application has stopped, and its last requests have ended.
        if self.application.late_report.is_some() {
            return Ok(());
        }
        let (Some(backup), Some(lost)) = (self.backup.take(), self.node.since_backup.take()) else {
            return Ok(());
        };
        self.node.start_from(backup);
        let restore = Command::Restore(Restore { reason: evidence() });
        self.node.send(restore).expect("a ledger with an id");
        self.node.wait(HOUR_MS);
        for command in lost {
            self.repeat(command);
        }
        // The export has each payment, also those from before the backup.
        self.deliver_all();
        for news in self.provider.delivered.clone() {
            if let News::Webhook(webhook, purpose) = news {
                let _ = self.node.report(*webhook, purpose);
            }
        }
        let allow = Command::AllowCharges(AllowCharges {
            evidence: evidence(),
        });
        self.node.send(allow).expect("a restored ledger");
        self.application.is_finished = false;
        self.is_restored = true;
        Ok(())
    }

    /// Repeats a command as the guide says. The ledger may refuse it, and must then ask.
    fn repeat(&mut self, command: Command) {
        let repeat = match command {
            Command::BeginOwnAttempt(mut begin) => {
                begin.begin.request = self.application.next_request();
                Some(Command::BeginOwnAttempt(begin))
            }
            Command::EndOwnFunction(finish) => match finish.outcome {
                OwnOutcome::Charged(_) => self.line_of(&finish.key, Outcome::Succeeds),
                OwnOutcome::Pending(_) => self.line_of(&finish.key, Outcome::Runs),
                _ => None,
            },
            Command::AnswerLookUp(found) => match found.answer {
                LookUpAnswer::Charged(_) => self.line_of(&found.key, Outcome::Succeeds),
                LookUpAnswer::Pending(_) => self.line_of(&found.key, Outcome::Runs),
                LookUpAnswer::Failed { .. } => self.line_of(&found.key, Outcome::Declined),
                LookUpAnswer::NoPayment => None,
            },
            Command::AnswerSearch(found) => match found.answer {
                SearchAnswer::One(one) => match one.status {
                    PaymentStatus::Succeeded { .. } => self.line_of(&found.key, Outcome::Succeeds),
                    PaymentStatus::Pending { .. } => self.line_of(&found.key, Outcome::Runs),
                    _ => self.line_of(&found.key, Outcome::Declined),
                },
                _ => None,
            },
            Command::Tick => None,
            other => Some(other),
        };
        if let Some(command) = repeat {
            let words = self.transcript.is_some().then(|| format!("{command:?}"));
            if let Err(refusal) = self.node.send(command) {
                self.note(|| format!("refused after the restore: {refusal}: {words:?}"));
            }
        }
    }

    /// Returns the export's line with this status, for the payment of this key.
    fn line_of(&self, key: &IdempotencyKey, outcome: Outcome) -> Option<Command> {
        let payment = self.provider.with_key(key)?;
        let status = match outcome {
            Outcome::Succeeds => PaymentStatus::Succeeded {
                amount: Some(minor(payment.amount)),
                currency: None,
            },
            Outcome::Runs => PaymentStatus::Pending {
                expected_in_ms: None,
            },
            Outcome::Declined | Outcome::DeclinedForGood => {
                PaymentStatus::Failed(failure(payment.status))
            }
        };
        let all = self
            .provider
            .delivered
            .iter()
            .chain(&self.provider.undelivered);
        let at = all.into_iter().find_map(|news| match news {
            News::Webhook(webhook, _)
                if webhook.payment.as_str() == payment.id
                    && std::mem::discriminant(&webhook.status)
                        == std::mem::discriminant(&status) =>
            {
                webhook.at
            }
            _ => None,
        });
        Some(Command::ReportPayment(Box::new(ReportPayment {
            invoice: invoice_id(),
            payment: reference(&payment.id),
            reference: Detail::new(&key.to_string()).ok(),
            at,
            is_checked: false,
            evidence: None,
            status,
        })))
    }
}
