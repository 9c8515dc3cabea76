//! Checks that the report, the web UI, `invoice list` and `doctor` agree about the invoices that
//! need a person.

use std::collections::BTreeMap;

use anyhow::{Context, Result};
use billing_client::v1;
use billing_testkit::harness::steps::billingctl;
use billing_testkit::harness::{Cluster, TIMEOUT, wait_until};
use billing_testkit::http;
use serde_json::Value;

/// Each reason with its invoices, which are separated by spaces and in order of id.
pub type Needs<'a> = [(&'a str, &'a str)];

/// Returns a page of the web UI of node 1.
pub async fn page(cluster: &Cluster, path: &str) -> Result<String> {
    let url = format!("http://{}{path}", cluster.http_address(1));
    Ok(http::get(&url).await?.ok()?.body)
}

/// Returns the report's invoices that need a person, by the name of their reason.
async fn reported(cluster: &Cluster) -> Result<BTreeMap<String, String>> {
    let report = cluster.client.collection_report(false).await?;
    let mut needs = BTreeMap::new();
    for mut group in report.groups {
        if group.case() == v1::CollectionCase::NeedsPerson {
            let name = group.reason().as_str_name();
            let name = name.trim_start_matches("PERSON_REASON_").to_lowercase();
            group.oldest_invoice_ids.sort();
            needs.insert(name, group.oldest_invoice_ids.join(" "));
        }
    }
    Ok(needs)
}

/// Waits until the report has exactly these needs. Then checks that every tool shows the same.
pub async fn check_all_agree(cluster: &Cluster, needs: &Needs<'_>) -> Result<()> {
    let expected: BTreeMap<_, _> = needs
        .iter()
        .map(|(reason, ids)| (reason.to_string(), ids.to_string()))
        .collect();
    let is_reported = async || Ok(reported(cluster).await? == expected);
    if let Err(error) = wait_until("the report has the needs", TIMEOUT, is_reported).await {
        return Err(error.context(format!("{:?}, not {expected:?}", reported(cluster).await?)));
    }
    let overview = page(cluster, "/").await?;
    assert_eq!(
        overview.contains("Nothing needs a person"),
        needs.is_empty()
    );
    assert_eq!(overview.matches("class=\"label\"").count(), needs.len());
    let doctor = cluster.billingctl(&["doctor", "-o", "json"]).await?;
    let doctor: Value = serde_json::from_str(&doctor.stdout)?;
    let checks = doctor["checks"].as_array().context("no checks")?;
    let check = |name: &str| checks.iter().find(|check| check["check"] == name);
    let report = cluster.client.collection_report(false).await?;
    let groups = report.groups;
    let mut all = Vec::new();
    for (reason, ids) in needs {
        let ids: Vec<_> = ids.split(' ').collect();
        let listed = billingctl(
            cluster,
            &format!("invoice list -o name --needs-person {reason}"),
            0,
            &[],
        )
        .await?;
        assert_eq!(listed.lines().collect::<Vec<_>>(), ids, "{reason}");

        let warning = check(reason).with_context(|| format!("no check {reason}: {doctor}"))?;
        let said = warning["said"].as_str().unwrap_or_default();
        assert_eq!(warning["level"], "WARN", "{warning}");
        assert!(
            said.starts_with(&format!("{} invoice", ids.len())),
            "{said}"
        );
        assert!(
            said.contains(ids[0]) && warning["next"].is_string(),
            "{warning}"
        );

        let (_, rest) = overview
            .split_once(&format!("<li data-key=\"{reason}\">"))
            .with_context(|| format!("the overview lacks {reason}"))?;
        let (line, _) = rest.split_once("</li>").context("no end of the line")?;
        let count = format!("\"count\">{}<", ids.len());
        let oldest = groups
            .iter()
            .filter_map(|group| group.oldest_invoice_ids.first())
            .find(|id| ids.contains(&id.as_str()))
            .context("no oldest invoice")?;
        let link = format!(">{oldest}</a>");
        assert!(line.contains(&count) && line.contains(&link), "{line}");
        assert_eq!(downloaded(cluster, reason).await?, ids, "{reason}");
        all.extend(ids);
    }
    all.sort_unstable();
    let listed = billingctl(cluster, "invoice list -o name --needs-person", 0, &[]).await?;
    assert_eq!(listed.lines().collect::<Vec<_>>(), all);
    assert_eq!(downloaded(cluster, "any").await?, all);
    let total = check("person").context("no check person")?;
    assert_eq!(total["level"] == "ok", all.is_empty(), "{total}");
    Ok(())
}

/// Returns the ids in the web UI's CSV file of this reason.
async fn downloaded(cluster: &Cluster, reason: &str) -> Result<Vec<String>> {
    let csv = page(cluster, &format!("/invoices.csv?needs={reason}")).await?;
    let ids = csv.lines().skip(1).filter_map(|row| row.split(',').next());
    Ok(ids.map(str::to_owned).collect())
}
