//! The release's programs for Rust. They are compiled with `rustc`, against the libraries that Cargo
//! has built for the client's own examples. A Cargo project of their own would build those again.

use std::{path::Path, process::Command};

use anyhow::{Context, Result};
use billing_testkit::harness::{self, build_client};
use serde_json::Value;

use super::{
    pages::{RELEASE, Suite, fill},
    shop::{Clients, Shop},
};

const EXAMPLES: [&str; 5] = ["charge_once", "claim_loop", "lease", "submit", "watch"];
/// The crates that the programs name.
const CRATES: [&str; 6] = [
    "anyhow",
    "billing_client",
    "billing_testkit",
    "futures",
    "serde_json",
    "tokio",
];

/// Fills the reference's program. Its invoice loses the provider's reply.
const REFERENCE_FILLS: [(&str, &str); 5] = [
    ("inv-20", "lost-20"),
    ("from_secs(60)", "from_secs(1)"),
    (
        r#"Ok(Payment { id: format!("pay_{reference}"), status: "succeeded".into(), code: String::new() })"#,
        r#"let charge = json!({"invoice_id": "lost-20", "amount_minor": _amount_minor, "reference": reference});
        Ok(payment(&call(Request::new("POST /charges").json(&charge)).await?))"#,
    ),
    (
        r#"Err("no search yet".into())"#,
        r#"let found = call(Request::new(&format!("GET /payments?reference={_reference}"))).await?;
        Ok(found["payments"].as_array().ok_or("no list")?.iter().map(payment).collect())"#,
    ),
    (
        "struct Payment",
        r#"use billing_testkit::http::Request;
        use serde_json::{Value, json};

        async fn call(request: Request) -> Result<Value, Error> {
            let url = std::env::var("PROVIDER_URL")?;
            Ok(request.send(url.trim_start_matches("http://")).await?.json()?)
        }

        fn payment(found: &Value) -> Payment {
            let text = |field: &str| found[field].as_str().unwrap_or_default().to_owned();
            Payment { id: text("id"), status: text("status"), code: text("code") }
        }

        struct Payment"#,
    ),
];

/// Returns the flags with which `rustc` finds the libraries in Cargo's JSON messages.
fn library_flags(messages: &str) -> Result<Vec<String>> {
    let mut flags = Vec::new();
    for line in messages.lines() {
        let message: Value = serde_json::from_str(line)?;
        let name = message["target"]["name"].as_str().unwrap_or_default();
        for file in message["filenames"].as_array().into_iter().flatten() {
            let file = Path::new(file.as_str().context("no file")?);
            let folder = file.parent().context("no folder")?;
            flags.push(format!("-Ldependency={}", folder.display()));
            if CRATES.contains(&name) {
                flags.push(format!("--extern={name}={}", file.display()));
            }
        }
    }
    flags.dedup();
    Ok(flags)
}

fn compile(shop: &Shop, name: &str, code: &str, flags: &[String]) -> Result<()> {
    let file = format!("{name}.rs");
    shop.reader.write(&file, code)?;
    let mut rustc = Command::new("rustc");
    rustc.args(["--edition=2024", &file]).args(flags);
    let compiled = harness::run(rustc.current_dir(shop.reader.folder()))?;
    compiled.expect(0, &[]).map(drop)
}

pub async fn run(clients: Clients) -> Result<()> {
    let messages = match clients {
        Clients::Today => build_client()?,
        Clients::Released => RELEASE.build_client()?,
    };
    let flags = library_flags(&messages)?;
    let mut shop = Shop::start(clients, 1).await?;
    for name in EXAMPLES {
        let file = format!("crates/billing-client/examples/{name}.rs");
        let code = shop.manual.take_all(&file, "rs")?;
        compile(&shop, name, &code, &flags)?;
    }
    let code = shop.manual.take("docs/reference/rust.md", "fn main")?;
    compile(&shop, "reference", &fill(&code, &REFERENCE_FILLS)?, &flags)?;

    shop.reader.set("TTL_MS", "30000");
    for _instance in 0..2 {
        shop.run("./reference", &["paid\n"]).await?;
        shop.run("./charge_once plain lost", &["plain: paid", "lost: paid"])
            .await?;
    }
    shop.check_paid_once(&["lost-20", "plain", "lost"]).await?;

    let mut watch = shop.reader.spawn("exec ./watch 127.0.0.1:7101")?;
    watch.wait_for_words("watching from index").await?;
    shop.run("./lease 127.0.0.1:7101", &["is ours", "done"])
        .await?;
    watch.wait_for_words("released by lease-example").await?;
    watch.kill()?;

    let submit = "./submit 127.0.0.1:7101";
    shop.run(submit, &["19 new, 0 known\nsubmit-01: "]).await?;
    shop.run(submit, &["0 new, 19 known", "has 19 invoices"])
        .await?;
    let claims = "./claim_loop 127.0.0.1:7101 | grep -c ': charged$'";
    shop.follow("console", &format!("$ {claims}\n19")).await?;
    shop.close(Suite::Rust).await
}
