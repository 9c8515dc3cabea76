//! The gate's configuration, its checks, and the terms of its charge attempts.
//!
//! A *profile* is the TOML table with a provider's guarantees and limits.

use std::collections::BTreeSet;
use std::path::PathBuf;
use std::time::Duration;

use billing_types::{AccountId, InFlightMs, OutOfBounds, ProviderId, Terms, ValidForMs};

use crate::endpoint::Endpoint;
use crate::pace::Rates;
use crate::payers::Payers;
use crate::profile::{KeyedHttpApi, Profile, ProfileError};
use crate::provider::{ChargeKind, MetadataKey};
use crate::secret::{KeyMode, SecretKey};
use crate::tls::{TlsError, TlsHandshake};

/// The configuration of a gate. Its `Debug` output does not show the key.
#[derive(Clone, Debug)]
pub struct GateConfig {
    /// The name of the profile, such as `stripe`.
    pub provider: String,
    pub profile: Profile,
    pub endpoint: Endpoint,
    /// A PEM file with the certificate authorities to trust. None: the public ones.
    pub authority: Option<PathBuf>,
    /// The account's name in the ledger. Every gate of one account must use the same name.
    pub account: String,
    pub key: SecretKey,
    /// Real money moves. Needs TLS, and a key that is not a test key.
    pub live: bool,
    /// Requests per second. The profile's limit for each operation changes in proportion. None:
    /// the profile's rates over TLS, and no limit over plain HTTP.
    pub rate: Option<f64>,
    /// Check before each attempt whether the invoice was charged outside this ledger.
    pub look_for_earlier_payments: bool,
    pub payers: Payers,
}

/// The settings of the search for earlier payments (the "look"), which the gate runs before a
/// charge to find the payments of other programs.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct LookSettings {
    /// A second metadata key that names an invoice, as `invoice_id` does.
    pub invoice_key: Option<MetadataKey>,
    /// Further metadata keys that name an instalment of that invoice. Each instalment is an invoice
    /// of its own in the ledger.
    pub instalment_keys: BTreeSet<MetadataKey>,
    /// Skips the provider's search by metadata. The gate then misses a guest's payment.
    pub skip_search: bool,
    /// Skips the charges that have no PaymentIntent.
    pub skip_charges_api: bool,
    /// Also reads the account's newest payments, unless `skip_search` is set. Only they show a
    /// guest's payment that lists several invoices, or that is too new for the search.
    /// `billing-worker` sets it.
    pub read_newest_payments: bool,
}

/// Why the configuration was refused.
#[derive(Debug, thiserror::Error)]
pub enum GateError {
    #[error("profile `{0}` has no payment provider: its charges are made by people")]
    NoProvider(String),
    #[error("refusing to send a live key to {0} in plain text: use an https:// URL, or a test key")]
    LiveKeyInPlain(Endpoint),
    #[error(
        "this is a live key, which moves real money: pass --live to use it, or take a test key"
    )]
    LiveKeyWithoutLive,
    #[error("--live charges real money, and this is a test key: use the account's live key")]
    TestKeyWithLive,
    #[error("profile `{profile}`: {source}")]
    Terms {
        profile: String,
        source: OutOfBounds,
    },
    #[error(transparent)]
    Profile(#[from] ProfileError),
    #[error(transparent)]
    Tls(#[from] TlsError),
    #[error(transparent)]
    Header(#[from] http::Error),
}

impl GateConfig {
    /// Checks that the key and the URL fit the mode. A live key needs the operator's `--live`.
    /// `--live` needs TLS, and refuses a test key. For a `keyed_http` profile, also runs
    /// `check_test_url`.
    pub(crate) fn check_mode(&self) -> Result<(), GateError> {
        let mode = self.key.named_mode();
        match mode {
            Some(KeyMode::Live) if !self.live => return Err(GateError::LiveKeyWithoutLive),
            Some(KeyMode::Test) if self.live => return Err(GateError::TestKeyWithLive),
            Some(_) | None => {}
        }
        if self.live && !self.endpoint.tls {
            return Err(GateError::LiveKeyInPlain(self.endpoint.clone()));
        }
        match &self.profile.http {
            Some(api) => Ok(self.check_test_url(api, mode)?),
            None => Ok(()),
        }
    }

    /// Checks the mode by the URL: `--live` refuses the profile's `test_url`. A key that does not
    /// show its mode needs `--live`, that URL, or a provider on this machine.
    fn check_test_url(
        &self,
        api: &KeyedHttpApi,
        mode: Option<KeyMode>,
    ) -> Result<(), ProfileError> {
        let wrong = |what| ProfileError::Contradiction {
            name: self.provider.clone(),
            what,
        };
        let url = &self.endpoint;
        let test_url = api
            .test_url
            .as_deref()
            .map(str::parse::<Endpoint>)
            .transpose()
            .map_err(|error| wrong(format!("http.test_url: {error}")))?;
        let is_test_url = test_url.as_ref() == Some(url);
        if self.live && is_test_url {
            return Err(wrong(format!(
                "--live charges real money, and {url} is http.test_url: use the provider's live URL"
            )));
        }
        if !self.live && mode.is_none() && !is_test_url && !url.is_loopback() {
            return Err(wrong(format!(
                "{url} may move real money with this key: pass --live, or set http.test_url if it is the provider's test system"
            )));
        }
        Ok(())
    }

    /// Builds the TLS configuration. None: the provider is reached by plain HTTP.
    pub(crate) fn tls(&self) -> Result<Option<TlsHandshake>, TlsError> {
        if self.endpoint.tls {
            TlsHandshake::new(&self.endpoint.host, self.authority.as_deref()).map(Some)
        } else {
            Ok(None)
        }
    }

    /// Returns the rate limits that the gate keeps to. `rate` replaces the profile's total limit,
    /// and scales its limit for each operation in proportion. Without it, the profile's limits
    /// apply over TLS, and none over plain HTTP.
    pub(crate) fn rates(&self) -> Rates {
        let same = |rate| Rates {
            all: rate,
            each_operation: rate,
        };
        let limits = self.profile.rates(self.live);
        match self.rate {
            Some(all) if limits.all.is_finite() && limits.each_operation < limits.all => Rates {
                all,
                each_operation: all * limits.each_operation / limits.all,
            },
            Some(rate) => same(rate),
            None if self.endpoint.tls => limits,
            None => same(f64::INFINITY),
        }
    }
}

/// Returns the terms that all attempts of this gate have in common: the account, the mode and the
/// profile's guarantees. The fingerprint (the hash of a charge's parameters) is a placeholder,
/// which `Gate::charge` replaces.
pub fn terms(config: &GateConfig) -> Result<Terms, OutOfBounds> {
    let ms = |duration: Duration| u64::try_from(duration.as_millis()).unwrap_or(u64::MAX);
    let kind = if config.profile.single_use_object {
        ChargeKind::ByObject
    } else {
        ChargeKind::ByKey
    };
    Ok(Terms {
        provider: ProviderId::new(&config.provider)?,
        account: AccountId::new(&config.account)?,
        live: config.live,
        fingerprint: kind.unsent_fingerprint(),
        valid_for: ValidForMs::new(ms(config.profile.valid_for))?,
        in_flight_max: InFlightMs::new(ms(config.profile.in_flight_max))?,
        can_look_up: config.profile.look_up,
        sticky: config.profile.sticky_declines,
    })
}
