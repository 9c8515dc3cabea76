//! HTTPS with a self-signed certificate, and live keys, which need TLS.

use std::sync::Arc;

use billing_env::Env;
use billing_sandbox::{RequiredKey, Sandbox, Settings, StartError, Tls, TlsError};
use rustls::pki_types::CertificateDer;
use rustls::{ClientConfig, RootCertStore};
use tokio_rustls::TlsConnector;

use crate::support::{TestClient, VISA};

/// A self-signed certificate for `localhost` and its key in PEM, and a TLS client that trusts it.
fn certificate() -> (String, String, TlsConnector) {
    let made = rcgen::generate_simple_self_signed(["localhost".to_owned()]).expect("a certificate");
    let mut roots = RootCertStore::empty();
    roots
        .add(CertificateDer::from(made.cert.der().to_vec()))
        .expect("a root");
    #[allow(deprecated)]
    let provider = Arc::new(rustls::crypto::ring::default_provider());
    let client = ClientConfig::builder_with_provider(provider)
        .with_safe_default_protocol_versions()
        .expect("protocol versions")
        .with_root_certificates(roots)
        .with_no_client_auth();
    (
        made.cert.pem(),
        made.signing_key.serialize_pem(),
        TlsConnector::from(Arc::new(client)),
    )
}

async fn client(live: bool) -> TestClient {
    let (certificate, key, connector) = certificate();
    let tls = Tls::from_pem(certificate.as_bytes(), key.as_bytes()).expect("a matching key");
    let settings = Settings {
        tls: Some(tls),
        live,
        ..Settings::default()
    };
    TestClient {
        tls: Some(connector),
        ..TestClient::with_settings(settings).await
    }
}

#[tokio::test]
async fn the_api_works_over_tls_and_plain_http_gets_no_response() {
    let mut client = client(false).await;
    let paid = client.charge(Some("k"), "inv-1").await;
    assert_eq!(paid.text("/status"), "succeeded");
    assert_eq!(paid.body["livemode"], false);
    assert_eq!(paid.header("content-type"), Some("application/json"));
    assert!(client.charge(Some("k"), "inv-1").await.replayed);
    assert_eq!(client.charge_statuses("inv-1").await, ["succeeded"]);
    client.tls = None;
    assert!(client.send("GET", "/", None, "").await.is_none());
}

#[tokio::test]
async fn live_keys_are_accepted_only_with_the_live_setting_and_return_live_objects() {
    let mut strict = client(false).await;
    strict.auth = Some("Bearer sk_live_ours".to_owned());
    let refused = strict.charge(Some("k"), "inv-1").await;
    assert_eq!(refused.status, 401);
    assert!(!refused.body.to_string().contains("sk_live_ours"));

    let mut client = client(true).await;
    for key in ["sk_live_ours", "rk_live_ours"] {
        client.auth = Some(format!("Bearer {key}"));
        let paid = client.charge(Some("k"), key).await;
        assert_eq!(paid.body["livemode"], true);
        let list = client.get("/v1/charges").await;
        assert_eq!(list.body["data"][0]["livemode"], true);
        let again = client.confirm(paid.text("/id"), VISA).await;
        assert_eq!(again.body["error"]["payment_intent"]["livemode"], true);
    }
    client.auth = Some("Bearer sk_test_ours".to_owned());
    let test = client.charge(Some("k"), "inv-2").await;
    assert_eq!(test.body["livemode"], false);
}

#[tokio::test]
async fn a_required_key_guards_the_api_and_the_books() {
    assert!(RequiredKey::new("sk_live_ours").is_none());
    let key = RequiredKey::new("sk_test_ours");
    let mut client = TestClient::with(|settings| settings.required_key = key).await;
    for key in [
        "",
        "sk_test_our",
        "sk_test_ours2",
        "sk_test_hers",
        "sk_live_ours",
    ] {
        client.auth = Some(format!("Bearer {key}"));
        assert_eq!(client.charge(Some("k"), "inv-1").await.status, 401, "{key}");
        assert_eq!(client.get("/_config/books").await.status, 401, "{key}");
    }
    client.auth = Some("Bearer sk_test_ours".to_owned());
    assert_eq!(client.charge(Some("k"), "inv-1").await.status, 200);
    assert_eq!(client.get("/_config/books").await.status, 200);
}

#[tokio::test]
async fn a_sandbox_does_not_start_with_live_keys_without_tls_or_a_wrong_certificate() {
    let settings = Settings {
        live: true,
        ..Settings::default()
    };
    let started = Sandbox::start(Env::real(), settings, "127.0.0.1:0").await;
    assert!(matches!(started.err(), Some(StartError::LiveWithoutTls)));

    let (certificate, key, _) = certificate();
    let (_, another_key, _) = self::certificate();
    let read = |certificate: &str, key: &str| Tls::from_pem(certificate.as_bytes(), key.as_bytes());
    assert!(matches!(read("", &key), Err(TlsError::NoCertificate)));
    assert!(matches!(read(&certificate, ""), Err(TlsError::Key(_))));
    let mismatch = read(&certificate, &another_key);
    assert!(
        matches!(mismatch, Err(TlsError::Mismatch(_))),
        "{mismatch:?}"
    );
}
