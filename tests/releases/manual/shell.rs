//! The release's commands and scripts for `billingctl` and `curl`.

use std::env;

use anyhow::{Context, Result};
use billing_testkit::{
    harness::{ReleasedPrograms, binary},
    python_with, require_command,
};

use super::{
    pages::{RELEASE, Suite, fill},
    shop::{Clients, Shop},
};

const SHELL: &str = "docs/reference/shell.md";
const LEASES: &str = "docs/clients/leases.md";
const DAILY_WORK: &str = "docs/operate/daily-work.md";
const BACKUP: &str = "docs/operate/backup.md";
const HTTP: &str = "docs/reference/http-leases.md";

/// The form in `charge.sh`, and the same fields in the JSON of our provider.
const REQUEST: (&str, &str) = (
    r#"--data-urlencode "customer=$BILLING_CUSTOMER" --data-urlencode "reference=$BILLING_REFERENCE" \
  --data "amount=$BILLING_AMOUNT_MINOR" --data "currency=$BILLING_CURRENCY""#,
    r#"--json "{\"invoice_id\": \"$BILLING_INVOICE\", \"customer\": \"$BILLING_CUSTOMER\",
  \"reference\": \"$BILLING_REFERENCE\", \"amount_minor\": $BILLING_AMOUNT_MINOR,
  \"currency\": \"$BILLING_CURRENCY\"}""#,
);
const DEBT: &str = "--total 49.00 --currency EUR --customer cus_42";

/// Stripe's balance report, with a payment and its refund.
const BALANCE: &str = "\
payment_intent_id,reporting_category,created_utc,gross,currency,payment_metadata[reference],source_id
pay_73,charge,2026-12-01 10:00:00,49.00,eur,,ch_1
pay_73,refund,2026-12-02 10:00:00,-5.00,eur,,re_1
";

pub async fn run(clients: Clients) -> Result<()> {
    let has_tools = ["bash", "curl", "jq"]
        .iter()
        .all(|tool| require_command(tool, &["--version"]));
    if !has_tools || python_with("grpc_reflection").is_none() {
        return Ok(());
    }
    let billingctl = match clients {
        Clients::Today => binary("billingctl")?,
        Clients::Released => {
            let mut built = ReleasedPrograms::build(&[RELEASE.commit])?;
            built.pop().context("no programs")?.billingctl
        }
    };
    let mut shop = Shop::start(clients, 1).await?;
    let programs = billingctl.parent().context("no folder")?.display();
    shop.reader
        .set("PATH", format!("{programs}:{}", env::var("PATH")?));

    over_http(&mut shop).await?;
    leases(&mut shop).await?;
    daily_work(&mut shop).await?;
    charge_scripts(&mut shop).await?;
    exports(&mut shop).await?;
    operations(&mut shop).await?;
    shop.close(Suite::Shell).await
}

/// Follows a page's commands, with the test's `billingctl` in the place of the clone's.
async fn follow_page(shop: &mut Shop, page: &str) -> Result<()> {
    let commands = shop.manual.take_all(page, "console")?;
    let commands = fill(&commands, &[("$PWD/target/debug:", "")])?;
    shop.follow("console", &commands).await
}

/// Runs the page's block that has `words`, which must print `printed`.
async fn run_block(shop: &mut Shop, page: &str, words: &str, printed: &[&str]) -> Result<()> {
    let script = shop.manual.take(page, words)?.replace("desk$ ", "");
    shop.run(&script, printed).await
}

/// Saves the page's block that has `words`.
fn save(shop: &mut Shop, name: &str, page: &str, words: &str) -> Result<()> {
    shop.reader.write(name, &shop.manual.take(page, words)?)
}

/// The page expects that its invoice has the ledger's first event.
async fn over_http(shop: &mut Shop) -> Result<()> {
    let commands = shop.manual.take_all(HTTP, "console")?;
    shop.follow("console", &commands).await?;
    save(shop, "with-lease", HTTP, "#!/usr/bin/env bash")?;
    let line = "bash with-lease reports/daily sh -c 'echo works under ${LEASE_TOKEN:?}'";
    shop.run(line, &["works under "]).await
}

async fn leases(shop: &mut Shop) -> Result<()> {
    follow_page(shop, "README.md").await?;
    follow_page(shop, LEASES).await?;
    let acquire = "billingctl lease acquire jobs/report --ttl 5m --holder ben";
    let release = shop.manual.take(LEASES, "lease release")?;
    let token = "$(billingctl lease get jobs/report -o json | jq -r .lease.token)";
    shop.run(&fill(&release, &[("TOKEN", token)])?, &[]).await?;
    shop.run(acquire, &[]).await?;
    run_block(shop, LEASES, "force-release", &[]).await?;
    shop.run(acquire, &[]).await?;

    // The first machine holds the lease for a minute, so the second runs nothing.
    shop.reader.write("report.sh", "#!/bin/sh\necho reported")?;
    let cron = shop.manual.take(LEASES, "./report.sh")?;
    let mut first = shop.reader.spawn(&format!("exec {cron}"))?;
    first.wait_for_words("reported").await?;
    shop.follow("console", &format!("$ {cron}")).await?;
    first.kill()
}

async fn daily_work(shop: &mut Shop) -> Result<()> {
    let practice = shop.manual.take_all(DAILY_WORK, "python")?;
    shop.follow("python", &practice).await?;
    let defer = shop.manual.take(DAILY_WORK, "invoice defer")?;
    follow_page(shop, DAILY_WORK).await?;

    // The page has closed its own invoices by now. Only today's `billingctl` can report that a
    // request is over, so that the operator need not confirm it in a terminal.
    let todays = binary("billingctl")?;
    let script = "sh -c 'echo no_answer > $BILLING_OUTCOME'";
    let short = "--send-window 1s --in-flight 1s";
    let charge = format!("{todays:?} charge run unknown {DEBT} {short} -- {script}");
    shop.reader.spawn(&charge)?.expect_exit(3, &[]).await?;
    let key = "$(billingctl invoice get unknown -o json | jq -r .open_attempt.idempotency_key)";
    let resolve = shop.manual.take(DAILY_WORK, "--not-charged")?;
    let resolve = fill(&resolve, &[("inv-72", "unknown"), ("KEY", key)])?;
    // The ledger refuses this until the time in flight is over.
    let script = format!("until {resolve} do sleep 0.5; done");
    shop.run(&script, &[]).await?;

    let next_week = "$(date -d '7 days' +%F)";
    let defer = fill(&defer, &[("inv-71", "unknown"), ("2027-01-15", next_week)])?;
    shop.run(&defer, &["will pay by transfer"]).await
}

async fn charge_scripts(shop: &mut Shop) -> Result<()> {
    let charge = shop.manual.take(SHELL, "$PROVIDER_URL/charges")?;
    shop.reader
        .write("charge.sh", &fill(&charge, &[REQUEST])?)?;
    save(shop, "status.jq", SHELL, "def line:")?;
    save(shop, "look-up.sh", SHELL, "$PROVIDER_URL/payments")?;
    save(shop, "collect.sh", SHELL, "./read-invoice.sh")?;
    shop.reader
        .write("read-invoice.sh", "#!/bin/sh\necho 49.00 EUR cus_42 1")?;
    shop.reader
        .write("mark-paid.sh", "#!/bin/sh\necho \"marked $1\"")?;
    let line = shop.manual.take(SHELL, "charge run inv-8")?;
    for _instance in 0..2 {
        shop.run(&fill(&line, &[("inv-8", "single")])?, &[]).await?;
        shop.run("./collect.sh plain lost", &["marked plain", "marked lost"])
            .await?;
    }
    shop.check_paid_once(&["single", "plain", "lost"]).await
}

/// Without a terminal, `charge resolve --file` needs `--yes`. The changelog asks for the time zone.
async fn exports(shop: &mut Shop) -> Result<()> {
    // Another page has used that id.
    let export = fill(&shop.manual.take_all(SHELL, "csv")?, &[("pay_72", "pay_8")])?;
    shop.reader.write("export.csv", &export)?;
    for (page, words) in [
        (DAILY_WORK, "--dry-run"),
        (BACKUP, "--file export.csv"),
        (SHELL, "--complete-since"),
    ] {
        let block = shop.manual.take(page, words)?.replace("desk$ ", "");
        let block = block.replace("export.csv", "export.csv --time-zone UTC");
        let script = format!("{} --yes", block.trim_end());
        shop.run(&script, &["pay_71", "kept"]).await?;
    }
    let charge = format!("billingctl charge run inv-7 {DEBT} -- false");
    shop.run(&charge, &["the invoice is paid"]).await?;

    save(shop, "convert.py", SHELL, "import csv")?;
    shop.reader.write("balance.csv", BALANCE)?;
    run_block(shop, SHELL, "python3 convert.py", &["refunded", "recorded"]).await
}

async fn operations(shop: &mut Shop) -> Result<()> {
    run_block(shop, BACKUP, "cluster backup", &["PAID"]).await?;
    run_block(shop, BACKUP, "--unpaid", &["unknown"]).await?;
    run_block(shop, BACKUP, "allow-charges", &["allowed"]).await?;

    // These commands only write files.
    let set_up =
        "billingctl cluster setup --dir setup --ledger-id shop --operator ana --node 1=127.0.0.1
        billingctl token create --hashes setup/tokens --name ben --roles clerk >ben.token";
    shop.run(set_up, &[]).await?;
    let page = "docs/operate/cluster.md";
    run_block(shop, page, "token revoke", &["revoked"]).await?;
    run_block(shop, page, "issue-cert", &["node-1.crt", "ana.crt"]).await?;

    save(
        shop,
        "billingd.toml",
        "docs/operate/go-live.md",
        "silence_max",
    )?;
    let check = "$BILLINGD_PROGRAM check-config --config billingd.toml \
        --node-id 1 --data-dir node --peers 1=127.0.0.1:7101/127.0.0.1:7102";
    shop.run(check, &["silence_max = \"26h\""]).await
}
