//! A worker does not send a payment method that has a lost dispute, or a decline that condemns it.

use std::sync::Arc;
use std::time::Duration;

use billing_gate::{Gate, LookSettings};
use billing_testkit::http::Request;
use billing_types::{Command, InvoiceStatus, RetryInvoice, UnpaidCause};
use serde_json::{Value, json};

use crate::proxy::{Proxy, Script};
use crate::world::{VISA, World, id};

const DAY: Duration = Duration::from_hours(24);
const STOLEN: &str = "tok_chargeDeclinedStolenCard";

/// A customer with one payment method, and a gate that charges it.
struct Shop {
    world: World,
    proxy: Arc<Proxy>,
    customer: String,
    method: String,
    gate: Gate,
}

impl Shop {
    async fn new(token: &str) -> Shop {
        Shop::with("stripe", token, Script::Forward).await
    }

    async fn with(profile: &str, token: &str, script: Script) -> Shop {
        let world = World::new().await;
        let proxy = Proxy::start(&world, script).await;
        let customer = world.customer("").await;
        let method = save(&world, token).await;
        let gate = proxy.gate(&world, profile, &customer, &method);
        Shop {
            world,
            proxy,
            customer,
            method,
            gate,
        }
    }

    fn gate_for(&self, method: &str) -> Gate {
        self.proxy
            .gate(&self.world, "stripe", &self.customer, method)
    }

    /// A gate that skips the list of the customer's charges, as one does at the rate limit.
    fn gate_without_charges(&self) -> Gate {
        let mut config = self.world.config("");
        self.proxy
            .configure(&mut config, "stripe", &self.customer, &self.method);
        let looks = LookSettings {
            skip_charges_api: true,
            ..LookSettings::default()
        };
        Gate::with_looks(self.world.env.clone(), config, looks).expect("a gate")
    }

    /// Submits and charges an invoice a day later.
    async fn charge(&self, invoice: &str, expected: &str) {
        self.world.clock.advance(DAY);
        self.world.submit(invoice);
        self.world.check(&self.gate, invoice, expected).await;
    }

    /// Submits an invoice a day later, and checks that the gate sends nothing for it.
    async fn check_blocked(&self, gate: &Gate, invoice: &str) {
        let charges = self.world.total("charges");
        self.world.clock.advance(DAY);
        self.world.submit(invoice);
        self.world.check(gate, invoice, "postponed").await;
        assert_eq!(self.world.cause(invoice), Some(UnpaidCause::MethodBlocked));
        assert_eq!(self.world.total("charges"), charges);
    }

    /// Another program charges the method a day later. Returns its PaymentIntent.
    async fn pay_in_shop(&self, method: &str) -> String {
        self.world.clock.advance(DAY);
        let form = format!(
            "amount=900&currency=eur&customer={}&payment_method={method}&confirm=true&off_session=true",
            self.customer
        );
        let request = Request::new("POST /v1/payment_intents").form(&form);
        let answer = self.world.call(request).await;
        let intent = answer.pointer("/error/payment_intent").unwrap_or(&answer);
        intent["id"].as_str().expect("an id").to_owned()
    }

    /// Creates more payments of the customer than one page of a list holds.
    async fn fill_a_page(&self) {
        let form = format!("amount=1&currency=eur&customer={}", self.customer);
        for _ in 0..110 {
            self.world.create("/v1/payment_intents", &form).await;
        }
    }

    /// Opens or decides a dispute a day later.
    async fn dispute(&self, payment: &str, form: &str) {
        self.world.clock.advance(DAY);
        let path = format!("/_config/return/{payment}");
        self.world.create(&path, form).await;
    }

    /// The gate hears of a change of the payment, as by a webhook.
    async fn record(&self, payment: &str) {
        let recorded = self.gate.record_payment(&self.world.desk, payment).await;
        recorded.expect("recorded");
    }

    fn retry(&self, invoice: &str) {
        self.world.desk.accept(Command::RetryInvoice(RetryInvoice {
            invoice: id(invoice),
            reason: None,
            only_waiting: false,
        }));
    }

    fn count_requests(&self, words: &str) -> usize {
        let has_words = |request: &&Value| request["url"].to_string().contains(words);
        self.proxy.requests().iter().filter(has_words).count()
    }
}

/// Creates a payment method with an id of its own that behaves as this test method.
async fn save(world: &World, token: &str) -> String {
    let form = format!("type=card&card[token]={token}");
    world.create("/v1/payment_methods", &form).await
}

#[tokio::test]
async fn a_lost_dispute_blocks_the_card_until_an_operator_retries() {
    for profile in ["stripe", "stripe-charges"] {
        let shop = Shop::with(profile, VISA, Script::Forward).await;
        let world = &shop.world;
        shop.charge("jan", "charged: PAID").await;
        shop.charge("feb", "charged: PAID").await;
        let january = world.reference("jan");
        shop.dispute(&january, "").await;
        shop.check_blocked(&shop.gate, "mar").await;
        world.assert_reason("mar", &january);
        shop.retry("mar");
        world.check_paid_once(&shop.gate, "mar").await;
        shop.charge("apr", "charged: PAID").await;
    }
}

#[tokio::test]
#[ignore = "long"]
async fn a_blocked_invoice_keeps_its_retries_and_takes_few_requests_in_a_month() {
    let shop = Shop::new(VISA).await;
    let world = &shop.world;
    let earlier = shop.pay_in_shop(&shop.method).await;
    shop.dispute(&earlier, "").await;
    shop.check_blocked(&shop.gate, "feb").await;
    let mut waited = Duration::ZERO;
    while waited < 30 * DAY {
        waited += Duration::from_millis(world.view("feb").next_try_in_ms);
        world.check(&shop.gate, "feb", "postponed").await;
        assert!(shop.proxy.requests().len() < 200);
    }
    assert_eq!(world.total("payment_intents"), 2);
    let poor = shop.gate_for("pm_card_chargeDeclinedInsufficientFunds");
    for _ in 0..7 {
        world.check(&poor, "feb", "declined: PENDING").await;
    }
    world.check(&shop.gate, "feb", "postponed").await;
    let other = shop.gate_for(&save(world, VISA).await);
    world.check_paid_once(&other, "feb").await;
}

#[tokio::test]
async fn one_retry_charges_the_disputed_invoice_itself_again() {
    let shop = Shop::new(VISA).await;
    shop.charge("jan", "charged: PAID").await;
    let payment = shop.world.reference("jan");
    for status in ["status=needs_response", "status=lost"] {
        shop.dispute(&payment, status).await;
        shop.record(&payment).await;
    }
    assert_eq!(shop.world.status("jan"), InvoiceStatus::Failed);
    shop.retry("jan");
    shop.world.check_paid_once(&shop.gate, "jan").await;
}

#[tokio::test]
async fn only_a_lost_dispute_blocks_and_not_for_lack_of_funds() {
    for (token, dispute, blocks) in [
        (VISA, "status=needs_response", false),
        (VISA, "status=warning_closed", false),
        (VISA, "status=won", false),
        (VISA, "amount=100", true),
        ("pm_sandbox_sepaDebit", "reason=insufficient_funds", false),
        ("pm_sandbox_sepaDebit", "reason=debit_not_authorized", true),
    ] {
        let shop = Shop::new(token).await;
        let earlier = shop.pay_in_shop(&shop.method).await;
        shop.dispute(&earlier, dispute).await;
        shop.world.submit("feb");
        shop.world.run(&shop.gate, "feb").await;
        assert_eq!(shop.world.total("charges") == 1, blocks, "{dispute}");
    }
}

#[tokio::test]
async fn only_a_decline_that_condemns_the_method_blocks_it() {
    for (token, blocks) in [
        (STOLEN, true),
        ("tok_chargeDeclinedLostCard", true),
        ("pm_usBankAccount_accountClosed", true),
        ("pm_usBankAccount_debitNotAuthorized", true),
        ("pm_usBankAccount_insufficientFunds", false),
        ("tok_authenticationRequired", false),
        ("tok_chargeDeclinedExpiredCard", false),
        ("tok_chargeDeclinedInsufficientFunds", false),
    ] {
        let shop = Shop::new(token).await;
        shop.pay_in_shop(&shop.method).await;
        shop.world.clock.advance(DAY);
        shop.world.submit("feb");
        shop.world.run(&shop.gate, "feb").await;
        assert_eq!(shop.world.total("charges") == 1, blocks, "{token}");
    }
}

#[tokio::test]
async fn a_decline_counts_after_its_payment_intent_has_lost_the_error() {
    for (action, form) in [
        ("", "description=Changed"),
        ("/cancel", ""),
        ("/confirm", "payment_method=pm_card_mastercard"),
    ] {
        let shop = Shop::new(STOLEN).await;
        let intent = shop.pay_in_shop(&shop.method).await;
        let path = format!("/v1/payment_intents/{intent}{action}");
        shop.world.create(&path, form).await;
        shop.check_blocked(&shop.gate_without_charges(), "feb")
            .await;
        shop.world.assert_reason("feb", "stolen_card");
    }
}

#[tokio::test]
async fn an_ordinary_charge_needs_no_further_request() {
    let shop = Shop::new(VISA).await;
    let gate = shop.gate_without_charges();
    for invoice in ["jan", "feb", "mar"] {
        shop.world.submit(invoice);
        shop.world.check_paid_once(&gate, invoice).await;
    }
    // Each has a creation, a list, a search and a confirmation.
    assert_eq!(shop.proxy.requests().len(), 3 * 4);
    assert_eq!(shop.count_requests("/v1/charges"), 0);
}

#[tokio::test]
async fn a_disputed_direct_charge_blocks_the_card() {
    let shop = Shop::new(VISA).await;
    let form = format!(
        "amount=900&currency=eur&customer={}&source={}",
        shop.customer, shop.method
    );
    let charge = shop.world.create("/v1/charges", &form).await;
    shop.dispute(&charge, "").await;
    shop.check_blocked(&shop.gate, "feb").await;
}

#[tokio::test]
async fn a_dispute_is_found_behind_a_page_of_payments_that_the_gate_has_cached() {
    let shop = Shop::new(VISA).await;
    let world = &shop.world;
    shop.charge("jan", "charged: PAID").await;
    world.clock.advance(DAY);
    shop.fill_a_page().await;
    let gate = shop.gate_without_charges();
    world.submit("feb");
    world.check_paid_once(&gate, "feb").await;
    let january = world.reference("jan");
    let path = format!("/_config/return/{january}");
    world.create(&path, "").await;
    let recorded = gate.record_payment(&world.desk, &january).await;
    recorded.expect("recorded");
    world.submit("mar");
    world.check(&gate, "mar", "postponed").await;
}

#[tokio::test]
async fn a_gate_finds_its_own_decline_behind_a_page_of_payments_that_it_has_cached() {
    let shop = Shop::new(STOLEN).await;
    let world = &shop.world;
    let gate = shop.gate_without_charges();
    world.submit("jan");
    world.dies_at("before_send", &gate, "jan").await;
    world.clock.advance(Duration::from_secs(60));
    shop.fill_a_page().await;
    world.check(&gate, "jan", "declined: FAILED").await;
    world.submit("feb");
    world.check(&gate, "feb", "postponed").await;
    assert_eq!(world.total("charges"), 1);
}

#[tokio::test]
async fn a_gate_sees_a_new_dispute_of_an_old_payment_that_it_has_just_listed() {
    let shop = Shop::new(VISA).await;
    let world = &shop.world;
    shop.charge("jan", "charged: PAID").await;
    shop.charge("feb", "charged: PAID").await;
    let path = format!("/_config/return/{}", world.reference("jan"));
    world.create(&path, "").await;
    world.submit("mar");
    world.check(&shop.gate, "mar", "postponed").await;
}

#[tokio::test]
async fn a_later_success_frees_the_card_and_one_during_the_dispute_does_not() {
    let shop = Shop::new(VISA).await;
    shop.charge("jan", "charged: PAID").await;
    let payment = shop.world.reference("jan");
    shop.dispute(&payment, "status=under_review").await;
    shop.record(&payment).await;
    shop.charge("feb", "charged: PAID").await;
    shop.dispute(&payment, "status=lost").await;
    shop.check_blocked(&shop.gate, "mar").await;
    shop.record(&payment).await;
    shop.check_blocked(&shop.gate, "apr").await;
    shop.pay_in_shop(&shop.method).await;
    for invoice in ["mar", "apr"] {
        shop.world.check_paid_once(&shop.gate, invoice).await;
    }
}

#[tokio::test]
async fn a_new_mandate_frees_a_bank_account() {
    let shop = Shop::new("pm_sandbox_acssDebit").await;
    let world = &shop.world;
    let under = |mandate| shop.gate_for(&format!("{} {mandate}", shop.method));
    world.submit("jan");
    for expected in ["pending: WAITING", "charged: PAID"] {
        world.check(&under("mandate_1"), "jan", expected).await;
        world.clock.advance(DAY);
    }
    shop.dispute(&world.reference("jan"), "").await;
    shop.check_blocked(&under("mandate_1"), "feb").await;
    let renewed = under("mandate_2");
    world.check(&renewed, "feb", "pending: WAITING").await;
}

#[tokio::test]
async fn the_next_holder_sends_no_method_that_was_blocked_meanwhile() {
    let shop = Shop::new(VISA).await;
    let earlier = shop.pay_in_shop(&shop.method).await;
    shop.world.submit("feb");
    shop.world.dies_at("before_send", &shop.gate, "feb").await;
    let path = format!("/_config/return/{earlier}");
    shop.world.create(&path, "").await;
    shop.world.check(&shop.gate, "feb", "postponed").await;
    shop.world.assert_charged("feb", InvoiceStatus::Pending, 0);
}

#[tokio::test]
async fn the_block_does_not_hide_the_decline_of_the_attempt_itself() {
    let shop = Shop::new("pm_usBankAccount_accountClosed").await;
    shop.charge("jan", "pending: WAITING").await;
    shop.world.clock.advance(Duration::from_secs(600));
    shop.retry("jan");
    shop.world
        .check(&shop.gate, "jan", "declined: FAILED")
        .await;

    let shop = Shop::new(STOLEN).await;
    shop.world.submit("jan");
    shop.world.dies_at("before_settle", &shop.gate, "jan").await;
    shop.world
        .check(&shop.gate, "jan", "declined: FAILED")
        .await;
    assert_eq!(shop.count_requests("/confirm"), 1);
}

#[tokio::test]
async fn a_dispute_that_cannot_be_read_holds_the_charge_back() {
    let error = json!({ "type": "invalid_request_error" });
    for (status, expected, after_retry) in [
        (500, "not handled", "not handled"),
        (403, "postponed", "charged: PAID"),
    ] {
        let script = Script::Reject("/disputes", status, error.clone());
        let shop = Shop::with("stripe", VISA, script).await;
        shop.world.clock.skip_pauses();
        let earlier = shop.pay_in_shop(&shop.method).await;
        shop.dispute(&earlier, "").await;
        shop.charge("feb", expected).await;
        shop.retry("feb");
        shop.world.check(&shop.gate, "feb", after_retry).await;
    }
}
