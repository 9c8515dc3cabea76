//! The payment provider: the sandbox's own code. Each connection is observed, so that the trace
//! shows every request. The machine never crashes, because its books are the evidence for double
//! charges.

use std::io;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};

use anyhow::anyhow;
use billing_env::{BoxIo, Net};
use billing_sandbox::{Faults, SandboxHandle, Settings, Tls, serve_connection};
use serde_json::Value;
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};

use super::Machine;
use crate::net::SimNet;
use crate::profile::{CUSTOMERS, PROVIDER, PROVIDER_PORT, TEST_MODE_PORT, id_at_provider};
use crate::record::RunRecord;

/// The provider's machine.
pub struct ProviderMachine {
    pub machine: Machine,
    usual: Faults,
    sandbox_handle: SandboxHandle,
    live: Option<LiveMode>,
}

/// What a provider in live mode has in addition.
struct LiveMode {
    /// A gate sends a live key only over TLS.
    tls: Tls,
    certificate: String,
    /// The objects that test keys see.
    test_mode: SandboxHandle,
}

impl LiveMode {
    fn new(machine: &Machine, settings: &Settings) -> anyhow::Result<LiveMode> {
        let key = rcgen::KeyPair::generate_for(&rcgen::PKCS_ED25519)?;
        let params = rcgen::CertificateParams::new([PROVIDER.to_owned()])?;
        let certificate = params.self_signed(&key)?.pem();
        let test_mode = Settings {
            live: false,
            seed: !settings.seed,
            ..settings.clone()
        };
        Ok(LiveMode {
            tls: Tls::from_pem(certificate.as_bytes(), key.serialize_pem().as_bytes())?,
            certificate,
            test_mode: SandboxHandle::new(machine.env(), test_mode)?,
        })
    }
}

impl ProviderMachine {
    /// Creates the sandbox with the simulation's customers. In live mode, also creates a TLS
    /// certificate and a second sandbox for test keys.
    pub fn new(machine: Machine, settings: Settings) -> anyhow::Result<ProviderMachine> {
        let usual = settings.faults.clone();
        let live = settings.live.then(|| LiveMode::new(&machine, &settings));
        let sandbox_handle = SandboxHandle::new(machine.env(), settings)?;
        let provider = ProviderMachine {
            machine,
            usual,
            sandbox_handle,
            live: live.transpose()?,
        };
        for (customer, _) in CUSTOMERS {
            provider.add_customer(&id_at_provider(customer))?;
        }
        Ok(provider)
    }

    /// Creates the customer in the sandbox, and also in the sandbox for test keys if there is one.
    pub fn add_customer(&self, id: &str) -> anyhow::Result<()> {
        self.configure_all("/_config/customers", &format!("id={id}"))
    }

    /// Likewise creates a payment method that behaves like the test method `like`.
    pub fn add_method(&self, id: &str, like: &str) -> anyhow::Result<()> {
        self.configure_all("/_config/payment_methods", &format!("id={id}"))?;
        self.change_method(id, like)
    }

    /// Lets the payment method behave like the test method `like` from now on.
    pub fn change_method(&self, id: &str, like: &str) -> anyhow::Result<()> {
        let path = format!("/_config/payment_methods/{id}");
        self.configure_all(&path, &format!("like={like}"))
    }

    fn configure_all(&self, path: &str, form: &str) -> anyhow::Result<()> {
        let test_mode = self.live.iter().map(|live| &live.test_mode);
        for sandbox_handle in test_mode.chain([&self.sandbox_handle]) {
            let done = sandbox_handle.configure(path, form);
            done.map_err(|refusal| anyhow!("the provider refuses {path} {form}: {refusal}"))?;
        }
        Ok(())
    }

    /// The certificate of a provider in live mode, as PEM.
    pub fn certificate(&self) -> Option<&str> {
        self.live.as_ref().map(|live| live.certificate.as_str())
    }

    /// Executes a request at once and without faults, as for a customer, a bank or the dashboard.
    pub fn execute(&self, method: &str, path: &str, form: &str) -> anyhow::Result<Value> {
        let answer = self.sandbox_handle.execute(method, path, form);
        answer.map_err(|refusal| anyhow!("the provider refuses {method} {path} {form}: {refusal}"))
    }

    /// The provider's record of all charges.
    pub fn books(&self) -> Books {
        Books(self.sandbox_handle.books())
    }

    /// The webhook events since the last call.
    pub fn take_events(&self) -> Vec<Value> {
        let events = self.sandbox_handle.configure("/_config/events", "");
        serde_json::from_value(events.expect("the sandbox has this route")).expect("a list")
    }

    /// Completes 3-D Secure for this PaymentIntent, as its customer would. Ignores a refusal,
    /// because the payment may have changed meanwhile.
    pub fn authenticate(&self, intent: &str) {
        let path = format!("/_config/authenticate/{intent}");
        drop(self.sandbox_handle.configure(&path, "outcome=success"));
    }

    pub fn set_faults(&self, faults: Faults) {
        self.sandbox_handle.set_faults(faults);
    }

    /// The faults that this provider always has: short delays, and for some kinds ignored keys or
    /// forgotten declines.
    pub fn usual_faults(&self) -> Faults {
        self.usual.clone()
    }

    /// Ends all faults but the usual ones.
    pub fn behave(&self) {
        self.set_faults(self.usual_faults());
    }

    /// Runs the machine's process: accepts connections and serves the provider's API. Writes each
    /// request to the trace. In live mode, it uses TLS, and serves test keys on a second port
    /// without tracing.
    pub async fn run(self: Arc<ProviderMachine>) -> turmoil::Result {
        let net = SimNet(self.machine.clock.clone());
        let mut listener = net.listen(&format!("0.0.0.0:{PROVIDER_PORT}")).await?;
        if let Some(live) = &self.live {
            let mut listener = net.listen(&format!("0.0.0.0:{TEST_MODE_PORT}")).await?;
            let sandbox_handle = live.test_mode.clone();
            tokio::spawn(async move {
                while let Ok((io, _)) = listener.accept().await {
                    tokio::spawn(serve_connection(io, sandbox_handle.clone()));
                }
            });
        }
        loop {
            let (io, from) = listener.accept().await?;
            let from = turmoil::reverse_lookup(from.ip()).unwrap_or_default();
            tokio::spawn(self.clone().serve(io, from));
        }
    }

    async fn serve(self: Arc<ProviderMachine>, mut io: BoxIo, from: String) -> io::Result<()> {
        if let Some(live) = &self.live {
            io = live.tls.accept(io).await?;
        }
        let record = self.machine.record.clone();
        let observed = ObservedConnection { io, from, record };
        serve_connection(Box::new(observed), self.sandbox_handle.clone()).await;
        Ok(())
    }
}

/// The provider's books at one moment: its own record of all charges.
#[derive(Default)]
pub struct Books(pub Value);

/// A charge in the books.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Row {
    pub id: String,
    pub amount: u64,
    pub succeeded: bool,
    pub pending: bool,
}

impl Books {
    /// All successful charges, with their invoices.
    pub fn charges(&self) -> Vec<(String, Row)> {
        self.invoices()
            .into_iter()
            .flat_map(|(invoice, rows)| {
                rows.into_iter()
                    .filter(|row| row.succeeded)
                    .map(move |row| (invoice.clone(), row))
            })
            .collect()
    }

    /// All charges of an invoice, also failed and pending ones, the oldest first.
    pub fn charges_of(&self, invoice: &str) -> Vec<Row> {
        let rows = self.0["invoices"][invoice].as_array();
        rows.into_iter()
            .flatten()
            .map(|row| Row {
                id: row[0].as_str().unwrap_or_default().to_owned(),
                amount: row[1].as_u64().unwrap_or_default(),
                succeeded: row[3] == "succeeded",
                pending: row[3] == "pending",
            })
            .collect()
    }

    /// The successful charge of an invoice. The first one, if a fault allowed several.
    pub fn charge_of(&self, invoice: &str) -> Option<Row> {
        self.charges_of(invoice)
            .into_iter()
            .find(|row| row.succeeded)
    }

    /// All invoices in the books, with their charges.
    pub fn invoices(&self) -> Vec<(String, Vec<Row>)> {
        let invoices = self.0["invoices"].as_object();
        invoices
            .into_iter()
            .flatten()
            .map(|(invoice, _)| (invoice.clone(), self.charges_of(invoice)))
            .collect()
    }
}

/// A connection whose requests are written to the trace.
struct ObservedConnection {
    io: BoxIo,
    from: String,
    record: RunRecord,
}

impl ObservedConnection {
    /// Writes the request in `bytes` to the trace, and records it as a send if it can move money.
    /// Requests are small and arrive in one piece.
    fn hear(&self, bytes: &[u8]) {
        let text = String::from_utf8_lossy(bytes);
        let Some((head, body)) = text.split_once("\r\n\r\n") else {
            return;
        };
        let mut lines = head.lines();
        let Some(request) = lines.next().and_then(|line| line.rsplit_once(" HTTP/")) else {
            return;
        };
        let key = lines.find_map(|line| {
            let (name, value) = line.split_once(':')?;
            name.eq_ignore_ascii_case("idempotency-key")
                .then(|| value.trim())
        });
        // The gate adds this suffix to the key of the request that moves the money. The JSON API
        // has only one POST.
        let moves_money = match request.0 {
            "POST /json/payments" => key,
            _ => key.and_then(|key| key.strip_suffix(":confirm")),
        };
        if let Some(key) = moves_money {
            self.record.sent(&self.from, key);
        }
        let invoice = form_value(body, "metadata%5Binvoice_id%5D").unwrap_or_default();
        let method = form_value(body, "payment_method")
            .map(|method| format!(" method={method}"))
            .unwrap_or_default();
        self.record.note(format_args!(
            "provider hears {} from {} key={} {invoice}{method}",
            request.0,
            self.from,
            key.unwrap_or("none")
        ));
    }
}

fn form_value<'a>(body: &'a str, name: &str) -> Option<&'a str> {
    body.split('&').find_map(|pair| {
        let (key, value) = pair.split_once('=')?;
        (key == name).then_some(value)
    })
}

impl AsyncRead for ObservedConnection {
    fn poll_read(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        let before = buffer.filled().len();
        let polled = Pin::new(&mut self.io).poll_read(cx, buffer);
        if let Poll::Ready(Ok(())) = &polled {
            self.hear(&buffer.filled()[before..]);
        }
        polled
    }
}

impl AsyncWrite for ObservedConnection {
    fn poll_write(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.io).poll_write(cx, bytes)
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.io).poll_flush(cx)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.io).poll_shutdown(cx)
    }
}
