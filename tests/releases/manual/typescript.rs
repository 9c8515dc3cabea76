//! The release's programs for Node.

use std::{fs, os::unix::fs::symlink};

use anyhow::Result;
use billing_testkit::require_command;

use super::{
    pages::{Suite, fill},
    shop::{Clients, Shop},
};

pub async fn run(clients: Clients) -> Result<()> {
    if !require_command("node", &["--version"]) {
        return Ok(());
    }
    let mut shop = Shop::start(clients, 1).await?;
    let modules = shop.reader.folder().join("node_modules");
    fs::create_dir(&modules)?;
    symlink(shop.proto.join("typescript"), modules.join("billingd"))?;

    let charge = shop.manual.take_all("proto/typescript/README.md", "js")?;
    let charge = fill(&charge, &[(r#"["inv-61"]"#, "process.argv.slice(2)")])?;
    shop.reader.write("charge.mjs", &charge)?;
    for id in ["plain", "lost", "plain", "lost"] {
        shop.run(&format!("node charge.mjs {id}"), &["true paid"])
            .await?;
    }
    shop.check_paid_once(&["plain", "lost"]).await?;

    let lease = shop.manual.take_all("docs/reference/typescript.md", "js")?;
    shop.follow("js", &lease).await?;
    shop.close(Suite::TypeScript).await
}
