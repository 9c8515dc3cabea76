//! Runs the examples of the manual against `billingctl dev` with its worker and sandbox. The tests
//! create no invoice themselves.

use std::collections::BTreeMap;

use anyhow::{Context, Result};
use billing_testkit::harness::manual::{Reader, has_tools_for, make_dev_flags};
use billing_testkit::harness::{TIMEOUT, wait_until};
use billing_testkit::{books, require_command};

use crate::shared::pages::{
    DAILY_WORK, GRPC, HTTP_LEASES, INVOICE_CHANGES, LEASES, PYTHON, README, WEBHOOKS,
};

const STRIPE: &str = include_str!("../../../../docs/stripe/README.md");
const HTTP: &str = include_str!("../../../../docs/stripe/http.md");
/// The invoices for which the examples of these two pages take money at the sandbox.
const CHARGED: [&str; 4] = ["inv-7", "inv-8", "inv-9", "inv-10"];
/// The examples' invoice ids begin with this, and those of `--sample` do not.
const EXAMPLE_PREFIX: &str = "inv-";

/// Counts the sandbox's successful charges for each invoice of the examples that has any.
async fn charges(reader: &Reader) -> Result<BTreeMap<String, usize>> {
    let books = books::ask(&reader.dev.address("sandbox")?).await?;
    let counts = books
        .invoices
        .into_iter()
        .map(|(id, charges)| {
            (
                id,
                charges.iter().filter(|charge| charge.succeeded()).count(),
            )
        })
        .filter(|(id, count)| id.starts_with(EXAMPLE_PREFIX) && *count > 0);
    Ok(counts.collect())
}

/// Follows the pages against one `billingctl dev`. The sandbox must then have charged each invoice
/// of `charged` once, and no other.
async fn check(dev_flags: &str, pages: &[&str], charged: &[&str]) -> Result<()> {
    if !has_tools_for(pages.iter().copied()) {
        return Ok(());
    }
    let reader = Reader::start(dev_flags).await?;
    for page in pages {
        reader.follow(page).await?;
    }

    let once_each: BTreeMap<_, _> = charged.iter().map(|id| (id.to_string(), 1)).collect();
    let all_charged = async || {
        let charges = charges(&reader).await?;
        Ok(once_each.keys().all(|id| charges.contains_key(id)))
    };
    wait_until("the pages' invoices are charged", TIMEOUT, all_charged).await?;
    assert_eq!(charges(&reader).await?, once_each);
    reader.dev.stop().await
}

/// The order is that of the manual's table of contents. The other pages report payments at another
/// provider, so the sandbox must not charge their invoices.
#[tokio::test]
#[ignore = "needs Python"]
async fn the_examples_of_all_pages_run_beside_a_worker() -> Result<()> {
    let flags = make_dev_flags(STRIPE).context("the page does not run `make dev`")?;
    let pages = [
        README,
        LEASES,
        WEBHOOKS,
        INVOICE_CHANGES,
        DAILY_WORK,
        STRIPE,
        HTTP,
        PYTHON,
        GRPC,
    ];
    check(flags, &pages, &CHARGED).await
}

#[tokio::test]
#[ignore = "needs curl"]
async fn the_http_page_works_alone() -> Result<()> {
    check("", &[HTTP], &CHARGED).await
}

#[tokio::test]
#[ignore = "needs jq"]
async fn the_worker_charges_no_invoice_of_the_http_leases_page() -> Result<()> {
    if !require_command("jq", &["--version"]) {
        return Ok(());
    }
    check("", &[HTTP_LEASES], &[]).await
}
