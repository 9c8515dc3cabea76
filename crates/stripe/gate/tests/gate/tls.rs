//! A live charge over TLS. The process test `provider::unusable` has the certificates that a gate
//! refuses.

use billing_gate::SecretKey;
use billing_sandbox::Tls;

use crate::world::{VISA, World};

#[tokio::test]
async fn a_live_key_charges_over_tls() {
    let made = rcgen::generate_simple_self_signed(["localhost".to_owned()]).expect("a certificate");
    let certificate = made.cert.pem();
    let key = made.signing_key.serialize_pem();
    let authority = tempfile::NamedTempFile::new().expect("a file");
    std::fs::write(&authority, &certificate).expect("written");
    let tls = Tls::from_pem(certificate.as_bytes(), key.as_bytes()).expect("they fit");
    let world = World::with(|settings| {
        settings.tls = Some(tls);
        settings.live = true;
    })
    .await;
    let port = world.sandbox.local_addr().port();
    let gate = world.gate_with(VISA, |config| {
        config.endpoint = format!("https://localhost:{port}").parse().expect("a URL");
        config.authority = Some(authority.path().to_owned());
        config.key = SecretKey::new("sk_live_gate").expect("a live key");
        config.live = true;
    });
    gate.check_provider().await.expect("the provider");
    world.submit("inv-1");
    world.check_paid_once(&gate, "inv-1").await;
}
