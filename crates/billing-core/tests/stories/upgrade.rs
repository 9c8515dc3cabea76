//! The same command before and after an upgrade, and the records of earlier releases.

use crate::check::check;

#[test]
fn the_new_commands_wait_for_the_upgrade() {
    check("
        until release 2
         0s  op submits inv of 80                             => submitted
         1s  op records transfer t1 of 30 on inv              => refused: release must be in use on every node: finish the upgrade
         1s  db reports inv of 50                             => refused: release must be in use on every node: finish the upgrade
         2s  op upgrades to 3                                 => done
         2s  op records transfer t1 of 30 on inv              => PENDING
    ");
}

#[test]
fn a_late_payment_through_the_object_is_expected_only_after_the_upgrade() {
    check(
        "
        until release 2
         0s  ana starts a with token 1 for 60s                => L.1.a within 3600000 ms
         0s  ana attaches pi_a to a with token 1              => attached pi_a
         0s  ana settles a/1 with token 1 declined 3ds object waits never => FAILED
         0s  ana starts b with token 2 for 60s                => L.1.b within 3600000 ms
         0s  ana attaches pi_b to b with token 2              => attached pi_b
         0s  ana settles b/1 with token 2 declined 3ds object waits never => FAILED
         1s  hook settles a/1 charged pi_a                    => REVIEW
             alarm: a pi_a: charged under an attempt that was not open
         2s  op upgrades to 3                                 => done
         3s  hook settles b/1 charged pi_b                    => PAID
         3s  hook settles a/1 charged pi_a                    => REVIEW
         4s  op resolves a/1 charged pi_a                     => PAID
    ",
    );
}

#[test]
fn a_withdrawal_from_before_the_upgrade_ends_by_the_new_rules() {
    check(
        "
        until release 2
         0s  ana starts inv of 80 with token 1 for 60s lookup => L.1.inv within 3600000 ms
         0s  ana attaches pi_1 to inv with token 1            => attached pi_1
         1s  op revokes inv                                   => CHARGING
         2s  op upgrades to 3                                 => done
         3s  ana settles inv/1 with token 1 charged pi_1      => REVIEW
             alarm: inv pi_1: charged although cancelled
    ",
    );
}

#[test]
fn a_payment_from_before_the_upgrade_is_an_entry_without_a_date() {
    check("
        until release 2
         0s  ana starts inv of 80 with token 1 for 60s lookup => L.1.inv within 3600000 ms
         0s  ana attaches pi_1 to inv with token 1            => attached pi_1
         1s  ana settles inv/1 with token 1 charged pi_1      => PAID
         1s  op submits wired of 30                           => submitted
         1s  op marks wired paid by t1                        => PAID
         2s  op upgrades to 3                                 => done
         2s  entries of wired                                 => transfer t1 30
         3s  hook records dispute du_1 of 10 from pi_1 on inv => FAILED
         3s  entries of inv                                   => payment pi_1 80 own; dispute du_1 10 at 3s
         3s  balance of inv                                   => FAILED, owed 80, paid 70, disputed 10, due 10
    ");
}

#[test]
fn another_sum_that_an_operator_accepted_before_the_upgrade_stays_paid() {
    check(
        "
        until release 2
         0s  ana starts inv of 80 with token 1 for 60s lookup => L.1.inv within 3600000 ms
         1s  ana settles inv/1 with token 1 charged pi_1 of 60 => REVIEW
             alarm: inv pi_1: charged with another sum than invoiced
         2s  op resolves inv/1 charged pi_1                   => PAID
         3s  op upgrades to 3                                 => done
         4s  hook records refund re_1 of 5 from pi_1 on inv   => PAID
         4s  balance of inv                                   => PAID, owed 60, paid 60, refunded 5
    ",
    );
}

#[test]
fn a_payment_that_was_struck_before_the_upgrade_stays_struck() {
    check(
        "
        until release 2
         0s  ana starts inv of 80 with token 1 for 60s lookup => L.1.inv within 3600000 ms
         0s  ana attaches pi_1 to inv with token 1            => attached pi_1
         1s  ana settles inv/1 with token 1 charged pi_1      => PAID
         2s  op strikes pi_1 of inv                           => FAILED
         3s  op upgrades to 3                                 => done
         4s  hook records payment pi_1 of 80 on inv           => FAILED
         4s  hook records refund re_1 from pi_1 on inv        => FAILED
         4s  balance of inv                                   => FAILED, owed 80, due 80
    ",
    );
}

#[test]
fn the_payments_of_an_invoice_that_was_never_submitted_stay_in_question() {
    check(
        "
        until release 2
         0s  hook settles inv/1 charged pi_1                  => REVIEW
             alarm: inv pi_1: charged although never submitted
         0s  hook settles inv/2 charged pi_2                  => REVIEW
             alarm: inv pi_2: charged a second time
         1s  op upgrades to 3                                 => done
         2s  op strikes pi_1 of inv                           => REVIEW
         3s  op submits inv                                   => submitted
         4s  op resolves inv/2 charged pi_2                   => PAID
    ",
    );
}

#[test]
fn a_mixed_ledger_is_live_after_the_upgrade() {
    check(
        "
        until release 2
         0s  ana starts real with token 1 for 60s             => L.1.real within 3600000 ms
         0s  ana starts old with token 2 for 60s test         => L.1.old within 3600000 ms
         1s  op upgrades to 3                                 => done
         1s  mode is                                          => live, with test attempts
         2s  ana settles old/1 with token 2 charged pi_1      => PAID
    ",
    );
}

#[test]
fn the_undo_of_an_old_transfer_starts_no_charge_after_a_decline() {
    check(
        "
        until release 4
         0s  ana starts inv of 80 with token 1 for 60s        => L.1.inv within 3600000 ms
         1s  ana settles inv/1 with token 1 declined stolen sole => FAILED
         2s  op marks inv paid by t1                          => PAID
         3s  op upgrades to 5                                 => done
         4s  op undoes 1 on inv                               => FAILED
    ",
    );
}

/// Stories with the state hashes that the ledgers of 0.3, 0.4 and 0.5 gave them.
#[test]
#[ignore = "long"]
fn old_logs_replay_to_the_state_of_their_release() {
    let recorded = std::fs::read_to_string(concat!(
        env!("CARGO_MANIFEST_DIR"),
        "/../../tests/released/replayed_stories.txt"
    ));
    for story in recorded.unwrap().trim().split("\n\n") {
        let (head, lines) = story.split_once('\n').unwrap();
        let (release, hash) = head.split_once(' ').unwrap();
        let mut play = crate::check::Play::new(Default::default(), release.parse().unwrap(), true);
        play.bootstrap();
        for line in lines.lines() {
            let (at_ms, command) = line.split_once(' ').unwrap();
            play.ask(at_ms.parse().unwrap(), command);
        }
        let replayed = play.ledger.state_hash().map(|byte| format!("{byte:02x}"));
        assert_eq!(replayed.concat(), hash, "{story}");
    }
}

/// Release 8 keeps the first, and lists the invoice for the other two.
#[test]
fn release_7_refuses_early_news_and_a_refund_that_it_cannot_record() {
    check(
        "from release 7 until 7
         0s  web tells inv P1 pending ref 1      => refused: invoice inv is not known
         0s  ana asks inv of 80                  => L.1.inv of 80 within 60000 ms, token 1
         0s  ana finishes inv/1 charged id P1 token 1 => paid by P1
         1d  web tells inv P1 refunded F1 of 30  => paid by P1
         1d  web tells inv P1 refunded F1 of 31  => refused: amount_minor must be 30, as recorded for F1
         1d  web tells inv P1 returned F1 of 30  => refused: id must be new: it names another refund
    ",
    );
}
