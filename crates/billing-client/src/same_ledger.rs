//! Stops a client from charging by another ledger than its own. That ledger would not know which
//! invoices are paid, and permit each charge again.
//!
//! With a setting, every call names the ledger, and every answer must. Without one, the calls for
//! own charges name the ledger that has answered the first of them.

use std::sync::{Arc, OnceLock};

use billing_proto::status::{LEDGER, NAMED, other_ledger};
use http::{HeaderMap, HeaderValue, Request};
use tonic::{Code, Status, body::Body};

/// How the paths of the services for own charges begin.
const OWN_SERVICES: &str = "/billing.v1.Own";

/// The name of the client's ledger. Clones share it.
#[derive(Clone, Debug, Default)]
pub(crate) struct LedgerName {
    name: Arc<OnceLock<HeaderValue>>,
    is_setting: bool,
}

/// What the answer to one call must show.
pub(crate) struct Expected {
    ledger: LedgerName,
    /// The call has named the ledger, so a node of another one has refused it.
    was_named: bool,
}

impl LedgerName {
    /// Takes the name of a setting. One that fits no header matches no ledger.
    pub fn of_setting(name: &str) -> LedgerName {
        let name = HeaderValue::try_from(name).unwrap_or(HeaderValue::from_static("(invalid)"));
        LedgerName {
            name: Arc::new(name.into()),
            is_setting: true,
        }
    }

    /// Names the ledger in a call. Returns None if any ledger may answer it.
    pub fn address_call(&self, request: &mut Request<Body>) -> Option<Expected> {
        let path = request.uri().path();
        if !self.is_setting && !path.contains(OWN_SERVICES) {
            return None;
        }
        if self.is_setting
            && let Ok(named) = format!("{NAMED}{path}").parse()
        {
            *request.uri_mut() = named;
        }
        let name = self.name.get();
        if let Some(name) = name {
            request.headers_mut().insert(LEDGER, name.clone());
        }
        Some(Expected {
            ledger: self.clone(),
            was_named: name.is_some(),
        })
    }
}

impl Expected {
    /// Refuses the answer of another ledger, and with a setting also one that names none.
    pub fn check_response(&self, headers: &HeaderMap) -> Result<(), Status> {
        let Some(answered) = headers.get(LEDGER) else {
            return self.check_unnamed(headers);
        };
        let name = self.ledger.name.get_or_init(|| answered.clone());
        if name == answered {
            return Ok(());
        }
        let text = |name: &HeaderValue| String::from_utf8_lossy(name.as_bytes()).into_owned();
        let why = other_ledger(&text(answered), &text(name));
        Err(if self.was_named {
            like_a_node_that_is_down(why)
        } else {
            Status::unknown(why)
        })
    }

    fn check_unnamed(&self, headers: &HeaderMap) -> Result<(), Status> {
        if !self.ledger.is_setting {
            return Ok(());
        }
        let code = headers.get("grpc-status");
        match code.map_or(Code::Ok, |code| Code::from_bytes(code.as_bytes())) {
            Code::Ok => Err(Status::unknown("the answer does not name its ledger")),
            Code::Unimplemented => Err(like_a_node_that_is_down(
                "this node does not name its ledger: upgrade it to version 0.7".to_owned(),
            )),
            _ => Ok(()),
        }
    }
}

/// Nothing was applied, and the client goes on with another endpoint.
fn like_a_node_that_is_down(why: String) -> Status {
    Status::from_error(Box::new(tonic::ConnectError(why.into())))
}
