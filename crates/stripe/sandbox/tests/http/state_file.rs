//! A sandbox with a state file continues with its objects after a restart.

use std::io::Write;
use std::path::Path;
use std::time::Duration;

use billing_env::Env;
use billing_sandbox::{CreatePayers, SandboxHandle, Settings};

use crate::support::{PAYMENT_INTENTS, TestClient, charge_form};

fn settings(file: &Path) -> Settings {
    Settings {
        state_file: Some(file.to_owned()),
        create_payers: CreatePayers::All,
        processing: Duration::ZERO,
        ..Settings::default()
    }
}

#[tokio::test]
async fn payments_declines_and_ended_debits_outlast_a_kill() -> anyhow::Result<()> {
    let folder = tempfile::tempdir()?;
    let file = folder.path().join("state");
    let copy = folder.path().join("copy");
    let client = TestClient::with_settings(settings(&file)).await;
    let form = charge_form("inv-1") + "&customer=cus_1";
    client.post(PAYMENT_INTENTS, &form).await;
    let failing_debit = "pm_usBankAccount_insufficientFunds";
    let form = charge_form("inv-2").replace("pm_card_visa", failing_debit);
    let debit = client.post(PAYMENT_INTENTS, &form).await;
    let confirm = format!("{PAYMENT_INTENTS}/{}/confirm", debit.text("/id"));
    let paid = client.post(&confirm, "payment_method=pm_card_visa").await;
    assert_eq!(paid.text("/status"), "succeeded");
    let json = r#"{"amount": 700, "currency": "usd", "source": "tok_visa", "invoice": "inv-3"}"#;
    assert_eq!(client.post("/json/payments", json).await.status, 200);
    client.set_faults("decline_share=1");
    let declined = client.post(PAYMENT_INTENTS, &charge_form("inv-4")).await;
    assert_eq!(declined.status, 402);

    std::fs::copy(&file, &copy)?;
    let mut killed = std::fs::File::options().append(true).open(&copy)?;
    killed.write_all(br#"{"request":"POST /v1/pay"#)?;
    let restarted = SandboxHandle::new(Env::real(), settings(&copy))?;
    for path in ["/_config/objects", "/v1/customers/cus_1"] {
        let before = client.sandbox.sandbox_handle().execute("GET", path, "");
        assert!(before.is_ok(), "{before:?}");
        assert_eq!(restarted.execute("GET", path, ""), before);
    }
    assert_eq!(std::fs::read(&copy)?, std::fs::read(&file)?);
    Ok(())
}

#[test]
fn a_file_of_other_content_is_refused_and_kept() -> anyhow::Result<()> {
    let file = tempfile::NamedTempFile::new()?;
    let sandbox_handle = SandboxHandle::new(Env::real(), settings(file.path()))?;
    assert!(sandbox_handle.execute("POST", "/v1/customers", "").is_ok());
    assert!(SandboxHandle::new(Env::real(), settings(file.path())).is_err());
    drop(sandbox_handle);
    let other_id = std::fs::read_to_string(&file)?.replace("cus_", "cus_x");
    for text in [&other_id, "notes"] {
        std::fs::write(&file, text)?;
        let refused = SandboxHandle::new(Env::real(), settings(file.path())).err();
        assert!(format!("{refused:?}").contains("line 1 is damaged"));
        assert_eq!(std::fs::read_to_string(&file)?, text);
    }
    Ok(())
}
