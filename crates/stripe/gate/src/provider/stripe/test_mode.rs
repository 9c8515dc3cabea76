//! Stripe's test cards, and the requests that only a check of the provider sends. The cards are
//! those of <https://docs.stripe.com/testing>.

use http::Method;
use http::header::HeaderMap;

use super::api::form;
use crate::http::{HttpRequest, HttpResponse, path_segment};

/// How a test card answers a charge.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Card {
    Good,
    NoFunds,
    Lost,
    /// Needs 3-D Secure for every payment.
    Challenged,
}

impl Card {
    /// Returns Stripe's name of the test card, for which Stripe makes a new payment method in each
    /// request. `as_token` selects the token that the Charges API takes instead.
    pub fn name(self, as_token: bool) -> String {
        let prefix = if as_token { "tok" } else { "pm_card" };
        let name = match self {
            Card::Good => "visa",
            Card::NoFunds => "visa_chargeDeclinedInsufficientFunds",
            Card::Lost => "visa_chargeDeclinedLostCard",
            Card::Challenged => "authenticationRequired",
        };
        format!("{prefix}_{name}")
    }

    /// Returns the body of a confirmation with the customer present. Stripe demands a `return_url`,
    /// to which only a browser would go.
    pub fn on_session(self) -> String {
        let method = self.name(false);
        format!("payment_method={method}&return_url=https://example.com/")
    }
}

/// Builds the request that creates the check's own customer.
pub fn create_customer() -> HttpRequest {
    let body = "description=billing-worker+check-provider";
    form("/v1/customers", body, HeaderMap::new())
}

/// Builds the request that deletes the customer.
pub fn delete_customer(id: &str) -> HttpRequest {
    HttpRequest {
        method: Method::DELETE,
        ..HttpRequest::get(format!("/v1/customers/{}", path_segment(id)))
    }
}

/// Narrows the request for a page of the account's charges to one customer.
pub fn of_customer(mut page: HttpRequest, customer: &str) -> HttpRequest {
    page.path += &format!("&customer={}", path_segment(customer));
    page
}

/// Builds the request that refunds a PaymentIntent or a charge. `amount` is in Stripe's unit. None
/// refunds all that is left.
pub fn refund(payment: &str, amount: Option<u64>) -> HttpRequest {
    let name = if payment.starts_with("pi_") {
        "payment_intent"
    } else {
        "charge"
    };
    let amount = amount.map_or(String::new(), |amount| format!("&amount={amount}"));
    let body = format!("{name}={}{amount}", path_segment(payment));
    form("/v1/refunds", &body, HeaderMap::new())
}

/// Returns the id of the object in a successful response.
pub fn id_in(response: &HttpResponse) -> Option<String> {
    let object: serde_json::Value = serde_json::from_slice(&response.body).ok()?;
    let id = object["id"].as_str()?;
    response.status.is_success().then(|| id.to_owned())
}
