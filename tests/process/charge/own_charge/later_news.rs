//! The Rust client reports reversals, and the returns and refunds that a look-up finds.

use std::time::{Duration, SystemTime};

use anyhow::Result;
use billing_client::v1::ChargeReason;
use billing_client::{ChargeOutcome, LookUpOutcome, OwnCharge, PaymentNews};
use billing_testkit::harness::steps::start_cluster;

const HOUR: Duration = Duration::from_hours(1);

fn invoice(id: &str) -> OwnCharge {
    OwnCharge::new(id, 4_900, "EUR", "cus_42").in_flight(HOUR)
}

#[tokio::test]
async fn a_won_chargeback_pays_the_invoice_unless_only_its_day_is_known() -> Result<()> {
    let (_folder, cluster) = start_cluster(1, &[]).await?;
    let client = &cluster.client;
    let now = SystemTime::now();
    for (id, knows_only_day) in [("timed", false), ("of-a-day", true)] {
        let send = |_| async { Ok(ChargeOutcome::charged(id)) };
        client.charge_once(&invoice(id), "ana", send).await?;
        let chargeback = PaymentNews::returned(id, id, "dp_1", 4_900).at(now - 2 * HOUR);
        client.report_payment(chargeback).await?;
        let mut won = PaymentNews::reversed(id, id, "dp_1").at(now - HOUR);
        if knows_only_day {
            won = won.day(now - 24 * HOUR, now);
        }
        let state = client.report_payment(won).await?;
        assert_eq!(state.needs_person, knows_only_day, "{state:?}");
    }
    let won = client.get_own_invoice("timed").await?;
    assert_eq!((won.due_minor, won.returned_minor), (0, 0));
    Ok(())
}

#[tokio::test]
async fn a_look_up_finds_that_money_has_gone_back() -> Result<()> {
    let (_folder, cluster) = start_cluster(1, &[]).await?;
    let client = &cluster.client;
    let returned = LookUpOutcome::returned("pay_a", "dp_1", 4_900);
    let refunded = LookUpOutcome::refunded("pay_b", "re_1", 900);
    for (id, found, reason, returned_and_refunded) in [
        ("a", returned, ChargeReason::NeedsPerson, (4_900, 0)),
        ("b", refunded, ChargeReason::Paid, (0, 900)),
    ] {
        let charge = invoice(id);
        let time_out = |_| async { Err("a time-out".into()) };
        client.charge_once(&charge, "ana", time_out).await?;
        let look_up = |_| async { Ok(found) };
        let result = client.charge_once_with_look_up(&charge, "ben", time_out, look_up);
        let result = result.await?;
        assert_eq!((result.outcome, result.state.reason()), (None, reason));
        let sums = client.get_own_invoice(id).await?;
        assert_eq!(
            (sums.returned_minor, sums.refunded_minor),
            returned_and_refunded
        );
    }
    Ok(())
}
