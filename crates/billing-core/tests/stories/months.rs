//! A day's movements stay as they were exported, and a failed refund is told.

use crate::check::check;

#[test]
fn a_chargeback_counts_when_the_money_is_taken_and_its_loss_adds_nothing() {
    check(
        "
        from release 6
         0s  op submits inv of 80                                       => submitted
         1s  gate records payment pi_1 of 80 on inv                     => PAID
         1d  gate hears opened du_1 of 80 from pi_1 on inv              => PAID
         1d  gate hears inquiry du_1 of 80 from pi_1 on inv             => PAID
         1d  movements of inv                                           => day 0: 80
         3d  gate hears chargeback du_1 of 80 from pi_1 dated 2d on inv => PAID
         3d  gate hears chargeback du_1 of 80 from pi_1 on inv          => PAID
         3d  movements of inv                                           => day 0: 80, day 2: -80
        40d  gate records dispute du_1 of 80 from pi_1 dated 1d on inv  => FAILED
        40d  movements of inv                                           => day 0: 80, day 2: -80
    ",
    );
}

#[test]
fn a_win_reverses_a_chargeback() {
    check(
        "
        from release 6
         0s  op submits inv of 90                                       => submitted
         1s  gate records payment pi_1 of 80 on inv                     => PENDING
         1d  gate hears opened du_1 of 80 from pi_1 on inv              => PENDING
         1d  gate hears chargeback du_1 of 80 from pi_1 on inv          => PENDING
        40d  gate hears won du_1 from pi_1 on inv                       => PENDING
        41d  gate hears chargeback du_1 of 80 from pi_1 on inv          => PENDING
        41d  movements of inv                                           => day 0: 80, day 1: -80, day 40: 80
    ",
    );
}

#[test]
fn only_a_correction_within_a_day_counts_on_the_date_of_its_slip() {
    check(
        "
        from release 6
         0s  op submits inv of 80                                       => submitted
        48h  clerk records transfer t1 of 70 dated 5s on inv            => PENDING
        71h  clerk amends t1 on inv to 30                               => PENDING
        71h  movements of inv                                           => day 0: 30
        73h  clerk amends t1 on inv to 35                               => PENDING
        73h  movements of inv                                           => day 0: 30, day 3: 5
    ",
    );
}

#[test]
fn a_correction_under_release_5_stays_on_its_own_day() {
    check(
        "
        from release 5 until 5
         0s  op submits inv of 80                                       => submitted
         2d  clerk records transfer t1 of 70 dated 5s on inv            => PENDING
         2d  clerk amends t1 on inv to 30                               => PENDING
         2d  movements of inv                                           => day 0: 70, day 2: -40
    ",
    );
}

#[test]
fn a_failed_gift_needs_a_person_until_it_is_checked() {
    check(
        "
        from release 6
         0s  op submits inv of 80                                       => submitted
         1s  gate records payment pi_1 of 80 on inv                     => PAID
         2s  gate records refund re_1 of 10 from pi_1 on inv            => PAID
         3s  gate hears returned re_1 from pi_1 on inv                  => PAID
         3s  case of inv                                                => refund_failed
         4s  clerk accepts failures on inv                              => PAID
         5s  gate hears returned re_1 from pi_1 on inv                  => PAID
         5s  case of inv                                                => finished
    ",
    );
}
