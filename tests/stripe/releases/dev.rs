//! This version continues from the folder of a released `billingctl dev` that was killed.
//! `api.tar.xz` has that folder, its backup, a shop's database, and what the release answered.

use std::{collections::BTreeSet, fs, path::Path, process::Command};

use anyhow::{Context, Result, ensure};
use billing_source::Database;
use billing_testkit::{
    books,
    harness::{Output, Process, Signal, TIMEOUT, binary, is_free, wait_until},
    http,
};
use serde_json::Value;

use crate::shared::{
    facts::Facts,
    features::{HTTP_API, Release, since},
    node::unpack,
    printed::{Compare, add_json},
};

/// These invoices change as time passes: the worker retries or completes them, or a deferral or a
/// key expires. The backup shows all their fields.
const UNSETTLED: [&str; 7] = [
    "1",
    "credited",
    "debit",
    "declined",
    "deferred",
    "own-keyed",
    "part",
];
/// The fields of these invoices that stay.
const TERMS: [&str; 4] = ["invoice_id", "customer", "amount_minor", "currency"];

fn read_json(path: &Path) -> Result<Value> {
    Ok(serde_json::from_slice(&fs::read(path)?)?)
}

/// The node's log has its addresses, so the folder must keep its ports. Waits while another test
/// has this one.
async fn free_address(port: &Value) -> Result<String> {
    let port: u16 = port.as_u64().context("no port")?.try_into()?;
    let what = format!("port {port} is free");
    wait_until(&what, TIMEOUT, async || is_free(port)).await?;
    Ok(format!("127.0.0.1:{port}"))
}

/// Today's `billingctl dev`, which runs on a copy of a release's folder.
struct ReleasedDev {
    process: Process,
    api: String,
    sandbox: String,
    /// The node's address for clients.
    endpoint: String,
    /// Every copy of the folder has the same ports, so only one test at a time may run one.
    _lock: fs::File,
}

impl ReleasedDev {
    /// Unpacks the release's `api.tar.xz` to `files`, and waits until the programs are ready.
    async fn start(release: &Release, files: &Path) -> Result<ReleasedDev> {
        let archive = release.folder().join("api.tar.xz");
        let lock = fs::File::open(&archive)?;
        rustix::fs::flock(&lock, rustix::fs::FlockOperation::LockExclusive)?;
        unpack(&archive, files)?;
        let setup = read_json(&files.join("dev/dev.json"))?;
        let ports = &setup["ports"];
        let node = &ports["nodes"][0];
        let api = free_address(&ports["api"]).await?;
        let sandbox = free_address(&ports["sandbox"]).await?;
        let endpoint = free_address(&node["clients"]).await?;
        free_address(&node["raft"]).await?;
        free_address(&node["web_ui"]).await?;
        let mut command = Command::new(binary("billingctl")?);
        command.args(["dev", "--data"]).arg(files.join("dev"));
        let mut process = Process::start("dev", command, &Output::File(files.join("dev.log")))?;
        process.wait_for_words("Ready.").await?;
        Ok(ReleasedDev {
            process,
            api,
            sandbox,
            endpoint,
            _lock: lock,
        })
    }

    async fn stop(mut self) -> Result<()> {
        self.process.signal(Signal::INT)?;
        self.process.expect_exit(0, &[]).await?;
        Ok(())
    }
}

/// Returns the recorded page of events. An event's `current` shows its invoice at the time of
/// reading, so the events of [`UNSETTLED`] invoices lose that field.
fn recorded_events(files: &Path) -> Result<Value> {
    let mut page = read_json(&files.join("events.json"))?;
    for event in page["events"].as_array_mut().context("no events")? {
        if UNSETTLED.iter().any(|id| event["invoice_id"] == *id)
            && let Some(fields) = event.as_object_mut()
        {
            fields.remove("current");
        }
    }
    Ok(page)
}

/// Fails unless the API gives the recorded invoices, and its events begin with the recorded ones.
async fn check_answers(release: &Release, files: &Path, api: &str) -> Result<()> {
    let mut released = Facts::default();
    let mut today = Facts::default();
    let get = async |path: &str| {
        http::get(&format!("http://{api}{path}"))
            .await?
            .ok()?
            .json()
    };
    for file in fs::read_dir(files.join("answers"))? {
        let mut answer = read_json(&file?.path())?;
        let id = answer["invoice_id"].as_str().context("no id")?.to_owned();
        if let Some(fields) = answer.as_object_mut()
            && UNSETTLED.contains(&id.as_str())
        {
            fields.retain(|name, _| TERMS.contains(&name.as_str()));
        }
        let path = format!("/v1/invoices/{id}");
        add_json(&mut released, &path, "", &answer, Compare::Values);
        add_json(&mut today, &path, "", &get(&path).await?, Compare::Values);
    }
    let events = get("/v1/events?limit=1000").await?;
    check_first_paid(&events)?;
    for (facts, page) in [
        (&mut released, recorded_events(files)?),
        (&mut today, events),
    ] {
        for (number, event) in (1..).zip(page["events"].as_array().context("no events")?) {
            add_json(
                facts,
                &format!("event {number}"),
                "",
                event,
                Compare::Values,
            );
        }
    }
    today.check_includes(&released, release, "dev-answers")
}

/// Fails unless each invoice's oldest `paid` event is marked as the first, and no other one is.
fn check_first_paid(page: &Value) -> Result<()> {
    let mut paid = BTreeSet::new();
    for event in page["events"].as_array().context("no events")? {
        if event["kind"] == "paid" {
            let is_first = paid.insert(event["invoice_id"].as_str());
            ensure!(event["first"] == is_first, "{event}");
        }
    }
    ensure!(!paid.is_empty(), "the release has paid no invoice");
    Ok(())
}

/// Rewrites the paths in the worker's state file, as if the release had run in `folder`.
fn move_state_file(folder: &Path) -> Result<()> {
    let path = folder.join("billing.toml.state");
    let folder = folder.display().to_string();
    let mut state = read_json(&path)?;
    // The release stored the database's absolute path here, which its copy leaves out.
    let mapping = state["mapping"].as_str().context("no mapping")?;
    state["mapping"] = mapping
        .replace("shop.db", &format!("{folder}/shop.db"))
        .into();
    // Since version 0.4, a worker refuses a database in another place than the registered one.
    if let Some(place) = state["registered"]["place"].as_str() {
        let (old_folder, _) = place.split_once("/shop.db").context("no database")?;
        state["registered"]["place"] = place.replace(old_folder, &folder).into();
    }
    Ok(fs::write(path, state.to_string())?)
}

/// A worker with a settings file charges a new row. It needs no `--yes` if it accepts the state
/// file, and books no payment again if it reads billingd's tables.
async fn charge_new_row(files: &Path, endpoint: &str, sandbox: &str) -> Result<()> {
    let files = &files.canonicalize()?;
    move_state_file(files)?;
    let shop = Database::open(&files.join("shop.db").display().to_string())?;
    let insert = "INSERT INTO invoices VALUES (7, 'c7', 1007, 0, 'sent')";
    shop.query(insert, &[]).await?;
    let settings = format!(
        "endpoints = ['{endpoint}']\nprovider_url = 'http://{sandbox}'\n\
         provider_key_file = 'provider.key'\nsource = 'billing.toml'\nconcurrency = 4\n"
    );
    fs::write(files.join("worker.toml"), settings)?;
    fs::write(files.join("provider.key"), "sk_test_sandbox")?;
    let mut command = Command::new(binary("billing-worker")?);
    command.arg("--config").arg(files.join("worker.toml"));
    let mut worker = Process::start("worker", command, &Output::File(files.join("worker.log")))?;
    wait_until("the new row is paid", TIMEOUT, async || {
        worker.check_running()?;
        let booked = "SELECT * FROM billingd_results WHERE invoice_id = '7' AND booked = 1";
        Ok(!shop.query(booked, &[]).await?.is_empty())
    })
    .await?;
    worker.terminate(&[]).await?;

    let paid_once = "SELECT id FROM invoices JOIN payments ON invoice_id = id \
        WHERE status = 'paid' AND paid = total GROUP BY id HAVING count(*) = 1";
    ensure!(shop.query(paid_once, &[]).await?.len() == 6);
    // The sandbox has also kept the payments of the release.
    let books = books::ask(sandbox).await?;
    for id in 2..=7 {
        let charges = books.invoices.get(&id.to_string()).into_iter().flatten();
        ensure!(
            charges.filter(|charge| charge.succeeded()).count() == 1,
            "row {id}"
        );
    }
    Ok(())
}

/// The folder has no port and no secret for webhooks. A refund of one of the release's payments
/// reaches the ledger all the same.
async fn refund_by_webhook(api: &str, sandbox: &str) -> Result<()> {
    let url = format!("http://{api}/v1/invoices/2");
    let read = async || http::get(&url).await?.ok()?.json();
    let invoice = read().await?;
    let payment = invoice["payment"].as_str().context("no payment")?;
    let before = invoice["balance"]["refunded_minor"].as_u64();
    let after = before.context("no balance")? + 1;
    let refund = http::Request::new("POST /_config/v1/refunds")
        .form(&format!("payment_intent={payment}&amount=1"));
    refund.send(sandbox).await?.ok()?;
    wait_until("the ledger has the refund", TIMEOUT, async || {
        Ok(read().await?["balance"]["refunded_minor"] == after)
    })
    .await
}

#[tokio::test]
#[ignore = "long"]
async fn the_folder_of_billingctl_dev_gives_the_same_answers_and_charges_on() -> Result<()> {
    for release in since(HTTP_API) {
        let folder = tempfile::tempdir()?;
        let files = folder.path();
        let dev = ReleasedDev::start(release, files).await?;
        let answered = check_answers(release, files, &dev.api).await;
        answered.context(release.version)?;
        let charged = charge_new_row(files, &dev.endpoint, &dev.sandbox).await;
        charged.context(release.version)?;
        let refunded = refund_by_webhook(&dev.api, &dev.sandbox).await;
        refunded.context(release.version)?;
        dev.stop().await?;
    }
    Ok(())
}
