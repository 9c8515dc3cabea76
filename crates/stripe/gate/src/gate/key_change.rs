//! Replaces the gate's secret key while it runs, with another key of the same account and mode.
//!
//! The ledger knows an account only by its name and mode. With a key of another account under that
//! name, a look-up would miss the 80 that an open attempt has charged. So the provider must show
//! that both keys see the same account. See docs/stripe/internals/providers.md#a-new-key.

use std::sync::Arc;
use std::time::Duration;

use billing_env::within;
use billing_types::ObjectId;
use http::StatusCode;
use serde_json::Value;

use super::{Credential, Gate};
use crate::config::{GateConfig, GateError};
use crate::http::path_segment;
use crate::obstacle::{Obstacle, ObstacleKind};
use crate::profile::Api;
use crate::provider::{ProviderAnswer, ProviderRead, ReadQuery, SafeCall};
use crate::secret::SecretKey;

const INTENTS: &str = "/v1/payment_intents";
const CHARGES: &str = "/v1/charges";
/// How long a request waits for the end of a hold.
const HOLD_WAIT: Duration = Duration::from_secs(5);

/// The facts that identify the account of a key. They stay true after that key is revoked.
#[derive(Clone, Debug, Default)]
pub struct AccountEvidence {
    /// The provider's id of the account. None: the provider has not named it.
    id: Option<String>,
    /// The account's newest payment. None: it has none.
    payment: Option<ObjectId>,
}

/// Why the gate keeps its key. Never contains a key.
#[derive(Debug, thiserror::Error)]
pub enum KeyChangeError {
    /// A gate would not start with this key, for example because it is of the other mode.
    #[error(transparent)]
    Unusable(#[from] GateError),
    /// The provider does not accept the key, or the key may not read payments.
    #[error("{0}")]
    Refused(String),
    #[error("the key belongs to another account: {0}")]
    OtherAccount(String),
    /// A request has failed. Another try may succeed.
    #[error("cannot check the key yet: {0}")]
    Unchecked(String),
    #[error("this provider does not show which account a key belongs to: restart the worker")]
    Unsupported,
}

impl Gate {
    /// Whether the gate sends its requests with this key.
    pub fn has_key(&self, key: &SecretKey) -> bool {
        self.credential().key.is_same(key)
    }

    /// Asks the provider about the account of the gate's key, with two reads. Keep the result for
    /// [`Gate::change_key`], which may come after the key is revoked.
    pub async fn account_evidence(&self) -> Result<AccountEvidence, KeyChangeError> {
        if !self.is_stripe() {
            return Err(KeyChangeError::Unsupported);
        }
        let path = format!("{}?limit=1", self.payments_path());
        let list = self.read_about_account(path).await?;
        if list.status != StatusCode::OK {
            return Err(unreadable_payments(list.status));
        }
        let newest = list.body["data"][0]["id"].as_str();
        let account = self.read_about_account("/v1/account".to_owned()).await?;
        Ok(AccountEvidence {
            id: account_id(&account.body),
            payment: newest.and_then(|id| ObjectId::new(id).ok()),
        })
    }

    /// Sends all further requests with `key`, if it belongs to the same account and mode as the
    /// present key. Returns the new key's evidence. Attempts keep their idempotency keys, which the
    /// provider stores for the account.
    ///
    /// If the provider refuses the present key, `earlier` identifies the account. If that has no
    /// payment, the gate awaits `recorded_payment`: a payment or object that the ledger has for
    /// this account. Where no side knows any payment or id, the gate accepts the key.
    pub async fn change_key(
        &self,
        key: SecretKey,
        earlier: &AccountEvidence,
        recorded_payment: impl Future<Output = Result<Option<ObjectId>, String>>,
    ) -> Result<AccountEvidence, KeyChangeError> {
        let config = GateConfig {
            key,
            ..self.config.clone()
        };
        let candidate = Gate::new(self.env.clone(), config)?;
        // The new key reads first, so the present key sees every payment that the new one has seen.
        let new = candidate.account_evidence().await?;
        let (present, is_revoked) = match self.account_evidence().await {
            Ok(present) => (present, false),
            Err(KeyChangeError::Refused(_)) => (earlier.clone(), true),
            Err(error) => return Err(error),
        };
        match (&present.id, &new.id, &present.payment) {
            (Some(ours), Some(theirs), _) if ours == theirs => {}
            (Some(ours), Some(theirs), _) => {
                return Err(KeyChangeError::OtherAccount(format!(
                    "{theirs} instead of {ours}"
                )));
            }
            (_, _, Some(payment)) => candidate.check_sees(payment).await?,
            (_, _, None) if is_revoked => {
                if let Some(payment) = recorded_payment.await.map_err(KeyChangeError::Unchecked)? {
                    candidate.check_sees(&payment).await?;
                }
            }
            (_, _, None) if new.payment.is_some() => {
                let why = "it sees payments, and the worker's account has none";
                return Err(KeyChangeError::OtherAccount(why.to_owned()));
            }
            (_, _, None) => {}
        }
        *self.credential.write() = candidate.credential();
        Ok(new)
    }

    /// Begins or ends a hold, during which the gate sends only the reads that check a key. Any
    /// other request waits a few seconds for its end, and then fails as if it had no connection.
    pub fn hold_requests(&self, is_held: bool) {
        self.is_held.send_replace(is_held);
    }

    /// Fails unless the gate's key can read one of these payments or objects, or there is none.
    pub async fn check_sees_any(&self, payments: &[ObjectId]) -> Result<(), KeyChangeError> {
        let mut first_miss = None;
        for payment in payments {
            match self.check_sees(payment).await {
                Err(miss @ KeyChangeError::OtherAccount(_)) => {
                    first_miss.get_or_insert(miss);
                }
                seen => return seen,
            }
        }
        first_miss.map_or(Ok(()), Err)
    }

    /// Returns at once without a hold. Fails if a hold outlasts `HOLD_WAIT`.
    pub(super) async fn wait_while_held(&self) -> Result<(), Obstacle> {
        if !*self.is_held.borrow() {
            return Ok(());
        }
        let mut hold = self.is_held.subscribe();
        let ended = Box::pin(async move { hold.wait_for(|is_held| !is_held).await.is_ok() });
        if within(&*self.env.clock, HOLD_WAIT, ended).await == Some(true) {
            return Ok(());
        }
        let why = "the worker has not proved its key's account yet".to_owned();
        Err(Obstacle::new(ObstacleKind::NotConnected, why, HOLD_WAIT))
    }

    /// Returns the key for the next request, with its headers.
    pub(super) fn credential(&self) -> Arc<Credential> {
        self.credential.read().clone()
    }

    /// Fails unless the gate's key can read this payment. Only keys of its account and mode can.
    async fn check_sees(&self, payment: &ObjectId) -> Result<(), KeyChangeError> {
        let list = if payment.as_str().starts_with("pi_") {
            INTENTS
        } else {
            CHARGES
        };
        let path = format!("{list}/{}", path_segment(payment.as_str()));
        match self.read_about_account(path).await?.status {
            StatusCode::OK => Ok(()),
            StatusCode::NOT_FOUND => Err(KeyChangeError::OtherAccount(format!(
                "it does not see the payment {payment}"
            ))),
            status => Err(unreadable_payments(status)),
        }
    }

    fn payments_path(&self) -> &'static str {
        if self.config.profile.api == Api::PaymentIntents {
            INTENTS
        } else {
            CHARGES
        }
    }

    async fn read_about_account(&self, path: String) -> Result<ProviderRead, KeyChangeError> {
        let query = ReadQuery::new(path);
        let reply = self.send_about_key(SafeCall::Read(&query));
        let why = match reply.await.map(|reply| reply.answer) {
            Ok(ProviderAnswer::Read(read)) if !read.status.is_server_error() => return Ok(read),
            Ok(ProviderAnswer::Unclear(why)) => why,
            Ok(other) => format!("unexpected answer: {other:?}"),
            Err(obstacle) if obstacle.key_refused() => {
                return Err(KeyChangeError::Refused(obstacle.why));
            }
            Err(obstacle) => obstacle.why,
        };
        Err(KeyChangeError::Unchecked(why))
    }
}

fn unreadable_payments(status: StatusCode) -> KeyChangeError {
    if status == StatusCode::FORBIDDEN {
        KeyChangeError::Refused("the key lacks the permission to read payments".to_owned())
    } else {
        KeyChangeError::Unchecked(format!("a read of payments has got the status {status}"))
    }
}

/// Returns the id in Stripe's answer to `GET /v1/account`. A restricted key may lack the permission
/// for that read, and Stripe's refusal then names the account.
fn account_id(body: &Value) -> Option<String> {
    let text = body["id"]
        .as_str()
        .or_else(|| body["error"]["message"].as_str())?;
    text.split(|letter: char| !letter.is_ascii_alphanumeric() && letter != '_')
        .find(|word| word.starts_with("acct_"))
        .map(str::to_owned)
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn the_account_is_named_by_its_object_or_by_the_refusal_to_show_it() {
        let error = |message: &str| json!({"error": {"message": message}});
        for (body, id) in [
            (
                json!({"id": "acct_1A", "object": "account"}),
                Some("acct_1A"),
            ),
            (
                error("no permission on account 'acct_1B'. Ask."),
                Some("acct_1B"),
            ),
            (error("Unrecognized request URL"), None),
            (json!({}), None),
        ] {
            assert_eq!(account_id(&body).as_deref(), id, "{body}");
        }
    }
}
