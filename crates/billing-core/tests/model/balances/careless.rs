//! Random commands with false amounts, ids and outcomes, also across the upgrade. Whatever they
//! leave behind, an operator must be able to clear it away and have the invoice charged.

use billing_core::*;

use super::story::Story;
use crate::dice::Dice;

pub fn play(story: &mut Story, dice: &mut Dice) {
    let is_row = dice.percent(30);
    let has_application = dice.percent(40);
    if dice.percent(80) {
        story.say("op submits inv of 80");
    }
    let has_debts = dice.percent(50);
    if has_debts && dice.percent(60) {
        story.say("op submits two of 40");
    }
    for _ in 0..dice.between(5, 50) {
        if story.release() < limits::RELEASE && dice.percent(8) {
            story.say(&format!("op upgrades to {}", dice.between(3, 5)));
        } else if has_debts && dice.percent(30) {
            story.say(&draw_about_debts(dice));
        } else if story.release() >= release::JOURNAL && dice.percent(25) {
            story.say(&draw_about_journal(story, dice));
        } else if dice.percent(8) {
            story.wait(*dice.pick(&[2, 100, 5_000]));
        } else if has_application && story.has_balances() && dice.percent(20) {
            let line = *dice.pick(&[
                "app requests inv of 80 by pm_1",
                "app requests inv of 80 by pm_2 alone",
                "app requests inv of 80 by pm_1 after 1",
                "app offers inv lookup",
            ]);
            story.say(line);
        } else {
            let line = draw(story, dice, is_row);
            story.say(&line);
        }
    }
    story.say("op upgrades to 5");
    clear_and_charge(story);
}

fn draw(story: &Story, dice: &mut Dice, is_row: bool) -> String {
    let current = story.view();
    let view = current.as_ref();
    let token = story.token;
    let attempt = view.and_then(|view| view.open_attempt.as_ref());
    let last = view.map_or(0, |view| u64::from(view.attempts));
    let number = match attempt {
        Some(attempt) if dice.percent(80) => u64::from(attempt.number),
        _ => dice.between(1, last + 1),
    };
    let ids = ["pi_1", "pi_2", "ch_1", "t1"];
    let id = *dice.pick(&ids);
    let object = *dice.pick(&ids[..2]);
    let of = *dice.pick(&[
        "",
        "",
        "",
        "of 80",
        "of 80",
        "of 40",
        "of 40",
        "of 10",
        "of 100",
        "of 80 in USD",
    ]);
    let held = format!("with token {}", if dice.percent(70) { token } else { 0 });
    let nth = dice.between(1, 2);
    // Random commands alone would seldom reach an attempt with an object.
    if dice.percent(35) {
        let due = view.map_or(80, |view| view.balance.due.max(1));
        let begin = format!(
            "ana begins inv with token {token} print order: {}",
            dice.pick(&["lookup", ""])
        );
        return match (view.and_then(|view| view.lease.as_ref()), attempt) {
            (None, _) => "ana acquires inv for 60s".into(),
            (Some(_), None) if story.has_balances() => format!("{begin} charging {due}"),
            (Some(_), None) => begin,
            (Some(_), Some(_)) if dice.percent(50) => {
                format!("ana attaches {object} to inv {held}")
            }
            (Some(_), Some(_)) => {
                let outcomes = [
                    "declined no object waits 1s",
                    "declined no object waits never",
                    "declined no unmade waits 1s",
                    "declined no",
                    "pending 1h",
                    "found none",
                    "undecided",
                ];
                format!("ana settles inv/{number} {held} {}", dice.pick(&outcomes))
            }
        };
    }
    match dice.below(if is_row { 22 } else { 18 }) {
        0 => format!("hook records payment {id} {of} on inv"),
        1 => format!("ana records payment {id} {of} on inv attempt {number} {held}"),
        2 => format!("ana settles inv/{number} {held} charged {id} {of}"),
        3 => format!("op records transfer {id} {of} on inv"),
        4 => format!("op records credit cn{nth} {of} on inv"),
        5 => format!("hook records refund re_{nth} {of} from {id} on inv"),
        6 => format!("hook records dispute du_{nth} {of} from {id} on inv"),
        7 => format!(
            "op strikes {} of inv",
            dice.pick(&[id, id, "cn1", "re_1", "du_1"])
        ),
        8 => format!("op marks inv paid by {id}"),
        9 => format!("op {} inv", dice.pick(&["cancels", "revokes"])),
        10 | 11 => format!("op {} inv", dice.pick(&["requeues", "retries"])),
        12 => format!("op resolves inv/{number} charged {id} {of}"),
        13 => format!("op resolves inv/{number} not charged"),
        14 => format!("ana settles inv/{number} {held} cancelled {object}"),
        15 => format!("op forgets {object} of inv"),
        16 => format!("op corrects inv of {}", dice.pick(&[80, 80, 40])),
        17 => format!("ana begins inv {held} charging {}", dice.pick(&[80, 40])),
        _ => format!(
            "db reports inv of {} {} {}",
            dice.pick(&[80, 80, 40, 10]),
            dice.pick(&["", "", "remainder", "closed"]),
            dice.pick(&[
                "",
                "",
                "counting t1",
                "counting pi_1",
                "counting ch_1/t1/pi_1"
            ]),
        ),
    }
}

/// A command of release 4, or one on a second invoice of the customer.
fn draw_about_debts(dice: &mut Dice) -> String {
    let (one, other) = *dice.pick(&[("inv", "two"), ("two", "inv")]);
    let id = *dice.pick(&["ch_1", "t1"]);
    let amount = *dice.pick(&[10, 40, 80, 120]);
    let who = *dice.pick(&["op", "app"]);
    let nth = dice.between(1, 2);
    match dice.below(12) {
        0 | 1 => format!("{who} states {one} of {amount} late replacing {nth}"),
        2 => format!("{who} states {one} of 80 to ben late replacing {nth} formerly cus-1"),
        3 => format!("op records transfer {id} of {amount} on {one} awaiting {who}"),
        4 => format!(
            "op records {} on {one} awaiting {who}",
            dice.pick(&["transfer t1", "credit cn1", "credit cn1 of 10"])
        ),
        5 => format!("op records payment pi_1 of {amount} on {one} attempt {nth} awaiting {who}"),
        6 => format!("hook records payment {id} of {amount} on {one} listing {other}"),
        7 | 8 => format!(
            "op splits {id} on {one} to {other} {}",
            dice.pick(&["", "giving 10", "giving 40"])
        ),
        9 => format!("hook records dispute du_{nth} of {amount} from {id} on {one}"),
        10 => format!("op strikes {id} of two"),
        _ => format!("op revokes {one} even if unknown"),
    }
}

/// A command of release 5.
fn draw_about_journal(story: &Story, dice: &mut Dice) -> String {
    let id = *dice.pick(&["pi_1", "ch_1", "t1"]);
    let amount = *dice.pick(&[10, 40, 80, 120]);
    let nth = dice.between(1, 2);
    let confirmed = *dice.pick(&["", "confirmed"]);
    let journal = story.view().and_then(|view| view.journal);
    let undoable = journal.map(|journal| journal.undoable).unwrap_or_default();
    match dice.below(16) {
        0..=4 if !undoable.is_empty() => {
            let number = dice.pick(&undoable).number;
            format!("clerk undoes {number} on inv {confirmed}")
        }
        0..=5 => format!("clerk records transfer {id} of {amount} on inv {confirmed}"),
        6 => {
            let entry = dice.pick(&[id, id, "cn1", "re_1"]).to_owned();
            format!("clerk amends {entry} on inv to {amount} {confirmed}")
        }
        7 => format!("clerk records credit cn{nth} of {amount} on inv meant"),
        8 => format!("clerk records refund re_{nth} of {amount} from {id} on inv"),
        9 => format!("clerk splits {id} on inv to two giving {amount} unknown {confirmed}"),
        10 => format!(
            "clerk explains re_{nth} on inv as {}",
            dice.pick(&["gift", "overpayment"])
        ),
        11 => "clerk accepts rules on inv".into(),
        12 => format!("hook hears opened du_{nth} of {amount} from {id} on inv"),
        13 => format!("hook hears won du_{nth} from {id} on inv"),
        14 => format!("hook hears returned re_{nth} from {id} on inv"),
        _ => format!(
            "hook hears {} from {id} on inv",
            dice.pick(&["debit", "failed"])
        ),
    }
}

fn clear_and_charge(story: &mut Story) {
    story.wait(10_000);
    story.say("op submits inv of 80");
    for id in ["ch_1", "t1", "pi_1"] {
        story.say(&format!("op strikes {id} of two"));
    }
    let view = story.view().expect("submitted");
    if let Some(attempt) = view.open_attempt {
        story.say(&format!("op resolves inv/{} not charged", attempt.number));
    }
    for entry in view.entries.iter().rev() {
        story.say(&format!("op strikes {} of inv", entry.id));
    }
    if let Some(object) = story.view().and_then(|view| view.object) {
        story.say(&format!("op forgets {object} of inv"));
    }
    // The question about an upgrade rests while both rules give the same sums.
    for _ in 0..2 {
        story.say("clerk accepts rules on inv");
        story.say("op requeues inv");
    }
    story.say("op retries inv");
    let view = story.view().expect("submitted");
    if let (Some(Owner::Api), Some(bill)) = (view.stated.map(|stated| stated.owner), view.bill) {
        story.say(&format!(
            "app requests inv of {} to {} by pm_3",
            bill.amount, bill.customer
        ));
    }
    story.say("ana acquires inv for 60s");
    let view = story.view().expect("submitted");
    let held = format!("with token {}", story.token);
    let number = view.attempts + 1;
    assert!(
        view.balance.due > 0,
        "nothing is due, although no entry counts"
    );
    story.say(&format!(
        "ana begins inv {held} print order: charging {}",
        view.balance.due
    ));
    story.say(&format!("ana attaches pi_new to inv {held}"));
    let object = story.view().and_then(|view| view.object);
    assert_eq!(
        object,
        ObjectId::new("pi_new").ok(),
        "the invoice is stranded"
    );
    story.say(&format!("ana settles inv/{number} {held} charged pi_new"));
    let status = story.view().map(|view| view.status);
    assert_eq!(status, Some(InvoiceStatus::Paid), "the invoice is stranded");
}
