//! A sandbox in the test's thread, and the requests that most tests send to it.

use std::time::Duration;

use billing_sandbox::{Faults, Sandbox, Settings};
use billing_testkit::clock::IdleClock;
use billing_testkit::http::Request;
use http::HeaderMap;
use serde_json::Value;
use tokio::net::TcpStream;
use tokio_rustls::TlsConnector;

pub const PAYMENT_INTENTS: &str = "/v1/payment_intents";
pub const VISA: &str = "payment_method=pm_card_visa";

pub struct TestClient {
    pub sandbox: Sandbox,
    pub auth: Option<String>,
    /// If set, the client uses HTTPS with the server name `localhost`.
    pub tls: Option<TlsConnector>,
}

#[derive(Debug)]
pub struct HttpResponse {
    pub status: u16,
    pub replayed: bool,
    pub headers: HeaderMap,
    pub body: Value,
}

/// A PaymentIntent that charges a card with 15 USD at once.
pub fn charge_form(invoice: &str) -> String {
    format!("amount=1500&currency=usd&{VISA}&confirm=true&metadata[invoice_id]={invoice}")
}

impl HttpResponse {
    pub fn text(&self, path: &str) -> &str {
        self.body
            .pointer(path)
            .and_then(Value::as_str)
            .unwrap_or_default()
    }

    /// The HTTP status and the code of the error.
    pub fn refusal(&self) -> (u16, &str) {
        (self.status, self.text("/error/code"))
    }

    /// The text at `path` of each object in a list.
    pub fn listed(&self, path: &str) -> Vec<&str> {
        self.body["data"]
            .as_array()
            .expect("a list")
            .iter()
            .map(|object| object.pointer(path).and_then(Value::as_str))
            .map(Option::unwrap_or_default)
            .collect()
    }

    pub fn header(&self, name: &str) -> Option<&str> {
        self.headers.get(name).and_then(|value| value.to_str().ok())
    }
}

impl TestClient {
    pub async fn new() -> TestClient {
        TestClient::with_settings(Settings::default()).await
    }

    pub async fn with_settings(settings: Settings) -> TestClient {
        let sandbox = Sandbox::start(IdleClock::env(), settings, "127.0.0.1:0")
            .await
            .expect("a free port on loopback");
        TestClient {
            sandbox,
            auth: Some("Bearer sk_test_sandbox".to_owned()),
            tls: None,
        }
    }

    /// `change`: how the sandbox differs from the default.
    pub async fn with(change: impl FnOnce(&mut Settings)) -> TestClient {
        let mut settings = Settings::default();
        change(&mut settings);
        TestClient::with_settings(settings).await
    }

    /// `faults`: as in `set_faults`.
    pub async fn with_faults(faults: &str) -> TestClient {
        let client = TestClient::new().await;
        client.set_faults(faults);
        client
    }

    /// The sandbox has these faults from now on, and no others. The text is the form of `POST
    /// /_config/faults`.
    pub fn set_faults(&self, faults: &str) {
        let sandbox_handle = self.sandbox.sandbox_handle();
        sandbox_handle.set_faults(Faults::default());
        let changed = sandbox_handle.configure("/_config/faults", faults);
        changed.expect("the sandbox has these faults");
    }

    /// Returns `None` if the connection ended without a response.
    pub async fn send(
        &self,
        method: &str,
        path: &str,
        key: Option<&str>,
        body: &str,
    ) -> Option<HttpResponse> {
        let mut request = Request::new(&format!("{method} {path}")).form(body);
        if let Some(auth) = &self.auth {
            request = request.header("Authorization", auth);
        }
        if let Some(key) = key {
            request = request.header("Idempotency-Key", key);
        }
        let stream = TcpStream::connect(self.sandbox.local_addr()).await.ok()?;
        let response = match &self.tls {
            None => request.send_over(stream).await.ok()?,
            Some(connector) => {
                let name = "localhost".try_into().expect("a server name");
                let stream = connector.connect(name, stream).await.ok()?;
                request.send_over(stream).await.ok()?
            }
        };
        Some(HttpResponse {
            status: response.status,
            replayed: response.header("idempotent-replayed") == Some("true"),
            body: response.json().unwrap_or_default(),
            headers: response.headers,
        })
    }

    pub async fn post(&self, path: &str, body: &str) -> HttpResponse {
        self.post_keyed(path, None, body).await
    }

    /// `key`: the idempotency key.
    pub async fn post_keyed(&self, path: &str, key: Option<&str>, body: &str) -> HttpResponse {
        self.send("POST", path, key, body)
            .await
            .expect("a response")
    }

    pub async fn get(&self, path: &str) -> HttpResponse {
        self.send("GET", path, None, "").await.expect("a response")
    }

    /// Each line is a form that `path` refuses with status 400, the parameter that the error names,
    /// and optionally its code.
    pub async fn check_invalid(&self, path: &str, key: Option<&str>, lines: &str) {
        for line in lines.lines() {
            let cells: Vec<_> = line.split_whitespace().collect();
            let refused = self.post_keyed(path, key, cells[0]).await;
            let error = [refused.text("/error/param"), refused.text("/error/code")];
            let is_right = refused.status == 400 && error.starts_with(&cells[1..]);
            assert!(is_right, "{line}: {refused:?}");
        }
    }

    pub async fn get_charge(&self, id: &str) -> HttpResponse {
        self.get(&format!("/v1/charges/{id}")).await
    }

    /// Searches the objects of the list at `path`.
    pub async fn search(&self, path: &str, query: &str) -> HttpResponse {
        let query: String = form_urlencoded::byte_serialize(query.as_bytes()).collect();
        self.get(&format!("{path}/search?query={query}")).await
    }

    /// Posts `charge_form` to `PAYMENT_INTENTS`.
    pub async fn charge(&self, key: Option<&str>, invoice: &str) -> HttpResponse {
        self.post_keyed(PAYMENT_INTENTS, key, &charge_form(invoice))
            .await
    }

    /// Creates a customer. Returns its id.
    pub async fn customer(&self) -> String {
        let customer = self.post("/v1/customers", "").await;
        customer.text("/id").to_owned()
    }

    /// Creates a PaymentIntent of 15 USD for an invoice. Returns its id.
    pub async fn intent(&self, invoice: &str) -> String {
        let body = format!("amount=1500&currency=usd&metadata[invoice_id]={invoice}");
        let response = self.post(PAYMENT_INTENTS, &body).await;
        assert_eq!(
            response.text("/status"),
            "requires_payment_method",
            "{response:?}"
        );
        response.text("/id").to_owned()
    }

    pub async fn confirm(&self, intent: &str, body: &str) -> HttpResponse {
        let path = format!("{PAYMENT_INTENTS}/{intent}/confirm");
        self.post(&path, body).await
    }

    /// The statuses of an invoice's charges in the books, the oldest first.
    pub async fn charge_statuses(&self, invoice: &str) -> Vec<String> {
        let books = self.get("/_config/books").await.body;
        let rows = books["invoices"][invoice]
            .as_array()
            .cloned()
            .unwrap_or_default();
        rows.iter()
            .map(|row| row[3].as_str().unwrap_or_default().to_owned())
            .collect()
    }

    /// Waits until the books have charges with these statuses for the invoice.
    pub async fn wait_for_charges(&self, invoice: &str, wanted: &[&str]) {
        let waited = tokio::time::timeout(Duration::from_secs(10), async {
            while self.charge_statuses(invoice).await != wanted {
                tokio::time::sleep(Duration::from_millis(10)).await;
            }
        });
        assert!(
            waited.await.is_ok(),
            "{invoice}: the statuses are {:?}, not {wanted:?}",
            self.charge_statuses(invoice).await
        );
    }
}
