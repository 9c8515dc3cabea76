//! An operator undoes or corrects an action.

use crate::check::check;

/// A story that begins with inv of 80, which is the fact with the number 0.
fn open(story: &str) {
    check(&format!(
        "
        from release 5
         0s  op submits inv of 80                             => submitted
         {story}
    "
    ));
}

#[test]
fn after_an_undone_transfer_workers_go_on_in_an_hour() {
    open(
        "
         1s  clerk records transfer t1 of 80 on inv           => PAID
         1s  undoable of inv                                  => [1 transfer t1]
         2s  clerk undoes 1 on inv                            => PENDING
         2s  look at inv                                      => PENDING, next try in 3600000 ms
         2s  undoable of inv                                  => []
         3s  ana opens a session for 60s                      => session for 60000 ms
         3s  ana claims 5 as 1 at psp                         => claimed [], next in 3599000 ms
         3602s  ben opens a session for 60s                   => session for 60000 ms
         3602s  ben claims 5 as 1 at psp                      => claimed [inv:1]
    ",
    );
}

#[test]
fn no_attempt_begins_in_that_hour_unless_an_operator_retries() {
    open("
         1s  clerk records transfer t1 of 30 on inv           => PENDING
         2s  clerk undoes 1 on inv                            => PENDING
         3s  ana acquires inv for 60s                         => token 1
         3s  ana begins inv with token 1 charging 80          => refused: invoice inv is not due for another 3599000 ms
         4s  ana releases inv with token 1                    => released
         4s  op retries inv                                   => PENDING
         4s  look at inv                                      => PENDING
    ");
}

#[test]
fn an_undo_is_safe_to_repeat_and_a_late_copy_brings_nothing_back() {
    open("
         1s  clerk records transfer t1 of 30 on inv           => PENDING
         2s  clerk undoes 1 on inv                            => PENDING
         3s  clerk records transfer t2 of 20 on inv           => PENDING
         4s  clerk undoes 1 on inv                            => PENDING
         4s  op records transfer t1 of 30 on inv              => refused: entry_id must be new: an entry with this id was struck
         4s  clerk records transfer t1 of 30 on inv           => refused: confirmed must be true: this entry was struck, undone or corrected
         4s  balance of inv                                   => PENDING, owed 80, paid 20, due 60
         5s  clerk records transfer t1 of 30 on inv confirmed => PENDING
         5s  balance of inv                                   => PENDING, owed 80, paid 50, due 30
    ");
}

#[test]
fn an_undo_returns_to_the_schedule_and_to_the_failure() {
    let declined = |waits: &str, status: &str| {
        format!(
            "
         0s  ana acquires inv for 60s                         => token 1
         0s  ana begins inv with token 1                      => L.1.inv within 3600000 ms
         0s  ana settles inv/1 with token 1 declined funds unmade waits {waits} => {status}
         1s  clerk marks inv paid by t1                       => PAID
         2s  clerk undoes 1 on inv                            => {status}"
        )
    };
    open(&format!("{}
         2s  look at inv                                      => PENDING, next try in 86398000 ms, because the bank said so
    ", declined("1d", "PENDING")));
    open(&declined("never", "FAILED"));
}

#[test]
fn a_mistyped_transfer_is_corrected_under_its_reference() {
    open("
         1s  clerk records transfer t1 of 800 on inv          => REVIEW
             alarm: inv t1: charged with another sum than invoiced
         2s  clerk amends t1 on inv to 80                     => PAID
         2s  clerk amends t1 on inv to 80                     => PAID
         3s  clerk records transfer t1 of 800 on inv          => PAID
         3s  clerk amends t1 on inv to 800                    => refused: confirmed must be true: this entry was struck, undone or corrected
         4s  clerk amends t1 on inv to 50 dated 0s            => PENDING
         4s  entries of inv                                   => transfer t1 50 at 0s
         4s  look at inv                                      => PENDING, next try in 3600000 ms
         4s  undoable of inv                                  => [1 transfer t1; 3 correction t1]
         5s  clerk undoes 3 on inv                            => PAID
    ");
}

#[test]
fn two_forms_for_one_state_count_once() {
    open("
         1s  clerk records transfer t1 of 30 on inv seeing 2  => PENDING
         1s  clerk records transfer t2 of 30 on inv seeing 2  => refused: version must be 3: the invoice has changed since it was read
    ");
}

#[test]
fn a_strike_starts_no_charge_and_its_undo_brings_the_refunds_back() {
    open("
         1s  hook records payment pi_1 of 80 on inv           => PAID
         2s  hook records refund re_1 of 10 from pi_1 on inv  => PAID
         2s  undoable of inv                                  => []
         2s  clerk undoes 1 on inv                            => refused: number must be that of an operator's action which still stands
         2s  clerk amends pi_1 on inv to 70                   => refused: entry_id must be that of an entry which a person has typed
         3s  clerk strikes pi_1 of inv                        => FAILED
         3s  hook records payment pi_1 of 80 on inv           => FAILED
         3s  hook records refund re_2 of 5 from pi_1 on inv   => FAILED
         3s  balance of inv                                   => FAILED, owed 80, due 80
         4s  clerk undoes 3 on inv                            => PAID
         4s  balance of inv                                   => PAID, owed 80, paid 80, refunded 15
    ");
}

#[test]
fn the_undo_of_a_strike_by_a_gate_asks_first() {
    open("
         1s  hook records payment pi_1 of 80 on inv           => PAID
         2s  hook records dispute du_1 from pi_1 on inv       => FAILED
         3s  hook strikes du_1 of inv                         => PAID
         3s  undoable of inv                                  => [3 strike du_1!]
         4s  clerk undoes 3 on inv                            => refused: confirmed must be true: a worker or an earlier version has made this strike
         4s  clerk undoes 3 on inv confirmed                  => FAILED
    ");
}

#[test]
fn the_undo_of_an_action_before_a_charge_asks_first() {
    open("
         1s  clerk records credit cn1 of 30 on inv            => PENDING
         2s  ana acquires inv for 60s                         => token 1
         2s  ana begins inv with token 1 charging 50          => L.1.inv within 3600000 ms
         2s  ana settles inv/1 with token 1 charged pi_1 of 50 => PAID
         3s  clerk undoes 1 on inv                            => refused: confirmed must be true: money was charged or refunded since
         3s  clerk undoes 1 on inv confirmed                  => PENDING
         3s  balance of inv                                   => PENDING, owed 80, paid 50, due 30
    ");
}

#[test]
fn a_cancellation_outlasts_a_mistake_and_can_be_undone() {
    open(
        "
         1s  clerk revokes inv                                => CANCELLED
         2s  clerk marks inv paid by t1                       => PAID
         3s  clerk strikes t1 of inv                          => CANCELLED
         3s  undoable of inv                                  => [1 cancellation; 3 strike t1]
         4s  clerk undoes 1 on inv                            => FAILED
    ",
    );
    open(
        "
         1s  clerk revokes inv                                => CANCELLED
         2s  clerk undoes 1 on inv                            => PENDING
         2s  look at inv                                      => PENDING, next try in 3600000 ms
    ",
    );
}

#[test]
fn a_kept_overpayment_is_to_be_refunded_again_after_the_undo() {
    open(
        "
         1s  clerk records transfer t1 of 100 on inv          => REVIEW
             alarm: inv t1: charged with another sum than invoiced
         2s  clerk resolves inv/1 charged t1                  => PAID
         2s  undoable of inv                                  => [1 transfer t1; 2 keep]
         3s  clerk undoes 2 on inv                            => REVIEW
             alarm: inv t1: charged with another sum than invoiced
         3s  step of inv                                      => Refund 20, t1
    ",
    );
}

#[test]
fn a_split_is_corrected_and_undone() {
    open("
         0s  op submits other of 50                           => submitted
         1s  clerk records transfer t1 of 130 on inv          => REVIEW
             alarm: inv t1: charged with another sum than invoiced
         2s  clerk splits t1 on inv to other giving 5         => PENDING
         3s  clerk splits t1 on inv to other giving 50        => PAID
         3s  balance of inv                                   => PAID, owed 80, paid 80
         3s  clerk splits t1 on inv to other giving 5         => refused: confirmed must be true: this split was corrected or undone
         4s  clerk undoes 3 on inv                            => REVIEW
             alarm: inv t1: charged with another sum than invoiced
         4s  balance of other                                 => PENDING, owed 50, paid 5, due 45
         5s  clerk undoes 2 on inv                            => REVIEW
         5s  step of other                                    => TakeShare 50, t1, inv
    ");
}

#[test]
fn a_share_can_wait_for_the_next_invoice() {
    open("
         1s  clerk records transfer t1 of 100 on inv          => REVIEW
             alarm: inv t1: charged with another sum than invoiced
         2s  clerk splits t1 on inv to next giving 20         => refused: to_invoice_id must be that of another invoice
         2s  clerk splits t1 on inv to next giving 20 unknown => WAITING
         2s  balance of inv                                   => PAID, owed 80, paid 80
         3s  op submits next of 80                            => submitted
         3s  balance of next                                  => PENDING, owed 80, paid 20, due 60
    ");
}

#[test]
fn a_payment_that_the_provider_shows_outlasts_the_undo_of_a_transfer_with_its_id() {
    open(
        "
         1s  clerk records transfer pi_1 of 8 on inv          => PENDING
         2s  clerk undoes 1 on inv                            => PENDING
         3s  hook records payment pi_1 of 80 on inv           => PAID
         3s  undoable of inv                                  => []
    ",
    );
    open("
         1s  clerk records transfer pi_1 of 8 on inv          => PENDING
         2s  hook records payment pi_1 of 80 on inv           => REVIEW
             alarm: inv pi_1: charged with another sum than invoiced
         2s  clerk amends pi_1 on inv to 80                   => PAID
         3s  hook records payment pi_1 of 80 on inv           => PAID
         3s  clerk undoes 1 on inv                            => refused: number must be that of an operator's action which still stands
    ");
}

#[test]
fn a_lowered_mark_as_paid_leaves_the_invoice_cancelled() {
    open(
        "
         1s  clerk revokes inv                                => CANCELLED
         2s  clerk marks inv paid by t1                       => PAID
         3s  clerk amends t1 on inv to 30                     => REVIEW
             alarm: inv t1: charged although cancelled
         4s  clerk records refund r1 of 30 from t1 on inv     => CANCELLED
    ",
    );
}

#[test]
fn an_undone_reference_returns_only_with_its_amount() {
    open("
         1s  clerk records transfer t1 of 8 on inv            => PENDING
         2s  clerk undoes 1 on inv                            => PENDING
         3s  clerk records transfer t1 on inv confirmed       => refused: amount_minor must be set: an entry with this id was struck or undone
         3s  app offers inv lookup                            => refused: invoice inv is not due for another 3599000 ms
    ");
}

#[test]
fn a_corrected_date_leaves_a_kept_overpayment_kept() {
    open(
        "
         1s  clerk records transfer t1 of 100 on inv          => REVIEW
             alarm: inv t1: charged with another sum than invoiced
         2s  clerk resolves inv/1 charged t1                  => PAID
         3s  clerk amends t1 on inv dated 0s                  => PAID
    ",
    );
}

/// 130 are paid on inv, and `other` of 50 waits for the split.
const SHARED: &str = "
         0s  op submits other of 50                           => submitted
         1s  hook records payment pi_1 of 130 on inv          => REVIEW
             alarm: inv pi_1: charged with another sum than invoiced";

#[test]
fn after_an_undo_the_invoice_waits_for_the_split_again() {
    open(&format!(
        "{SHARED}
         2s  clerk records transfer t1 of 50 on other         => PAID
         3s  clerk undoes 1 on other                          => PENDING
         3s  step of other                                    => TakeShare 50, pi_1, inv
    "
    ));
}

#[test]
fn a_dispute_on_a_share_stands_and_counts_once() {
    for who in ["clerk", "hook"] {
        open(&format!("{SHARED}
         2s  clerk splits pi_1 on inv to other giving 50      => PAID
         3s  {who} records dispute du_1 from pi_1 on other    => FAILED
         3s  balance of other                                 => FAILED, owed 50, disputed 50, due 50
         4s  hook records dispute du_1 from pi_1 on inv       => FAILED
         4s  balance of other                                 => FAILED, owed 50, disputed 50, due 50
        "));
    }
}

#[test]
fn a_share_whose_dispute_has_the_id_of_another_entry_is_given_up() {
    open(&format!("{SHARED}
         2s  clerk splits pi_1 on inv to other giving 40      => PENDING
         3s  clerk records credit du_1 of 10 on other         => PAID
         4s  hook records dispute du_1 from pi_1 on inv       => FAILED
         4s  balance of other                                 => FAILED, owed 40, credited 10, due 40
    "));
}

#[test]
fn a_refunded_share_stays_with_its_invoice() {
    open(&format!("{SHARED}
         2s  clerk splits pi_1 on inv to other giving 50      => PAID
         3s  clerk records refund re_1 from pi_1 on other     => PAID
         4s  clerk splits pi_1 on inv to other giving 10      => refused: amount_minor must be at least what was refunded or split off: undo that first
         4s  clerk strikes pi_1 of other                      => refused: amount_minor must be at least what was refunded or split off: undo that first
    "));
}

#[test]
fn a_closed_day_changes_only_by_a_corrected_date() {
    open(
        "
         1s  clerk records transfer t1 of 30 on inv           => PENDING
         2d  clerk undoes 1 on inv                            => PENDING
         2d  clerk records transfer t1 of 35 dated 5s on inv confirmed => PENDING
         2d  movements of inv                                 => day 0: 30, day 2: 5
         3d  clerk amends t1 on inv dated 1d                  => PENDING
         3d  movements of inv                                 => day 0: 0, day 1: 35, day 2: 0
    ",
    );
}

#[test]
fn a_dispute_is_struck_on_the_invoice_of_its_payment_and_not_on_a_share() {
    for (releases, upgrade) in [("5", ""), ("4 until 4", "4s  op upgrades to 5 => done")] {
        check(&format!("
        from release {releases}
         0s  op submits inv of 80                             => submitted{SHARED}
         2s  op splits pi_1 on inv to other giving 50         => PAID
         3s  hook records dispute du_1 of 100 from pi_1 on inv => FAILED
         {upgrade}
         5s  clerk strikes du_1 of other                      => refused: reference must be no dispute of a share: strike it on the invoice of its payment
         6s  clerk strikes du_1 of inv                        => PAID
         6s  balance of other                                 => PAID, owed 50, paid 50
        "));
    }
}

#[test]
fn an_attempt_that_a_cancellation_has_ended_is_no_decline_after_the_undo() {
    open(
        "
         0s  ana acquires inv for 60s                         => token 1
         0s  ana begins inv with token 1                      => L.1.inv within 3600000 ms
         1s  clerk revokes inv                                => CHARGING
         2s  ana settles inv/1 with token 1 declined withdrawn unmade waits never => CANCELLED
         3s  clerk undoes 1 on inv                            => PENDING
         4s  clerk marks inv paid by t1                       => PAID
         5s  clerk undoes 3 on inv                            => PENDING
    ",
    );
}

#[test]
fn after_an_undone_correction_a_lost_payment_still_waits_for_an_operator() {
    open(
        "
         1s  clerk records credit cn1 of 30 on inv            => PENDING
         2s  hook records payment pi_1 of 50 on inv           => PAID
         3s  hook records dispute du_1 of 10 from pi_1 on inv => FAILED
         4s  clerk amends cn1 on inv to 20                    => PENDING
         5s  clerk undoes 4 on inv                            => FAILED
    ",
    );
}

#[test]
fn a_requeue_that_raises_a_question_also_restarts_the_schedule() {
    open("
         0s  ana acquires inv for 60s                         => token 1
         0s  ana begins inv with token 1                      => L.1.inv within 3600000 ms
         0s  ana settles inv/1 with token 1 declined funds unmade waits 1d => PENDING
         1s  clerk records transfer t1 of 30 on inv           => PENDING
         2s  clerk revokes inv                                => CANCELLED
         3s  clerk records transfer t2 of 50 on inv           => REVIEW
             alarm: inv t2: charged although cancelled
         4s  clerk records refund re_1 of 30 from t1 on inv   => REVIEW
         5s  clerk undoes 3 on inv confirmed                  => CANCELLED
         6s  op requeues inv                                  => REVIEW
             alarm: inv t1: charged with another sum than invoiced
         7s  clerk explains re_1 on inv as gift               => PENDING
         7s  look at inv                                      => PENDING, next try in 3600000 ms, because the bank said so
    ");
}

#[test]
fn a_kept_payment_that_went_back_as_a_gift_stays_paid_after_a_mistake() {
    open(
        "
         1s  clerk records transfer t1 of 80 on inv           => PAID
         2s  clerk records credit cn1 of 80 on inv meant      => REVIEW
             alarm: inv t1: charged although cancelled
         3s  clerk resolves inv/1 charged t1                  => PAID
         4s  clerk records transfer t2 of 130 on inv          => REVIEW
             alarm: inv t2: charged although cancelled
         5s  clerk records refund re_1 of 80 from t1 on inv   => REVIEW
         6s  clerk undoes 4 on inv confirmed                  => PAID
    ",
    );
}

#[test]
fn a_cancellation_keeps_a_share_whose_strike_is_undone() {
    open(&format!(
        "{SHARED}
         2s  clerk splits pi_1 on inv to other giving 40      => PENDING
         3s  clerk revokes other                              => CANCELLED
         4s  clerk strikes pi_1 of other                      => CANCELLED
         5s  clerk undoes 3 on inv                            => REVIEW
         5s  balance of other                                 => CANCELLED, owed 40, paid 40
    "
    ));
}
