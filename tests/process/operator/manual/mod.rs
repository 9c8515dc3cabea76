//! Runs the examples of the README and of the first pages of the manual against the nodes of `make
//! cluster`. The tests create no invoice themselves.

use anyhow::Result;
use billing_testkit::harness::manual::{Reader, has_tools_for};
use billing_testkit::require_command;

use crate::shared::pages::{
    DAILY_WORK, GRPC, HTTP_LEASES, INVOICE_CHANGES, LEASES, PYTHON, README, WEBHOOKS,
};

const GO_LIVE: &str = include_str!("../../../../docs/operate/go-live.md");

/// Follows the pages against one cluster of this size.
async fn check(nodes: usize, pages: &[&str]) -> Result<()> {
    if !has_tools_for(pages.iter().copied()) {
        return Ok(());
    }
    let reader = Reader::start(&format!("--nodes-only --nodes {nodes}")).await?;
    for page in pages {
        reader.follow(page).await?;
    }
    reader.dev.stop().await
}

/// The order is that of the manual's table of contents.
#[tokio::test]
#[ignore = "needs Python"]
async fn the_examples_run_in_the_order_of_the_pages() -> Result<()> {
    let pages = [
        README,
        LEASES,
        WEBHOOKS,
        INVOICE_CHANGES,
        DAILY_WORK,
        PYTHON,
        GRPC,
    ];
    check(3, &pages).await
}

#[tokio::test]
#[ignore = "needs Python"]
async fn the_leases_page_works_alone() -> Result<()> {
    check(1, &[LEASES]).await
}

#[tokio::test]
#[ignore = "needs Python"]
async fn the_daily_work_page_works_alone() -> Result<()> {
    check(1, &[DAILY_WORK]).await
}

/// The page's example brings old invoices along, and charges none of them.
#[tokio::test]
#[ignore = "needs Python"]
async fn the_go_live_page_works_alone() -> Result<()> {
    check(1, &[GO_LIVE]).await
}

#[tokio::test]
#[ignore = "needs jq"]
async fn the_http_leases_page_works_alone() -> Result<()> {
    if !require_command("jq", &["--version"]) {
        return Ok(());
    }
    check(1, &[HTTP_LEASES]).await
}

#[tokio::test]
#[ignore = "needs Python"]
async fn the_python_page_works_alone() -> Result<()> {
    check(1, &[PYTHON]).await
}

#[tokio::test]
#[ignore = "needs Python"]
async fn the_grpc_page_works_alone() -> Result<()> {
    check(1, &[GRPC]).await
}
