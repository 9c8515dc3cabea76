//! Stands between a gate and the sandbox. Records the requests, and gives answers that the sandbox
//! does not have.

use std::convert::Infallible;
use std::sync::Arc;
use std::time::Duration;

use billing_gate::{Endpoint, Gate, GateConfig, Profile, SHIPPED};
use billing_sandbox::SandboxHandle;
use http::{Request, Response};
use http_body_util::BodyExt;
use hyper::{body::Incoming, server::conn::http1, service::service_fn};
use hyper_util::rt::TokioIo;
use parking_lot::Mutex;
use serde_json::{Value, json};
use tokio::{net::TcpListener, sync::Notify};

use crate::world::{World, everyone};

pub type RequestFilter = Box<dyn Fn(&str, &str) -> bool + Send + Sync>;

pub enum Script {
    Forward,
    /// Answers nothing before this many requests have arrived.
    HoldUntil(usize),
    /// Changes each answer of the sandbox.
    Edit(fn(&mut Value)),
    /// Answers each POST, search or read of disputes whose path ends with this text with the status
    /// and the error.
    Reject(&'static str, u16, Value),
    /// Answers each search for several invoices with 400.
    RejectSharedSearches,
    /// Never answers the first search for several invoices.
    StallSharedSearch,
    /// Answers each request of a race but the first with 429 and this code.
    RefuseRivals(&'static str),
    /// Answers a request with 503, without passing it on, if this returns true for its method and
    /// path.
    Fail(RequestFilter),
}

pub struct Proxy {
    pub address: String,
    /// Reports that `Script::StallSharedSearch` has stalled its request.
    pub stalled: Notify,
    sandbox: SandboxHandle,
    script: Script,
    requests: Mutex<Vec<Value>>,
}

impl Proxy {
    pub async fn start(world: &World, script: Script) -> Arc<Proxy> {
        let listener = TcpListener::bind("127.0.0.1:0").await.expect("a port");
        let proxy = Arc::new(Proxy {
            address: listener.local_addr().expect("an address").to_string(),
            sandbox: world.sandbox.sandbox_handle(),
            script,
            stalled: Notify::new(),
            requests: Mutex::default(),
        });
        let serving = proxy.clone();
        tokio::spawn(async move {
            while let Ok((stream, _)) = listener.accept().await {
                let proxy = serving.clone();
                let service = service_fn(move |request| proxy.clone().answer(request));
                tokio::spawn(http1::Builder::new().serve_connection(TokioIo::new(stream), service));
            }
        });
        proxy
    }

    /// A gate with a shipped profile that charges this customer through the proxy.
    pub fn gate(&self, world: &World, profile: &str, customer: &str, method: &str) -> Gate {
        world.gate_with("", |config| {
            self.configure(config, profile, customer, method)
        })
    }

    pub fn configure(&self, config: &mut GateConfig, profile: &str, customer: &str, method: &str) {
        config.provider = profile.to_owned();
        config.profile = Profile::named(profile, SHIPPED).expect("shipped");
        config.endpoint = Endpoint::plain(&self.address).expect("an address");
        config.payers = everyone(Some(customer), method);
    }

    /// The URLs of the searches for several invoices.
    pub fn shared_searches(&self) -> Vec<String> {
        self.requests()
            .into_iter()
            .map(|request| request["url"].to_string())
            .filter(|url| url.contains("+OR+"))
            .collect()
    }

    pub fn requests(&self) -> Vec<Value> {
        self.requests.lock().clone()
    }

    async fn answer(
        self: Arc<Self>,
        request: Request<Incoming>,
    ) -> Result<Response<String>, Infallible> {
        let (mut head, body) = request.into_parts();
        // Without this header the sandbox holds back no request, like any other provider.
        let race_header = head.headers.remove("sandbox-race");
        let race = race_header.as_ref().and_then(|value| value.to_str().ok());
        let body = body.collect().await.expect("a body").to_bytes();
        self.requests.lock().push(json!({
            "method": head.method.as_str(),
            "url": head.uri.to_string(),
            "body": String::from_utf8_lossy(&body),
            "version": head.headers.get("stripe-version").and_then(|value| value.to_str().ok()),
            "race": race,
        }));
        while matches!(self.script, Script::HoldUntil(count) if self.requests().len() < count) {
            tokio::task::yield_now().await;
        }
        if let (Script::RefuseRivals(code), Some(race)) = (&self.script, race) {
            let requests = self.requests();
            if requests
                .iter()
                .filter(|request| request["race"] == race)
                .count()
                > 1
            {
                let error = json!({ "error": { "type": "invalid_request_error", "code": code } });
                return Ok(respond(429, error.to_string()));
            }
            // The first request is still at work when the others arrive.
            tokio::time::sleep(Duration::from_millis(100)).await;
        }
        if head.uri.to_string().contains("+OR+") {
            match self.script {
                Script::RejectSharedSearches => return Ok(respond(400, String::new())),
                Script::StallSharedSearch if self.shared_searches().len() == 1 => {
                    self.stalled.notify_one();
                    std::future::pending::<()>().await;
                }
                _ => {}
            }
        }
        if let Script::Fail(fails) = &self.script
            && fails(head.method.as_str(), head.uri.path())
        {
            let error = json!({ "error": { "type": "api_error" } });
            return Ok(respond(503, error.to_string()));
        }
        if let Script::Reject(path, status, error) = &self.script
            && (head.method == "POST" || path.ends_with("/search") || path.ends_with("/disputes"))
            && head.uri.path().ends_with(path)
        {
            return Ok(respond(*status, json!({ "error": error }).to_string()));
        }
        let response = self.sandbox.answer(Request::from_parts(head, body.into()));
        let (mut head, body) = response.await.expect("no reply is lost").into_parts();
        let body = body.collect().await.expect("a body").to_bytes();
        let mut answer = serde_json::from_slice(&body).expect("JSON");
        if let Script::Edit(edit) = self.script {
            edit(&mut answer);
        }
        head.headers.remove("content-length");
        Ok(Response::from_parts(head, answer.to_string()))
    }
}

fn respond(status: u16, body: String) -> Response<String> {
    let response = Response::builder().status(status).body(body);
    response.expect("a status")
}
