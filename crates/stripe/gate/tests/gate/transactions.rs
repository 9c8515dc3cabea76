//! The gate lists the account's charges for a reconciliation.

use std::time::Duration;

use crate::world::World;

#[tokio::test]
async fn concurrent_listings_find_each_charge_of_the_range_once() {
    let world = World::new().await;
    let provider = world.sandbox.sandbox_handle();
    let mut made = Vec::new();
    // Every second has charges, so each division of the range falls between two of them.
    for number in 0..600 {
        if number % 7 == 0 {
            world.clock.advance(Duration::from_secs(1));
        }
        let form = "amount=500&currency=eur&source=tok_visa";
        let charge = provider.execute("POST", "/v1/charges", form).expect("paid");
        let id = charge["id"].as_str().expect("an id").to_owned();
        made.push((charge["created"].as_u64().expect("a time"), id));
    }
    let range = made[20].0..made[580].0;
    assert!(range.end - range.start >= 80);
    made.retain(|(created, _)| range.contains(created));

    let mut listed = Vec::new();
    let gate = world.gate("pm_card_visa");
    let listing = gate.list_charges(range, |charge| {
        listed.push((charge.created, charge.id.to_string()))
    });
    listing.await.expect("the sandbox lists its charges");
    made.sort();
    listed.sort();
    assert_eq!(listed, made);
}
