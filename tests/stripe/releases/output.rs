//! What the commands for the Stripe worker print stays as it was released. They run on the
//! release's own ledger, `billing.toml` and statement.

use std::fs;

use anyhow::Result;
use billing_testkit::harness::{Provider, TEST_KEY};

use crate::shared::{
    commands::{CHANGES, Commands, ReleasedLedger},
    features::{FACTS, since},
    printed::Compare,
};

const COMMANDS: [Commands; 2] = [
    (
        Compare::Values,
        &["json"],
        &[
            "billingctl source check",
            "billing-worker statement verify statement.jsonl --public-key PUBLIC_KEY",
        ],
    ),
    (
        Compare::Types,
        &["json"],
        &["billing-worker reconcile --since 2020-01-01 --allow-idle-account"],
    ),
];

#[tokio::test]
#[ignore = "long"]
async fn the_workers_commands_print_what_the_release_printed_for_its_data() -> Result<()> {
    for release in since(FACTS) {
        let mut ledger = ReleasedLedger::start(release).await?;
        // The releases have run the commands after these changes.
        ledger.run(&[CHANGES])?;
        let folder = tempfile::tempdir()?;
        let provider = Provider::start(folder.path(), &[]).await?;
        let provider_url = format!("http://{}", provider.address());
        ledger.variables.extend([
            ("BILLING_WORKER_ENDPOINTS", ledger.cluster.endpoint(1)),
            ("BILLING_WORKER_PROVIDER_URL", provider_url),
            ("BILLING_PROVIDER_KEY", TEST_KEY.to_owned()),
        ]);
        let key = fs::read_to_string(ledger.files.join("statement.public"))?;
        ledger
            .placeholders
            .push(("PUBLIC_KEY", key.trim().to_owned()));
        let outputs = ledger.run(&COMMANDS)?;
        outputs.check(release, "worker-output")?;
        ledger.cluster.stop().await?;
    }
    Ok(())
}
