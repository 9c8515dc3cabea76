//! Two forms that have shown the same state of an invoice.

use billing_core::limits::RELEASE;
use billing_core::{Command, Config, IfUnchanged, InvoiceId, RequeueInvoice, SeenInvoice};

use crate::check::Play;

const FORMS: [&str; 3] = ["op retries inv", "op requeues inv", "op cancels inv"];

fn version(play: &Play) -> u32 {
    play.view("inv").unwrap().journal.unwrap().version
}

/// Returns a ledger whose invoice was declined for good.
fn failed() -> Play {
    let mut play = Play::new(Config::default(), RELEASE, true);
    play.bootstrap();
    play.ask(0, "ana asks inv of 80");
    play.ask(0, "ana finishes inv/1 failed id P1 never ended token 1");
    play
}

#[test]
fn only_the_first_of_two_forms_acts() {
    for first in FORMS {
        for second in FORMS {
            let mut play = failed();
            let form = format!("form of inv at {} sends:", version(&play));
            let answer = play.ask(0, &format!("{form} {first}"));
            assert!(!answer.starts_with("refused"), "{first}: {answer}");
            let after_first = play.view("inv");
            let answer = play.ask(0, &format!("{form} {second}"));
            assert!(
                answer.contains("has changed"),
                "{first}, {second}: {answer}"
            );
            assert_eq!(play.view("inv"), after_first);
        }
    }
}

#[test]
fn a_refused_form_leaves_the_version_to_the_next_one() {
    let mut play = failed();
    let form = format!("form of inv at {} sends:", version(&play));
    let answer = play.ask(0, &format!("{form} op resolves inv/7 not charged"));
    assert!(answer.starts_with("refused"), "{answer}");
    assert_eq!(play.ask(0, &format!("{form} op cancels inv")), "CANCELLED");
}

#[test]
fn a_form_sends_its_bare_command_while_release_8_is_in_use() {
    let invoice = InvoiceId::new("inv").unwrap();
    let command = Command::RequeueInvoice(RequeueInvoice {
        invoice: invoice.clone(),
        reason: None,
    });
    let form = Command::IfUnchanged(Box::new(IfUnchanged {
        seen: SeenInvoice {
            invoice,
            version: 1,
        },
        command: command.clone(),
    }));
    assert_eq!(form.clone().in_release(8), Some(command));
    assert_eq!(form.clone().in_release(9), Some(form));
}
