//! Which request gets an attempt, and with which method. No wait ends by itself here.

use std::collections::BTreeMap;

use billing_core::InvoiceStatus::{Failed, Paid, Pending};

use super::{Dice, Play, ReferenceModel, follow};

#[derive(Clone, Copy, Default, PartialEq)]
enum OrderState {
    Requested,
    Retried,
    #[default]
    Waits,
    Failed,
    Paid,
}

#[derive(Default)]
struct OrderModel {
    state: OrderState,
    /// None: the customer's default.
    method: Option<String>,
    caller_retries: bool,
    attempts: u64,
    /// Whether the last decline of each method was final.
    declines: BTreeMap<Option<String>, bool>,
}

impl OrderModel {
    fn attempt(&mut self, dice: &mut Dice) -> String {
        let (state, outcome) = match dice.below(8) {
            0 => (OrderState::Paid, "charged pi_1"),
            1 | 2 => (OrderState::Failed, "declined stolen sole waits never"),
            _ => (OrderState::Waits, "declined poor sole waits 1d/1d/1d/1d/1d"),
        };
        self.declines
            .insert(self.method.clone(), state == OrderState::Failed);
        self.state = match state {
            OrderState::Waits if self.caller_retries => OrderState::Failed,
            state => state,
        };
        self.attempts += 1;
        let number = self.attempts;
        format!(
            "ana acquires inv for 60s
             ana begins inv with token {number} print order:
             ana settles inv/{number} with token {number} {outcome}"
        )
    }

    fn request(&mut self, dice: &mut Dice) -> String {
        let method = format!("pm_{}", dice.below(2));
        let alone = dice.percent(30);
        let after = dice.between(1, self.attempts + 1);
        let line = format!("app requests inv by {method} after {after}");
        let method = Some(method);
        let decline = self.declines.get(&method);
        let may_try = decline.is_none_or(|is_final| !is_final && after == self.attempts);
        if may_try && !matches!(self.state, OrderState::Requested | OrderState::Paid) {
            self.state = OrderState::Requested;
            self.method = method;
            self.caller_retries = alone;
        }
        line + if alone { " alone" } else { "" }
    }
}

impl ReferenceModel for OrderModel {
    fn act(&mut self, dice: &mut Dice, nth: u64) -> (String, bool) {
        let by_default = "op retries inv by default".to_owned();
        match (dice.below(5), self.state) {
            (0, OrderState::Requested | OrderState::Paid) => (by_default, false),
            (0, state) if nth > 0 => {
                if state == OrderState::Failed {
                    self.declines.clear();
                }
                self.state = OrderState::Retried;
                self.method = None;
                (by_default, true)
            }
            (1..=3, OrderState::Requested | OrderState::Retried) => (self.attempt(dice), true),
            _ => (self.request(dice), true),
        }
    }

    fn compare(&self, play: &Play, story: &str) {
        let view = play.view("inv").expect("the first step is a request");
        let order = view.order.expect("the first step is a request");
        let is_same = match self.state {
            OrderState::Requested | OrderState::Retried => {
                (view.status, view.next_try_in_ms) == (Pending, 0)
            }
            OrderState::Waits => view.status == Pending && view.next_try_in_ms > 0,
            OrderState::Failed => view.status == Failed,
            OrderState::Paid => view.status == Paid,
        };
        assert!(is_same, "{story}");
        assert_eq!(
            order.requested,
            self.state == OrderState::Requested,
            "{story}"
        );
        assert_eq!(
            order.method.map(|method| method.to_string()),
            self.method,
            "{story}"
        );
    }
}

#[test]
fn orders_follow_a_naive_model() {
    follow::<OrderModel>();
}
