//! Every fast search reaches its expected verdict. `make model` runs the slow ones as well.

use std::collections::BTreeSet;

use billing_model::catalogue::{self, SLOW, searches};
use billing_model::config::{SearchConfig, SearchResult};
use billing_model::search::search;

fn check(profile: &str) {
    let chosen: Vec<&SearchConfig> = searches()
        .filter(|config| config.name.split('/').next() == Some(profile))
        .filter(|config| !SLOW.contains(&config.name))
        .collect();
    assert!(chosen.len() > 3, "no searches of {profile}");
    for config in chosen {
        let outcome = search(config);
        assert!(
            outcome.as_expected(config.expected),
            "{}: {:?}, expected {:?}",
            config.name,
            outcome.finding,
            config.expected
        );
    }
}

#[test]
#[ignore = "long"]
fn objects_charge_once_without_any_clock() {
    check("object");
}

#[test]
#[ignore = "long"]
fn kept_declines_charge_once_while_no_send_outlives_its_key() {
    check("sticky");
}

#[test]
#[ignore = "long"]
fn declines_that_are_not_kept_need_a_proof() {
    check("not-sticky");
}

#[test]
fn without_keys_there_is_one_send_and_a_review() {
    check("no-keys");
}

#[test]
fn a_balance_takes_no_wrong_money_and_needs_each_of_its_rules() {
    check("balance");
}

#[test]
fn an_own_charge_is_sent_once_and_needs_each_of_its_rules() {
    check("own");
}

#[test]
fn holders_share_a_key_safely_while_the_provider_honours_it() {
    check("own-keys");
}

#[test]
fn a_look_up_ends_only_an_attempt_that_cannot_charge() {
    check("look-up");
}

#[test]
#[ignore = "long"]
fn a_key_is_given_up_only_when_no_request_with_it_can_charge() {
    check("look-up-keys");
}

#[test]
fn no_payment_counts_only_from_a_proven_look_up_of_the_attempts_provider() {
    check("ask-first");
}

#[test]
fn a_look_up_finds_the_payment_behind_a_false_not_sent() {
    check("not-sent");
}

#[test]
fn a_ledger_that_was_rolled_back_finds_its_lost_payments() {
    check("rollback");
}

#[test]
fn a_check_lists_a_second_payment() {
    check("check");
}

#[test]
fn news_in_any_order_gives_the_right_money_or_a_question() {
    check("news");
    check("news-undated");
}

#[test]
fn the_newest_of_a_return_and_its_reversal_counts_or_a_person_is_asked() {
    check("reversal");
    check("reversal-undated");
}

#[test]
fn a_second_id_adds_no_money_and_loses_no_return() {
    check("second-id");
}

#[test]
fn the_first_begin_sees_all_earlier_news() {
    check("early-news");
}

#[test]
fn a_permission_that_never_arrived_needs_no_person() {
    check("give-back");
}

#[test]
fn names_are_unique_and_slow_ones_exist() {
    let names: BTreeSet<&str> = searches().map(|config| config.name).collect();
    assert_eq!(names.len(), searches().count());
    assert!(SLOW.iter().all(|name| names.contains(name)));
}

/// Otherwise a double charge would prove nothing about the missing rule.
#[test]
fn every_profile_has_a_safe_search() {
    for config in searches() {
        let profile = config.name.split('/').next();
        let safe = searches()
            .any(|base| base.expected == SearchResult::Safe && profile == Some(base.name));
        assert!(safe, "{} has no profile that is safe", config.name);
    }
}

#[test]
fn a_second_key_on_take_over_charges_twice_at_once() {
    let config = catalogue::named("sticky/second-key").expect("in the catalogue");
    let Ok((SearchResult::Double, steps)) = search(config).finding else {
        panic!("no double charge");
    };
    assert_eq!(steps.len(), 8, "{steps:#?}");
    assert_eq!(
        steps[..3],
        ["w1 acquires the lease", "w1 begins K1", "w1 sends K1"]
    );
    assert_eq!(
        steps
            .iter()
            .filter(|step| step.ends_with("CHARGED"))
            .count(),
        2
    );
}
