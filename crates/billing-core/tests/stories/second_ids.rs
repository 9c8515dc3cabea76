//! Two ids of one payment, as Stripe's `pi_` and `ch_`, and the cause of each question.

use billing_core::OwnChargeState;

use crate::check::{Play, check};
use crate::early_news::empty;
use crate::order_of_news::each_order;
use crate::reversals::{DAY_MS, end, is_charged_again, paid, tell};

const SECOND: &str = "web tells inv C1 succeeded of 80 ref 1 dated 0s";
const RETURNED: &str = "web tells inv C1 returned R1 of 80 ref 1 dated 2d";
const JOIN: &str = "clerk judges C1 on inv is P1";
const PAID: &str = "PAID, owed 80, paid 80; finished";
const ASKED: &str = "REVIEW, owed 80, paid 80; question";
const LOST: &str = "FAILED, owed 80, disputed 80, due 80; money_returned";

#[test]
fn a_second_id_adds_no_money_until_a_person_says_that_it_is_another_payment() {
    let mut play = paid();
    tell(
        &mut play,
        &[
            SECOND,
            SECOND,
            "op resolves inv/1 charged P1",
            "op resolves inv/1 charged C1",
        ],
    );
    assert_eq!(end(&play), ASKED);
    assert_eq!(play.questions("inv"), "C1 SecondId");
    assert_eq!(play.movements("inv"), "day 0: 80");
    tell(&mut play, &["clerk judges C1 on inv is standing", SECOND]);
    let overpaid = "REVIEW, owed 80, paid 160, to refund 80; question";
    assert_eq!(end(&play), overpaid);
    assert_eq!(play.movements("inv"), "day 0: 160");
}

#[test]
fn a_late_look_up_may_show_the_payment_of_a_later_attempt_under_a_second_id() {
    let mut play = empty(false);
    play.ask(0, "ana asks inv of 80 looks 1s window 1s");
    play.ask(0, "ana finishes inv/1 unknown ended token 1");
    play.ask(DAY_MS, "ben asks inv of 80 looks 1s");
    play.ask(DAY_MS, "op resolves inv/1 not charged confirmed");
    play.ask(DAY_MS, "ana asks inv of 80");
    play.ask(DAY_MS, "ana finishes inv/2 charged id P1 token 2");
    play.ask(DAY_MS, "ben answers inv/1 charged id C1");
    assert_eq!(play.questions("inv"), "C1 MayHaveOtherId");
    let state = play.own_invoice("inv").state;
    assert!(matches!(
        state,
        OwnChargeState::WithNextCall { to_refund: 0, .. }
    ));
    play.ask(DAY_MS, JOIN);
    assert_eq!(end(&play), PAID);
}

#[test]
fn a_payment_that_runs_under_its_second_id_can_be_ended_after_the_join() {
    let mut play = paid();
    tell(
        &mut play,
        &[
            "web tells inv C1 succeeded of 80 dated 3d",
            "web tells inv C1 returned R1 of 80 dated 2d",
            JOIN,
        ],
    );
    assert!(is_pending(&play));
    tell(&mut play, &["web tells inv C1 failed checked"]);
    assert!(!is_pending(&play));
}

fn is_pending(play: &Play) -> bool {
    let collection = play.view("inv").unwrap().collection.unwrap();
    !collection.own_charge.unwrap().pending.is_empty()
}

#[test]
fn a_payment_that_an_attempt_has_claimed_is_offered_to_no_other_invoice() {
    check(
        "from release 9
         0s  ana asks inv of 80 window 1s         => L.1.inv of 80 within 1000 ms, token 1
         0s  ana finishes inv/1 unknown token 1   => unknown: L.1.inv of ana, look up in 301000 ms
         0s  ben asks other of 30                 => L.1.other of 30 within 60000 ms, token 2
         0s  ben finishes other/1 declined token 2 => not before 60000 ms
         1s  ana changes inv transfer T1 of 50    => unknown: L.1.inv of ana, look up in 300000 ms; 30 due
         1s  web tells inv P1 succeeded of 80     => unknown: L.1.inv of ana, look up in 300000 ms
         1s  case of other                        => question
         2s  web tells inv P1 succeeded of 80 ref 1 => paid by T1
         2s  case of other                        => awaits its application",
    );
}

#[test]
fn joined_ids_have_the_returns_of_both_whenever_those_come() {
    for first in [SECOND, RETURNED] {
        each_order(&mut [SECOND, RETURNED, JOIN], 0, &mut |order| {
            let mut play = paid();
            tell(&mut play, &[first]);
            tell(&mut play, order);
            tell(
                &mut play,
                &[SECOND, "web tells inv P1 returned R1 of 80 dated 2d"],
            );
            assert_eq!(end(&play), LOST, "{order:#?}");
            tell(&mut play, &["web tells inv C1 reversed R1 dated 3d"]);
            assert_eq!(end(&play), PAID, "{order:#?}");
        });
    }
}

#[test]
fn ids_without_a_reference_can_be_joined_in_either_direction() {
    for join in [JOIN, "clerk judges P1 on inv is C1"] {
        let mut play = paid();
        tell(&mut play, &["web tells inv C1 returned R1 of 80 dated 2d"]);
        assert_eq!(play.questions("inv"), "C1 MayHaveOtherId");
        tell(&mut play, &[join, join]);
        assert_eq!(end(&play), LOST);
        assert!(is_charged_again(&mut play));
    }
}

#[test]
fn a_refund_under_an_unknown_id_shows_no_sum_to_refund() {
    let mut play = paid();
    tell(&mut play, &["web tells inv C1 refunded F1 of 30 dated 2d"]);
    assert_eq!(play.questions("inv"), "C1 MayHaveOtherId");
    assert!(!end(&play).contains("to refund"), "{}", end(&play));
}

#[test]
fn an_undone_join_asks_again() {
    let mut play = paid();
    tell(&mut play, &[SECOND, JOIN]);
    assert_eq!(end(&play), PAID);
    let journal = play.view("inv").unwrap().journal.unwrap();
    let number = play.story_number("inv", journal.undoable.last().unwrap());
    tell(&mut play, &[&format!("clerk undoes {number} on inv")]);
    assert_eq!(end(&play), ASKED);
    assert_eq!(play.questions("inv"), "C1 SecondId");
}

#[test]
fn money_that_goes_back_under_a_struck_id_is_a_question() {
    let strike = "clerk strikes C1 of inv";
    each_order(&mut [strike, RETURNED], 0, &mut |order| {
        for (answer, expected) in [(JOIN, LOST), ("clerk strikes R1 of inv", PAID)] {
            let mut play = paid();
            tell(&mut play, &[SECOND]);
            tell(&mut play, order);
            assert_eq!(end(&play), ASKED, "{order:#?}");
            assert_eq!(play.questions("inv"), "R1 OfStruckPayment");
            tell(&mut play, &[answer, RETURNED]);
            assert_eq!(end(&play), expected, "{order:#?}");
        }
    });
}

#[test]
fn a_new_id_of_a_returned_payment_does_not_pay_the_invoice() {
    let mut play = paid();
    tell(
        &mut play,
        &["web tells inv P1 returned R1 of 80 dated 2d", SECOND],
    );
    assert_eq!(play.questions("inv"), "C1 SecondId");
    assert!(!is_charged_again(&mut play));
    tell(&mut play, &[JOIN, SECOND]);
    assert_eq!(end(&play), LOST);
}

#[test]
fn each_question_has_its_own_cause() {
    let returned = "web tells inv P1 returned R1 of 80 dated 2d";
    for (lines, question) in [
        (&["web tells inv P1 failed"][..], "P1 AlsoFailed"),
        (&["leader questions inv P1 beside other"], "P1 SharedId"),
        (&["web tells inv P1 succeeded of 70"], "P1 OtherReportedSum"),
        (
            &["web tells inv P2 succeeded ref 999"],
            "P2 ForeignReference",
        ),
        (
            &["ana finishes inv/1 declined token 1"],
            "P1 AttemptNotOpen",
        ),
        (
            &[returned, "web tells inv P1 succeeded"],
            "P1#2 SucceededAgain",
        ),
    ] {
        let mut play = paid();
        for line in lines {
            play.ask(10 * DAY_MS, line);
        }
        assert_eq!(play.questions("inv"), question);
    }
}

#[test]
fn a_return_asks_about_an_equal_payment_that_came_without_a_reference() {
    for returned in ["P1", "C1"] {
        let news = format!("web tells inv {returned} returned R1 of 80 dated 2d");
        for success in ["C1 succeeded of 80", "C1 succeeded of 80 dated 0s"] {
            let success = format!("web tells inv {success}");
            each_order(&mut [&*success, &*news], 0, &mut |order| {
                let mut play = paid();
                tell(&mut play, order);
                assert!(end(&play).ends_with("question"), "{order:#?}");
            });
        }
    }
}

#[test]
fn a_return_asks_about_a_payment_that_no_attempt_has_made_or_that_is_reported_later() {
    let returned = "web tells inv C1 returned R1 of 80 dated 2d";
    let begin = "ana asks inv of 80";
    for lines in [
        ["web tells inv P1 succeeded of 80", begin, returned],
        [begin, returned, "ana finishes inv/1 charged id P1 token 1"],
    ] {
        let mut play = empty(true);
        for (second, line) in (0..).zip(lines) {
            play.ask(10 * DAY_MS + 1_000 * second, line);
        }
        assert_eq!(play.questions("inv"), "P1 MayHaveOtherId", "{lines:#?}");
        play.ask(11 * DAY_MS, JOIN);
        assert_eq!(end(&play), LOST, "{lines:#?}");
    }
}

#[test]
fn a_new_payment_after_a_return_needs_no_person() {
    let returned = "web tells inv P1 returned R1 of 80 dated 2d";
    let paid_again = "PAID, owed 80, paid 80, disputed 80; finished";
    let mut play = paid();
    tell(
        &mut play,
        &[returned, "web tells inv P2 succeeded of 80 dated 3d"],
    );
    assert_eq!(end(&play), paid_again);

    let mut play = empty(true);
    tell(
        &mut play,
        &[
            "web tells inv P1 succeeded of 80",
            "ana asks inv of 80",
            returned,
        ],
    );
    assert!(is_charged_again(&mut play));
    tell(&mut play, &["ben finishes inv/2 charged id P2 token 1"]);
    assert_eq!(end(&play), paid_again);
}

#[test]
fn an_answer_about_a_second_id_brings_the_questions_about_its_refunds() {
    for answer in [JOIN, "clerk judges C1 on inv is standing"] {
        let mut play = paid();
        let lines = [
            "clerk records refund mine of 30 from P1 on inv",
            "web tells inv C1 refunded F1 of 30 ref 1",
            answer,
        ];
        tell(&mut play, &lines);
        assert!(
            play.questions("inv").contains("mine MayRepeatNews"),
            "{answer}"
        );
    }
}

#[test]
fn an_unclear_reversal_is_asked_after_another_question_has_ended() {
    let mut play = paid();
    let reversed = "web tells inv C1 reversed R1";
    tell(
        &mut play,
        &[SECOND, "clerk strikes C1 of inv", RETURNED, reversed, JOIN],
    );
    assert_eq!(play.questions("inv"), "R1 UnclearReversal");
    assert!(!is_charged_again(&mut play));
}

/// Plays the lines, and lets a clerk join the ids if the invoice is in question. Unless a person is
/// still needed, the ledger must show what the merchant holds. It never permits more than is due.
fn check_held(lines: &[&str], held: u64, due: u64) {
    let mut play = empty(false);
    play.ask(0, "ana asks inv of 80");
    tell(&mut play, lines);
    if play.case("inv") == "question" {
        play.ask(10 * DAY_MS, JOIN);
    }
    let balance = play.view("inv").unwrap().balance;
    let is_asked = ["question", "unrecorded_news"].contains(&&*play.case("inv"));
    let is_right = (balance.paid - balance.refunded, balance.due) == (held, due);
    assert!(is_asked || is_right, "{} after {lines:#?}", end(&play));
    assert!(due > 0 || !is_charged_again(&mut play), "{lines:#?}");
}

#[test]
#[ignore = "long"]
fn news_under_either_id_in_any_order_gives_the_true_sums_or_a_question() {
    let succeeded = "succeeded of 80 dated 0s";
    let returned = "returned R1 of 80 dated 2d";
    let refunded = "refunded F1 of 30 dated 1d";
    let lives: [(&[&str], u64, u64); 6] = [
        (&[succeeded, returned], 0, 80),
        (&[succeeded, "returned R1 of 30 dated 2d"], 50, 30),
        (&[succeeded, refunded], 50, 0),
        (&[succeeded, returned, "reversed R1 dated 3d"], 80, 0),
        (&[succeeded, refunded, "reversed F1 dated 3d"], 80, 0),
        (
            &[
                returned,
                "reversed R1 dated 3d",
                "returned R1 of 80 dated 4d",
            ],
            0,
            80,
        ),
    ];
    let forms = [("P1", "ref 1"), ("P1", ""), ("C1", "ref 1"), ("C1", "")];
    for (life, held, due) in lives {
        for choice in 0..1_usize << (2 * life.len()) {
            let line = |(nth, status)| {
                let (id, reference) = forms[(choice >> (2 * nth)) % forms.len()];
                format!("web tells inv {id} {status} {reference}")
            };
            let news: Vec<String> = life.iter().enumerate().map(line).collect();
            let mut lines = vec!["ana finishes inv/1 charged id P1 ended token 1"];
            lines.extend(news.iter().map(String::as_str));
            each_order(&mut lines, 0, &mut |order| check_held(order, held, due));
        }
    }
}

#[test]
fn an_applications_transfer_may_be_one_that_a_clerk_has_recorded() {
    let again = "ana changes inv transfer BANK1 of 20";
    for (answer, due) in [("T1", 60), ("standing", 40)] {
        let mut play = empty(false);
        play.ask(0, "ana asks inv of 80");
        play.ask(0, "ana finishes inv/1 declined wait 1s token 1");
        tell(
            &mut play,
            &["clerk records transfer T1 of 20 on inv", again],
        );
        assert_eq!(play.questions("inv"), "BANK1 MayHaveOtherId");
        assert_eq!(play.case("inv"), "question");
        let answer = format!("clerk judges BANK1 on inv is {answer}");
        tell(&mut play, &[&answer, again]);
        assert_eq!(play.questions("inv"), "none");
        assert_eq!(play.view("inv").unwrap().balance.due, due);
    }
}
