//! Puts the ledger's answers and its state into the words of a story.

use super::*;

impl Play {
    pub(super) fn look(&self, id: &str) -> String {
        let Some(view) = self.view(id) else {
            return "nothing".into();
        };
        let mut seen = view.status.to_string();
        if let Some(lease) = &view.lease {
            seen += &format!(
                ", {} holds token {}",
                lease.holder,
                lease.token.0 - self.base_token
            );
        }
        if let Some(attempt) = &view.open_attempt {
            seen += &format!(", attempt {} {:?}", attempt.number, attempt.state);
        }
        if let Some(review) = view.review {
            seen += &format!(", {review}");
        }
        if view.next_try_in_ms > 0 {
            seen += &format!(", next try in {} ms", view.next_try_in_ms);
        }
        if let Some(reason) = &view.reason {
            seen += &format!(", because {reason}");
        }
        seen
    }

    /// The status, the sums that are not 0, and what a worker must cancel.
    pub fn balance(&self, id: &str) -> String {
        let view = self.view(id).expect("a known invoice");
        let sums = [
            ("owed", view.balance.owed),
            ("credited", view.balance.credited),
            ("paid", view.balance.paid),
            ("refunded", view.balance.refunded),
            ("disputed", view.balance.disputed),
            ("due", view.balance.due),
            ("gap", view.balance.gap),
            ("to refund", view.balance.to_refund),
        ];
        let mut seen = view.status.to_string();
        for (name, sum) in sums.into_iter().filter(|(_, sum)| *sum > 0) {
            seen += &format!(", {name} {sum}");
        }
        if view.attempt_outdated {
            seen += ", outdated";
        }
        if let Some(object) = view.object.filter(|_| view.closing_object) {
            seen += &format!(", closing {object}");
        }
        seen
    }

    pub(super) fn next_step(&self, id: &str) -> String {
        let Some(step) = self.view(id).expect("a known invoice").next_step else {
            return "none".into();
        };
        let mut seen = format!("{:?} {}", step.kind, step.amount);
        seen.extend(step.entry.map(|entry| format!(", {entry}")));
        seen.extend(step.other_invoice.map(|other| format!(", {other}")));
        seen
    }

    /// The actions that an operator can undo, each with its number. `!`: the undo asks first.
    pub(super) fn undoable(&self, id: &str) -> String {
        let describe = |action: &UndoableAction| {
            let number = self.story_number(id, action);
            let mut seen = format!("{number} {}", action.kind.word());
            seen.extend(action.entry.as_ref().map(|entry| format!(" {entry}")));
            seen.extend(action.warning.map(|_| "!"));
            seen
        };
        let journal = self.view(id).and_then(|view| view.journal);
        let each: Vec<String> = journal
            .expect("a journal")
            .undoable
            .iter()
            .map(describe)
            .collect();
        format!("[{}]", each.join("; "))
    }

    /// The sum of each day's dated movements of an invoice in memory. The story begins on day 0.
    pub fn movements(&self, id: &str) -> String {
        const DAY_MS: u64 = 86_400_000;
        let listed = self
            .ledger
            .movements_of(&MovementFilter::default(), &invoice(id));
        let mut days = BTreeMap::<u64, i64>::new();
        for movement in listed.expect("an invoice with money").movements {
            let Some(EntryDate { at, .. }) = movement.date else {
                continue;
            };
            *days.entry((at.0 - WALL_START_MS) / DAY_MS).or_default() += movement.amount;
        }
        let each: Vec<String> = days
            .iter()
            .map(|(day, sum)| format!("day {day}: {sum}"))
            .collect();
        each.join(", ")
    }

    /// The method of the order, and the former payers.
    pub(super) fn payer(&self, id: &str) -> String {
        let view = self.view(id).expect("a known invoice");
        let mut seen = view.order.map_or("no order".into(), |order| {
            order
                .method
                .map_or("default".into(), |method| method.to_string())
        });
        let former = view.extension.former_payers.into_iter().flatten();
        seen.extend(
            former.map(|payer| format!(", formerly {} of {:?}", payer.customer, payer.owner)),
        );
        seen
    }

    pub(super) fn entries(&self, id: &str) -> String {
        let describe = |entry: &EntryView| {
            let mut seen = format!("{} {} {}", entry.kind.word(), entry.id, entry.amount);
            if let Some(at) = entry.at {
                seen += &format!(" at {}s", (at.0 - WALL_START_MS) / 1_000);
            }
            let marks = [
                (entry.own, " own"),
                (entry.test, " test"),
                (entry.struck, " struck"),
                (entry.in_question, " in question"),
                (entry.counted_by_source, " counted"),
            ];
            seen.extend(marks.iter().filter(|(set, _)| *set).map(|(_, mark)| *mark));
            seen
        };
        let view = self.view(id).expect("a known invoice");
        let each: Vec<String> = view.entries.iter().map(describe).collect();
        each.join("; ")
    }

    /// Reads `objects to close`, which may name an account and the invoice to continue `after`.
    pub(super) fn objects_to_close(&self, words: &[&str]) -> String {
        let account = words.contains(&"at").then(|| account(words));
        let from = after(words, "after").map(invoice);
        let listed = self
            .ledger
            .objects_to_close(account.as_ref(), from.as_ref(), 100);
        let each = listed
            .rows
            .iter()
            .map(|row| format!("{} {}", row.object, row.key));
        format!("[{}]", each.collect::<Vec<_>>().join("; "))
    }

    pub(super) fn mode(&self) -> String {
        let mode = match (self.ledger.is_live(), self.ledger.has_test_attempts()) {
            (false, false) => "none",
            (false, true) => "test",
            (true, false) => "live",
            (true, true) => "live, with test attempts",
        };
        mode.into()
    }

    /// The lease events from this record on, counted from the bootstrap.
    pub(super) fn events(&self, from: &str) -> String {
        let from: u64 = from.parse().expect("an index");
        match self.ledger.lease_events(from + 1, 100) {
            Ok(heard) => {
                let each: Vec<String> = heard
                    .events
                    .iter()
                    .map(|event| {
                        let token = event.token.0 - self.base_token;
                        format!("{} {} {token} {}", event.what, event.invoice, event.holder)
                    })
                    .collect();
                format!("[{}], next {}", each.join("; "), heard.next_index - 1)
            }
            Err(refused) => format!("refused: {refused}"),
        }
    }

    /// The result in the words of a story.
    pub(super) fn words(&self, result: &Result<Reply, Rejection>) -> String {
        let token = |token: FencingToken| token.0.saturating_sub(self.base_token);
        let attempt = |attempt: &ChargeAttempt| {
            let over = if attempt.taken_over {
                ", taken over"
            } else {
                ""
            };
            let object = attempt
                .provider_object
                .as_ref()
                .map_or(String::new(), |object| format!(", {object}"));
            format!(
                "{} within {} ms{over}{object}",
                attempt.idempotency_key, attempt.send_within_ms
            )
        };
        match result {
            Err(refused) => format!("refused: {}", self.small(&refused.to_string())),
            Ok(reply) => match reply {
                Reply::Bootstrapped { ledger_id } => format!("bootstrapped {ledger_id}"),
                Reply::Restored { ledger_id } => format!("restored {ledger_id}"),
                Reply::Session(view) => match view.expires_in_ms {
                    Some(expires) => format!("session for {expires} ms"),
                    None => "session without a deadline".into(),
                },
                Reply::SessionClosed { was_open } => {
                    if *was_open { "closed" } else { "was not open" }.into()
                }
                Reply::Leased(leased) => match &leased.open_attempt {
                    Some(open) => format!(
                        "token {}, attempt {} {:?}",
                        token(leased.lease.token),
                        open.number,
                        open.state
                    ),
                    None => format!("token {}", token(leased.lease.token)),
                },
                Reply::Queued => "queued".into(),
                Reply::WaiterWithdrawn { was_waiting } => if *was_waiting {
                    "withdrawn"
                } else {
                    "was not waiting"
                }
                .into(),
                Reply::Renewed(lease) => format!("renewed for {} ms", lease.expires_in_ms),
                Reply::Released { was_current } => if *was_current {
                    "released"
                } else {
                    "was not current"
                }
                .into(),
                Reply::Claimed(claimed) => {
                    let each: Vec<String> = claimed
                        .leased
                        .iter()
                        .map(|one| {
                            let id = &one.lease.invoice;
                            let amount = one.bill.amount;
                            let submitted = self.view(id.as_str()).and_then(|view| view.bill);
                            let claimed = format!("{id}:{}", token(one.lease.token));
                            if submitted.is_some_and(|bill| bill.amount == amount) {
                                claimed
                            } else {
                                format!("{claimed} charging {amount}")
                            }
                        })
                        .collect();
                    let next = claimed
                        .next_due_in_ms
                        .map_or(String::new(), |next| format!(", next in {next} ms"));
                    format!("claimed [{}]{next}", each.join(" "))
                }
                Reply::Submitted { unchanged } => {
                    if *unchanged { "unchanged" } else { "submitted" }.into()
                }
                Reply::Status { status } => status.to_string(),
                Reply::Begun(begun) => attempt(begun),
                Reply::Attached { object } => format!("attached {object}"),
                Reply::ForceReleased { was_leased, status } => {
                    format!(
                        "{}, {status}",
                        if *was_leased {
                            "forced"
                        } else {
                            "was not leased"
                        }
                    )
                }
                Reply::Corrected => "corrected".into(),
                Reply::RecordNeeded => "record needed".into(),
                Reply::Permitted(permission) => {
                    own_charge::permission_in_words(permission, token(permission.token))
                }
                Reply::OwnChargeState(state) => own_charge::state_in_words(state),
                Reply::OwnInvoice(invoice) => own_invoice::in_words(invoice),
                Reply::Done => "done".into(),
                Reply::Each(results) => {
                    let each: Vec<String> =
                        results.iter().map(|result| self.words(result)).collect();
                    format!("[{}]", each.join("; "))
                }
            },
        }
    }

    /// Replaces tokens in the text by their number since the bootstrap.
    fn small(&self, text: &str) -> String {
        text.split(' ')
            .map(|word| {
                let digits = word.trim_end_matches(',');
                match digits.parse::<u64>() {
                    Ok(number) if self.base_token > 0 && number > self.base_token => {
                        word.replace(digits, &(number - self.base_token).to_string())
                    }
                    Ok(_) | Err(_) => word.to_owned(),
                }
            })
            .collect::<Vec<_>>()
            .join(" ")
    }
}
