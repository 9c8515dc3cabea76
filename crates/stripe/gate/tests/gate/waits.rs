//! An invoice that cannot end stays within Stripe's allowance of 500 reads per payment in 30 days.

use std::time::Duration;

use billing_env::Clock;
use billing_types::InvoiceStatus::Failed;

use crate::proxy::{Proxy, Script};
use crate::world::World;

const MONTH: Duration = Duration::from_hours(30 * 24);

#[tokio::test]
#[ignore = "long"]
async fn an_invoice_that_waits_for_a_month_takes_few_reads() {
    for (default, method, reads_max) in [
        ("", "", 160),
        ("", "pm_typo", 400),
        ("pm_usBankAccount_processing", "", 160),
    ] {
        let world = World::new().await;
        let proxy = Proxy::start(&world, Script::Forward).await;
        let customer = world.customer_with(default).await;
        world.submit("inv-1");
        let end = world.clock.monotonic() + MONTH;
        while world.clock.monotonic() < end && world.status("inv-1") != Failed {
            // A new gate remembers nothing of the earlier tries.
            world
                .run(&proxy.gate(&world, "stripe", &customer, method), "inv-1")
                .await;
            let requests = proxy.requests();
            let reads = requests.iter().filter(|request| request["method"] == "GET");
            assert!(reads.count() <= reads_max, "{default}{method}");
            world.wait_until_claimable("inv-1");
        }
        assert_eq!(world.status("inv-1") == Failed, method == "pm_typo");
    }
}
