//! TLS to the provider: a live charge succeeds, and the gate sends nothing to a server that cannot
//! prove its name.

use std::path::Path;

use billing_gate::{Gate, ProviderProblem, SecretKey};
use billing_sandbox::Tls;

use crate::world::World;

struct Certificate {
    folder: tempfile::TempDir,
    tls: Tls,
}

impl Certificate {
    fn of(name: &str, expired: bool) -> Certificate {
        let mut params = rcgen::CertificateParams::new([name.to_owned()]).expect("a name");
        if expired {
            params.not_after = rcgen::date_time_ymd(2020, 1, 1);
        }
        let key = rcgen::KeyPair::generate().expect("a key");
        let made = params.self_signed(&key).expect("a certificate");
        let folder = tempfile::tempdir().expect("a folder");
        std::fs::write(folder.path().join("ca.pem"), made.pem()).expect("written");
        let tls = Tls::from_pem(made.pem().as_bytes(), key.serialize_pem().as_bytes());
        Certificate {
            folder,
            tls: tls.expect("they fit"),
        }
    }

    async fn world(&self) -> World {
        World::with(|settings| {
            settings.tls = Some(self.tls.clone());
            settings.live = true;
        })
        .await
    }

    fn authority(&self) -> std::path::PathBuf {
        self.folder.path().join("ca.pem")
    }
}

fn live_gate(world: &World, authority: Option<&Path>) -> Gate {
    let port = world.sandbox.local_addr().port();
    world.gate_with("pm_card_visa", |config| {
        config.endpoint = format!("https://localhost:{port}").parse().expect("a URL");
        config.authority = authority.map(Path::to_owned);
        config.key = SecretKey::new("sk_live_gate").expect("a live key");
        config.live = true;
    })
}

#[tokio::test]
async fn a_live_key_charges_over_tls() {
    let certificate = Certificate::of("localhost", false);
    let world = certificate.world().await;
    let gate = live_gate(&world, Some(&certificate.authority()));
    gate.check_provider().await.expect("the provider");
    world.submit("inv-1");
    world.check_paid_once(&gate, "inv-1").await;
}

#[tokio::test]
async fn an_unproven_name_gets_nothing_and_the_message_names_the_cause() {
    for (name, expired, trusted, cause) in [
        ("localhost", false, false, "--provider-ca"),
        ("pay.example", false, true, "NotValidForName"),
        ("localhost", true, true, "Expired"),
    ] {
        let certificate = Certificate::of(name, expired);
        let world = certificate.world().await;
        let authority = certificate.authority();
        let gate = live_gate(&world, trusted.then_some(authority.as_path()));
        let problem = gate.check_provider().await;
        let Err(ProviderProblem::NotReached(why)) = problem else {
            panic!("{name}: {problem:?}")
        };
        assert!(
            why.contains("nothing was sent") && !why.contains("sk_live"),
            "{why}"
        );
        let known = why.to_lowercase().replace(' ', "");
        assert!(known.contains(&cause.to_lowercase()), "{cause} in: {why}");
        assert_eq!(world.total("payment_intents"), 0);
    }
}

#[tokio::test]
async fn plain_text_behind_an_https_url_gets_nothing() {
    let world = World::new().await;
    let gate = live_gate(&world, None);
    let problem = gate.check_provider().await;
    assert!(
        matches!(problem, Err(ProviderProblem::NotReached(_))),
        "{problem:?}"
    );
}
