//! A payment that the merchant has kept at a cancellation goes back.

use crate::check::check;

/// Plays a story after an application has cancelled an invoice of 49, of which it keeps 30.
fn check_cancelled(story: &str) {
    check_cancelled_in("from release 7", story);
}

fn check_cancelled_in(releases: &str, story: &str) {
    check(&format!(
        "{releases}
         0s  ana asks inv of 49                       => L.1.inv of 49 within 60000 ms, token 1
         0s  ana finishes inv/1 charged id P1 token 1 => paid by P1
         1d  web tells inv P1 returned R1 of 19       => needs a person: FAILED
         1d  ana changes inv cancel                   => cancelled; 0 due
         1d  case of inv                              => finished
         {story}"
    ));
}

#[test]
fn each_return_after_a_cancellation_is_listed_until_a_person_gives_it_up() {
    check_cancelled(
        "
         2d  web tells inv P1 returned R2 of 10 => cancelled
         2d  case of inv                        => late_return
         2d  ana changes inv cancel             => cancelled; 0 due
         2d  op cancels inv                     => CANCELLED
         2d  ana changes inv retry card-2       => cancelled; 0 due
        90d  case of inv                        => late_return
        90d  op accepts return on inv           => CANCELLED
        90d  web tells inv P1 returned R2 of 10 => cancelled
        90d  case of inv                        => finished
        91d  web tells inv P1 returned R3 of 20 => cancelled
        91d  case of inv                        => late_return
    ",
    );
}

#[test]
fn a_requeue_ends_the_need_and_a_new_cancellation_does_not_bring_it_back() {
    check_cancelled(
        "
         2d  web tells inv P1 returned R2 of 30 => cancelled
         2d  op requeues inv                    => PENDING
         2d  case of inv                        => awaits its application
         2d  op cancels inv                     => CANCELLED
         2d  case of inv                        => finished
    ",
    );
}

#[test]
fn a_refund_after_a_cancellation_needs_a_person_from_release_9() {
    for (releases, case) in [
        ("from release 7 until 8", "finished"),
        ("from release 9", "late_return"),
    ] {
        check_cancelled_in(
            releases,
            &format!(
                "2d  web tells inv P1 refunded F1 of 30 => cancelled
             2d  case of inv                        => {case}"
            ),
        );
    }
}

#[test]
fn the_return_of_a_payment_that_was_not_kept_needs_no_person() {
    // With the amount of the kept payment, P2 could be its second id.
    check_cancelled(
        "
         2d  web tells inv P2 succeeded of 31   => needs a person: REVIEW
             alarm: inv P2: charged although cancelled
         3d  web tells inv P2 returned R2 of 31 => cancelled
         3d  case of inv                        => finished
    ",
    );
}

#[test]
fn a_lost_dispute_of_a_workers_invoice_is_listed_from_release_7_until_it_is_won() {
    for (releases, case) in [("6 until 6", "finished"), ("7", "late_return")] {
        check(&format!(
            "
            from release {releases}
             0s  ana starts inv with token 1 for 60s                => L.1.inv within 3600000 ms
             0s  ana settles inv/1 with token 1 charged pi_1        => PAID
             1s  hook records dispute du_1 of 200 from pi_1 on inv  => FAILED
             2s  op cancels inv                                     => CANCELLED
             3s  hook records dispute du_2 of 100 from pi_1 on inv  => CANCELLED
             3s  case of inv                                        => {case}
             4s  hook hears won du_2 from pi_1 on inv               => CANCELLED
             4s  case of inv                                        => finished
        "
        ));
    }
}
