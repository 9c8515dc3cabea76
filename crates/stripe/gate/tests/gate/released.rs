//! Attempts that a worker of 0.2 has opened. The bodies and the fingerprint are built here as
//! that release built them. Also orders that a later release has stored.

use billing_gate::{HeldLease, LedgerPort};
use billing_proto::v1;
use billing_testkit::http::Request;
use billing_types::{AccountId, Fingerprint, InFlightMs, ObjectId, ProviderId, Terms, ValidForMs};

use crate::world::{Held, VISA, World, id, summary};

const CREATE: &str = "amount=1500&currency=eur&automatic_payment_methods%5Benabled%5D=true\
    &automatic_payment_methods%5Ballow_redirects%5D=never\
    &metadata%5Binvoice_id%5D=inv-1&metadata%5Bcustomer_id%5D=ana&customer=cus_ana";

#[derive(Clone, Copy, Debug, PartialEq, PartialOrd)]
enum Step {
    Begin,
    Create,
    Attach,
    Confirm,
}

/// Opens an attempt for `inv-1` with these two bodies. `prefix` begins its fingerprint.
pub async fn begin(world: &World, provider: &str, prefix: &[u8], bodies: [&str; 2]) -> Held {
    let mut hasher = blake3::Hasher::new();
    for body in bodies {
        hasher.update(&(body.len() as u64).to_le_bytes());
        hasher.update(body.as_bytes());
    }
    let fingerprint = [prefix, &hasher.finalize().as_bytes()[..]].concat();
    let terms = Terms {
        provider: ProviderId::new(provider).expect("a name"),
        account: AccountId::new("default").expect("a name"),
        live: false,
        fingerprint: Fingerprint::new(&fingerprint).expect("a hash"),
        valid_for: ValidForMs::new(1_800_000).expect("a time"),
        in_flight_max: InFlightMs::new(600_000).expect("a time"),
        can_look_up: true,
        sticky: provider == "stripe",
    };
    let held = world.lease("inv-1");
    let begun = world.desk.begin(&id("inv-1"), held.token(), &terms).await;
    begun.expect("begun");
    held
}

async fn released_worker_dies_after(last: Step, method: &str) -> World {
    let world = World::with_invoice().await;
    world.create("/_config/customers", "id=cus_ana").await;
    let post = |path: &str, step: &str, form: &str| {
        let request = Request::new(&format!("POST {path}")).form(form);
        world.call(request.header("Idempotency-Key", &format!("test.1.inv-1:{step}")))
    };
    let confirm = format!("payment_method={method}&off_session=true");
    let held = begin(&world, "stripe", b"", [CREATE, &confirm]).await;
    if last >= Step::Create {
        let body = format!("{CREATE}&metadata%5Bidempotency_key%5D=test.1.inv-1");
        let made = post("/v1/payment_intents", "create", &body).await;
        let object = ObjectId::new(made["id"].as_str().expect("created")).expect("an id");
        if last >= Step::Attach {
            let attached = world.desk.attach(&id("inv-1"), held.token(), &object).await;
            attached.expect("attached");
        }
        if last >= Step::Confirm {
            let path = format!("/v1/payment_intents/{object}/confirm");
            post(&path, "confirm", &confirm).await;
        }
    }
    world.release(&held);
    world
}

#[tokio::test]
async fn an_attempt_continues_with_its_key_and_its_object() {
    for last in [Step::Begin, Step::Create, Step::Attach, Step::Confirm] {
        println!("{last:?}");
        let world = released_worker_dies_after(last, "pm_card_visa").await;
        let gate = world.gate_of_customer("cus_ana", "pm_card_visa");
        world.check_paid_once(&gate, "inv-1").await;
        assert_eq!(
            (world.attempts("inv-1"), world.total("payment_intents")),
            (1, 1)
        );
    }
}

#[tokio::test]
async fn an_object_that_excludes_the_customers_wallet_is_replaced() {
    let world = released_worker_dies_after(Step::Confirm, "pm_sandbox_paypal").await;
    let gate = world.gate_of_customer("cus_ana", "pm_sandbox_paypal");
    world.check(&gate, "inv-1", "cancelled: PENDING").await;
    world.check_paid_once(&gate, "inv-1").await;
}

/// A gate of 0.3 meets `level3` in the same way.
#[tokio::test]
async fn an_order_with_an_unknown_parameter_is_left_to_a_gate_that_knows_it() {
    let order = v1::Order {
        payment_method: VISA.into(),
        details: "level4[a]=1".into(),
        ..Default::default()
    };
    for (other_gate_dies_at, outcome, charges) in [
        (None, "postponed", 0),
        (Some("before_send"), "nothing found: IN_DOUBT", 0),
        (Some("before_settle"), "charged: PAID", 1),
    ] {
        let world = World::with_invoice().await;
        let gate = world.gate(VISA);
        if let Some(place) = other_gate_dies_at {
            world.dies_at(place, &gate, "inv-1").await;
        }
        let held = world.lease("inv-1");
        let open = held.known.as_ref();
        let found = gate.charge_order(&world.desk, &held, &held.bill, open, &order);
        assert_eq!(summary(&found.await), outcome);
        assert_eq!(world.charged("inv-1"), charges);
        if charges == 0 {
            world.check_paid_once(&gate, "inv-1").await;
        }
    }
}
