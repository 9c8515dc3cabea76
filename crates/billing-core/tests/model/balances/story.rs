//! One random story about the invoice `inv`. Two ledgers play it, one of them with archive and
//! snapshots. This file checks what must hold after any command, even a false one.

use billing_core::*;

use crate::check::Play;

pub struct Story {
    plays: [Play; 2],
    now_s: u64,
    /// The invoice was closed before the upgrade and has not changed since. Only `reconcile` finds
    /// its object.
    closed_earlier: bool,
    /// The last token that was granted.
    pub token: u64,
    /// Each line with its answer, as `tests/stories` has them.
    pub lines: Vec<String>,
}

impl Story {
    pub fn new(release: u32) -> Self {
        let mut plays = [false, true].map(|stored| Play::new(Config::default(), release, stored));
        plays.iter_mut().for_each(Play::bootstrap);
        Self {
            plays,
            now_s: 0,
            closed_earlier: false,
            token: 0,
            lines: Vec::new(),
        }
    }

    pub fn view(&self) -> Option<InvoiceView> {
        self.plays[0].view("inv")
    }

    pub fn release(&self) -> u32 {
        self.plays[0].ledger.release_in_use()
    }

    pub fn has_balances(&self) -> bool {
        self.release() >= release::BALANCES
    }

    pub fn wait(&mut self, seconds: u64) {
        self.now_s += seconds;
        self.ask("tick");
    }

    fn ask(&mut self, line: &str) -> String {
        let now_ms = self.now_s * 1_000;
        self.lines.push(format!("{}s  {line}", self.now_s));
        let [answer, stored] = self.plays.each_mut().map(|play| play.ask(now_ms, line));
        *self.lines.last_mut().expect("just pushed") += &format!(" => {answer}");
        assert_eq!(answer, stored, "with archive and snapshots");
        assert_eq!(
            self.view(),
            self.plays[1].view("inv"),
            "with archive and snapshots"
        );
        if let Some(token) = answer.strip_prefix("token ") {
            let token = token
                .split(',')
                .next()
                .and_then(|number| number.parse().ok());
            self.token = token.expect("a number");
        }
        answer
    }

    /// Applies the command. False: the ledger has refused it.
    pub fn say(&mut self, line: &str) -> bool {
        let before = self.view();
        let accepted = !self.ask(line).starts_with("refused");
        let after = self.view();
        assert!(
            accepted || after == before,
            "a refusal has changed the invoice"
        );
        let verb = line.split(' ').nth(1).expect("a name and a verb");
        if [
            "records", "reports", "strikes", "marks", "cancels", "revokes", "states", "splits",
            "undoes", "amends", "accepts", "hears",
        ]
        .contains(&verb)
        {
            self.ask(line);
            assert_eq!(self.view(), after, "a repeat has changed the invoice");
            self.lines.pop();
        }
        let status = |view: &Option<InvoiceView>| view.as_ref().map(|view| view.status);
        self.closed_earlier =
            !self.has_balances() || (self.closed_earlier && status(&before) == status(&after));
        if let Some(after) = after.filter(|_| self.has_balances()) {
            self.check(&after);
            let due = before.map_or(0, |view| view.balance.due);
            let is_refund = line.contains("records refund");
            assert!(
                !is_refund || after.balance.due <= due,
                "a refund has raised what is due"
            );
            if accepted && let Some((_, amount)) = line.split_once(" charging ") {
                assert_eq!(amount, due.to_string(), "an attempt is not for what is due");
            }
        }
        accepted
    }

    /// Applies a command that the ledger must accept.
    pub fn tell(&mut self, line: &str) {
        assert!(self.say(line), "a true report is refused");
    }

    fn check(&self, view: &InvoiceView) {
        for play in &self.plays {
            let listed = play.ledger.objects_to_close(None, None, 10).rows;
            let closing = view.object.iter().filter(|_| view.closing_object);
            assert!(
                listed.iter().map(|row| &row.object).eq(closing),
                "listed: {listed:?}"
            );
        }
        let balance = view.balance;
        if matches!(view.status, InvoiceStatus::Paid | InvoiceStatus::Cancelled) {
            assert_eq!(
                (balance.due, balance.to_refund),
                (0, 0),
                "closed with {balance:?}"
            );
            assert!(
                view.object.is_none() || view.closing_object || self.closed_earlier,
                "closed with a payable object"
            );
        }
        assert!(
            view.status != InvoiceStatus::Review || view.next_step.is_some(),
            "a review without a next step"
        );
        let needs_person =
            balance.to_refund > 0 || view.entries.iter().any(|entry| entry.in_question);
        if needs_person && view.open_attempt.is_none() {
            assert_eq!(view.status, InvoiceStatus::Review, "{balance:?}");
        }
    }
}
