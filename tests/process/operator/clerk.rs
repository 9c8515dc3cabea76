//! A person with only the role `clerk` follows docs/operate/daily-work.md, and loads exports.

use std::fs;
use std::process::Command;
use std::time::{Duration, SystemTime};

use anyhow::{Context, Result, ensure};
use billing_client::v1::{self, ChargeReason};
use billing_client::{ChargeOutcome, OwnCharge, PaymentNews, is_denied};
use billing_testkit::harness::steps::{command, shell, start_in};
use billing_testkit::harness::{Finished, TIMEOUT, run, wait_until};
use jiff::Timestamp;

use crate::shared::pages::DAILY_WORK;
use crate::shared::token_cluster::TokenCluster;

const HEADER: &str = "payment_id,status,date,amount,invoice_id,return_id";
const LOAD: &str = "charge resolve --file export.csv --time-zone UTC";
const DAY: Duration = Duration::from_hours(24);
/// The guide says this in the paragraph of each command that a clerk may not run.
const ONLY_OPERATOR: &str = "Only an operator";

fn days_ago(days: u32) -> String {
    (Timestamp::now() - DAY * days).strftime("%F").to_string()
}

fn bill(id: &str) -> OwnCharge {
    OwnCharge::new(id, 4_900, "EUR", "cus_42")
        .send_window(Duration::from_secs(1))
        .in_flight(Duration::from_secs(1))
}

/// A cluster with roles, and its application.
struct Shop(TokenCluster);

impl Shop {
    async fn open() -> Result<Shop> {
        Ok(Shop(TokenCluster::start(1).await?))
    }

    /// Calls for the invoice until `send` has run, and reports `outcome`.
    async fn charge(&self, id: &str, outcome: ChargeOutcome) -> Result<()> {
        let client = self.0.client("charger", false)?;
        wait_until("the request is sent", TIMEOUT, async || {
            let send = |_| async { Ok(outcome.clone()) };
            let reported = client.charge_once(&bill(id), "app/1", send).await?.outcome;
            Ok(reported.is_some_and(|sent| !matches!(sent, ChargeOutcome::NotSent { .. })))
        })
        .await
    }

    async fn report(&self, role: &str, news: PaymentNews) -> Result<ChargeReason> {
        let client = self.0.client(role, false)?;
        Ok(client.report_payment(news).await?.reason())
    }

    async fn invoice(&self, id: &str) -> Result<v1::OwnInvoice> {
        Ok(self.0.cluster.client.get_own_invoice(id).await?)
    }

    async fn reason(&self, id: &str) -> Result<ChargeReason> {
        Ok(self.invoice(id).await?.state.context("no state")?.reason())
    }

    fn write_export(&self, lines: &[String]) -> Result<()> {
        let text = format!("{HEADER}\n{}\n", lines.join("\n"));
        Ok(fs::write(self.0.folder.path().join("export.csv"), text)?)
    }

    fn ctl(&self, role: &str, line: &str) -> Result<Finished> {
        self.0.billingctl(&format!("{line} --token-file {role}"))
    }

    /// Runs a line of the guide in the clerk's shell.
    fn type_as_clerk(&self, line: &str) -> Result<Finished> {
        let folder = self.0.folder.path().display();
        let script = format!("cd '{folder}' && export BILLINGCTL_TOKEN_FILE=clerk && {line}");
        shell(&self.0.cluster, &script)
    }
}

/// Returns each `billingctl` command of a page, in blocks and in the text, and whether its paragraph
/// leaves it to an operator.
fn commands_of(page: &str) -> Vec<(String, bool)> {
    let page = page.replace("\\\n", "");
    let mut commands = Vec::new();
    for paragraph in page.split("\n\n") {
        let is_operators = paragraph.contains(ONLY_OPERATOR);
        let pieces: Vec<&str> = if paragraph.contains("```") {
            paragraph.lines().collect()
        } else {
            paragraph.split('`').collect()
        };
        for piece in pieces {
            let typed = piece.trim().trim_start_matches("$ ");
            if typed.starts_with("billingctl ") {
                commands.push((typed.replace('\n', " "), is_operators));
            }
        }
    }
    commands
}

#[tokio::test(flavor = "multi_thread")]
async fn a_clerk_runs_each_command_of_daily_work() -> Result<()> {
    let shop = Shop::open().await?;
    let unknown = || ChargeOutcome::no_answer("status 504");
    let declined = ChargeOutcome::DeclinedForGood {
        code: "expired_card".to_owned(),
    };
    shop.charge("inv-71", declined).await?;
    shop.charge("inv-72", unknown()).await?;
    shop.charge("inv-73", ChargeOutcome::charged("pay_73"))
        .await?;
    shop.charge("inv-74", unknown()).await?;
    shop.write_export(&[format!("pay_73,returned,{},40.00,inv-73,dp_9", days_ago(0))])?;
    wait_until("the request cannot be in flight", TIMEOUT, async || {
        let state = shop.invoice("inv-74").await?.state;
        Ok(state.is_some_and(|state| state.wait_ms == 0))
    })
    .await?;
    let state = shop.invoice("inv-74").await?.state.context("no state")?;

    // The guide resolves inv-72 in both ways, which takes two invoices.
    let not_charged = format!("inv-74 --key {}", state.key);
    let next_month = (Timestamp::now() + DAY * 30).strftime("%F").to_string();
    let since = format!("{}T00:00Z", days_ago(2));
    let before = format!("{}T00:00Z", days_ago(1));
    let readers_values = [
        ("inv-72 --key KEY", not_charged.as_str()),
        (" ID", " inv-71"),
        ("2027-01-15", &next_month),
        ("START", &since),
        ("END", &before),
    ];
    let commands = commands_of(DAILY_WORK);
    assert_eq!(commands.len(), DAILY_WORK.matches("billingctl ").count());
    for (mut line, is_operators) in commands {
        for (placeholder, value) in readers_values {
            line = line.replace(placeholder, value);
        }
        let mut finished = shop.type_as_clerk(&line)?;
        // A clerk would answer that question on a terminal.
        if finished.stderr.contains("to go on, add --yes") {
            finished = shop.type_as_clerk(&format!("{line} --yes"))?;
        }
        if is_operators {
            finished.expect(2, &["needs the role operator"])?;
        } else {
            finished.expect(0, &[])?;
        }
    }
    assert_eq!(shop.reason("inv-72").await?, ChargeReason::Paid);
    assert_eq!(shop.invoice("inv-73").await?.returned_minor, 4_000);
    assert_eq!(shop.reason("inv-74").await?, ChargeReason::NotBefore);
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn a_clerk_loads_a_chargeback_and_an_old_export_does_not_override_its_win() -> Result<()> {
    let shop = Shop::open().await?;
    shop.charge("own", ChargeOutcome::charged("pay_1")).await?;
    shop.write_export(&[format!("pay_1,returned,{},49.00,own,dp_1", days_ago(3))])?;

    let period = format!(
        "--complete-since {}T00:00Z --complete-before {}T00:00Z",
        days_ago(4),
        days_ago(2)
    );
    for (role, flags, words) in [
        ("reader", "", "needs the role clerk"),
        ("clerk", &period, "--complete-since needs the role operator"),
    ] {
        for mode in ["--dry-run", "--yes"] {
            let refused = shop.ctl(role, &format!("{LOAD} {flags} {mode}"))?;
            assert_eq!(refused.expect(2, &[words, "nothing was recorded"])?, "");
        }
    }
    shop.ctl("clerk", &format!("{LOAD} --dry-run"))?
        .expect(0, &["would_record"])?;
    assert_eq!(shop.reason("own").await?, ChargeReason::Paid);

    let load = format!("{LOAD} --yes");
    shop.ctl("clerk", &load)?.expect(0, &["recorded"])?;
    shop.ctl("clerk", "invoice list --needs-person -o name")?
        .expect(0, &["own"])?;
    shop.ctl("clerk", "invoice history own")?
        .expect(0, &["clerk (127.0.0.1)"])?;

    let won = PaymentNews::reversed("own", "pay_1", "dp_1").at(SystemTime::now() - DAY);
    assert_eq!(shop.report("charger", won).await?, ChargeReason::Paid);
    shop.ctl("clerk", &load)?.expect(0, &[])?;
    assert_eq!(shop.reason("own").await?, ChargeReason::Paid);

    // The node takes the same old line as ordinary news, whoever checks it.
    let old_return = || {
        PaymentNews::returned("own", "pay_1", "dp_1", 4_900)
            .at(SystemTime::now() - DAY * 3)
            .checked()
    };
    assert_eq!(
        shop.report("clerk", old_return()).await?,
        ChargeReason::Paid
    );
    let charger = shop.0.client("charger", false)?;
    let refusal = charger.report_payment(old_return()).await.err();
    assert!(refusal.as_ref().is_some_and(is_denied), "{refusal:?}");
    let reason = shop.report("operator", old_return()).await?;
    assert_eq!(reason, ChargeReason::Paid);
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn a_dry_run_is_refused_for_the_same_roles_as_the_real_run() -> Result<()> {
    let shop = Shop::open().await?;
    let roles = ["reader", "charger", "gate", "clerk"];
    for role in roles {
        let declined = ChargeOutcome::DeclinedForGood {
            code: "expired_card".to_owned(),
        };
        shop.charge(role, declined).await?;
        let statement = format!("invoice_id,reference,amount\n{role},bank-{role},10.00\n");
        fs::write(shop.0.folder.path().join("bank.csv"), statement)?;
        for (line, allowed) in [
            ("invoice paid --file bank.csv".to_owned(), &roles[2..]),
            (format!("invoice requeue {role} --reason new"), &roles[2..]),
            (format!("invoice cancel {role} --reason void"), &roles[3..]),
        ] {
            for mode in ["--dry-run", "--yes"] {
                let finished = shop.ctl(role, &format!("{line} {mode}"))?;
                if allowed.contains(&role) {
                    finished.expect(0, &[])?;
                } else {
                    finished.expect(2, &["needs the role"])?;
                }
            }
        }
    }

    // A clerk may preview changes, but may record no payment at a provider as an entry.
    let payment = v1::RecordEntryRequest::new("clerk", "pay_1", v1::EntryKind::Payment);
    let mut preview = v1::PreviewChangeRequest::default();
    preview.read.get_or_insert_default().invoice_ids = vec!["clerk".to_owned()];
    preview.change = Some(v1::preview_change_request::Change::RecordEntry(payment));
    let clerk = shop.0.client("clerk", false)?;
    let refusal = clerk.preview_change(preview).await.err();
    assert!(refusal.as_ref().is_some_and(is_denied), "{refusal:?}");
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn a_clerk_cannot_charge_and_causes_no_charge_that_an_operator_would_not() -> Result<()> {
    let shop = Shop::open().await?;
    let clerk = shop.0.client("clerk", false)?;
    let send = |_| async { Ok(ChargeOutcome::charged("pay_0")) };
    let refusal = clerk.charge_once(&bill("new"), "desk", send).await.err();
    let refusal = refusal.context("a clerk has charged")?.to_string();
    assert!(refusal.contains("needs the role charger"), "{refusal}");

    // After a return and a retry, a person sees that the money is back. The provider shows the date
    // of the payment's creation, which is before the return.
    for role in ["operator", "clerk"] {
        for status in ["succeeded", "reversed"] {
            let id = &format!("{role}-{status}");
            shop.charge(id, ChargeOutcome::charged(id)).await?;
            let returned = PaymentNews::returned(id, id, "dp_1", 4_900).at(SystemTime::now());
            shop.report("charger", returned).await?;
            shop.ctl(role, &format!("invoice retry {id}"))?
                .expect(0, &[])?;
            assert_eq!(shop.reason(id).await?, ChargeReason::NotBefore);
            let news = match status {
                "succeeded" => PaymentNews::succeeded(id, id, None),
                _ => PaymentNews::reversed(id, id, "dp_1"),
            };
            let news = news.at(SystemTime::now() - DAY * 3).checked();
            assert_eq!(
                shop.report(role, news).await?,
                ChargeReason::NeedsPerson,
                "{id}"
            );
        }
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "long"]
async fn a_clerk_answers_whether_a_debit_that_was_presented_again_has_failed() -> Result<()> {
    let shop = Shop::open().await?;
    shop.charge("debit", ChargeOutcome::pending("dd_1", DAY))
        .await?;
    for flag in ["--failed", "--pending"] {
        shop.ctl("clerk", &format!("charge resolve debit {flag} dd_1"))?
            .expect(0, &[])?;
    }
    assert_eq!(shop.reason("debit").await?, ChargeReason::Pending);

    // The line may be about the first try, so it must not allow another charge.
    shop.write_export(&[format!("dd_1,failed,{},49.00,debit,", days_ago(0))])?;
    shop.ctl("clerk", &format!("{LOAD} --yes"))?
        .expect(0, &[])?;
    assert_ne!(shop.reason("debit").await?, ChargeReason::NotBefore);

    shop.ctl("clerk", "charge resolve debit --failed dd_1")?
        .expect(0, &[])?;
    assert_eq!(shop.reason("debit").await?, ChargeReason::NotBefore);
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs script"]
async fn lines_that_the_node_refuses_for_a_revoked_token_are_not_unknown() -> Result<()> {
    if !billing_testkit::require_command("script", &["--version"]) {
        return Ok(());
    }
    let shop = Shop::open().await?;
    shop.charge("own", ChargeOutcome::charged("pay_1")).await?;
    let today = days_ago(0);
    shop.write_export(&[
        format!("pay_1,refunded,{today},9.00,own,re_1"),
        format!("pay_1,returned,{today},40.00,own,dp_1"),
    ])?;

    // The token is revoked while billingctl waits for the clerk's answer, which `answer` holds.
    let folder = shop.0.folder.path();
    run(Command::new("mkfifo").arg(folder.join("answer")))?.expect(0, &[])?;
    let billingctl = command("billingctl")?.get_program().to_owned();
    let typed = format!("{} {LOAD} --token-file clerk -o csv", billingctl.display());
    let mut terminal = Command::new("sh");
    terminal
        .args(["-c", r#"exec script -qec "$0" /dev/null <>answer"#, &typed])
        .env("BILLINGCTL_ENDPOINTS", shop.0.cluster.endpoint(1));
    let mut loading = start_in(folder, "terminal", terminal)?;
    loading.wait_for_words("this records 2 lines").await?;
    shop.0
        .billingctl("token revoke --hashes hashes --name clerk")?
        .expect(0, &[])?;
    let clerk = shop.0.client("clerk", false)?;
    wait_until("the node refuses the token", TIMEOUT, async || {
        Ok(clerk.identity().await.is_err())
    })
    .await?;
    fs::write(folder.join("answer"), "y\n")?;

    let lines = ["refunded,refused", "returned,refused"];
    loading.expect_exit(2, &lines).await?;
    let printed = loading.printed();
    ensure!(!printed.contains(",unknown"), "{printed}");
    assert_eq!(shop.reason("own").await?, ChargeReason::Paid);
    Ok(())
}
