//! Charges with two HTTP requests, as a program without one of our clients does. It also trains the
//! HTTP routes for a profile-guided build, which must need neither Node nor Java.

use anyhow::{Context, Result, ensure};
use bytes::Bytes;
use http_body_util::Full;
use hyper::Request;
use hyper::header::{CONTENT_TYPE, HOST, HeaderValue};
use serde_json::{Value, json};
use tokio::net::TcpStream;

use super::invoice::{CURRENCY, HOLDER, Invoice, TOTAL_MINOR, scrambled};
use crate::direct::Connection;

const LEDGER_HEADER: &str = "billing-ledger";

/// A kept-alive HTTP/1.1 connection to one node.
pub struct HttpCalls {
    connection: Connection,
    host: HeaderValue,
    ledger: HeaderValue,
}

impl HttpCalls {
    /// Connects, and asks for the ledger's name as the clients do.
    pub async fn connect(address: &str) -> Result<HttpCalls> {
        let stream = TcpStream::connect(address).await?;
        stream.set_nodelay(true)?;
        let mut connection = Connection::over(stream).await?;
        let host = HeaderValue::from_str(address)?;
        let request = post(&host, "/v1/charges", &json!({}))?;
        let response = connection.response_to(request).await?;
        let ledger = response.headers().get(LEDGER_HEADER);
        Ok(HttpCalls {
            connection,
            host,
            ledger: ledger.context("the node names no ledger")?.clone(),
        })
    }

    /// Fails unless the invoice is new. `call` is unique, and gives the request's id.
    pub async fn charge(&mut self, invoice: &Invoice, call: u64) -> Result<bool> {
        let begin = json!({
            "invoice_id": invoice.id,
            "total_minor": TOTAL_MINOR,
            "currency": CURRENCY,
            "customer_id": invoice.customer,
            "holder": HOLDER,
            "has_look_up": false,
            "request_id": uuid_of(call),
            "repeat": false,
        });
        let permission = self.send("/v1/charges/begin", &begin).await?;
        let finish = json!({
            "key": permission["key"],
            "token": permission["token"],
            "outcome": "charged",
            "payment_id": invoice.payment,
            "function_ended": true,
        });
        let answer = self.send("/v1/charges/finish", &finish).await?;
        let is_paid = answer["state"]["reason"] == "paid";
        ensure!(is_paid, "an invoice is not paid: {answer}");
        Ok(true)
    }

    async fn send(&mut self, path: &str, body: &Value) -> Result<Value> {
        let mut request = post(&self.host, path, body)?;
        request
            .headers_mut()
            .insert(LEDGER_HEADER, self.ledger.clone());
        let answer = self.connection.exchange(request).await?;
        Ok(serde_json::from_slice(&answer)?)
    }
}

fn post(host: &HeaderValue, path: &str, body: &Value) -> Result<Request<Full<Bytes>>> {
    let request = Request::post(path)
        .header(HOST, host)
        .header(CONTENT_TYPE, "application/json");
    Ok(request.body(Full::new(serde_json::to_vec(body)?.into()))?)
}

/// A UUID of version 4 that looks random. A node refuses any other id for a request.
fn uuid_of(call: u64) -> String {
    let mut id = format!("{:016x}{:016x}", scrambled(call), scrambled(!call));
    id.replace_range(12..13, "4");
    id.replace_range(16..17, "8");
    for position in [20, 16, 12, 8] {
        id.insert(position, '-');
    }
    id
}
