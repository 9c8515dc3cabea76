//! A cluster is upgraded from the last release node by node, while an old and a new worker run.
//! `make test-upgrade` runs this test, because it builds that release first.

use std::{fs, path::Path, process::Command};

use anyhow::{Context, Result, ensure};
use billing_client::v1::act_request::Action;
use billing_client::v1::{self, ChargeReason, EntryKind, InvoiceStatus, RecordEntryRequest};
use billing_client::{ChargeOutcome, Client, Failure, OwnCharge};
use billing_core::release::RELEASE;
use billing_env::VERSION;
use billing_testkit::{
    books,
    harness::{
        Cluster, ClusterOptions, NodeView, Provider, ReleasedPrograms, TIMEOUT, binary, free_ports,
        invoice, run, wait_until,
    },
};
use futures::{StreamExt, TryStreamExt, stream};

use crate::shared::{
    features::last_release,
    leadership::{NODE_FLAGS, check_changes_of_leader, make_leader},
    upgrade::{CTL_TIMEOUT, compare_nodes, go_back, restart_node, restore_with},
};

/// How many settled invoices a released node keeps in memory. It archives the older ones.
const SETTLED_KEPT: usize = 50_000;
/// How many invoices the test needs in the archive.
const ARCHIVED: usize = 5;
/// Invoices that are submitted before each restart of a node.
const PER_RESTART: usize = 60;
const PAYERS_HEAD: &str = "customer_id,provider_customer,payment_method";

/// An invoice of 10.09 that is declined under the old release, and paid in parts after the upgrade.
const IN_PARTS: &str = "inv-9";
/// An invoice of 80.00 that no worker claims.
const NOT_DUE: &str = "not-due";

fn part_payment() -> RecordEntryRequest {
    let mut transfer = RecordEntryRequest::new(IN_PARTS, "transfer-1", EntryKind::Transfer);
    transfer.amount_minor = 300;
    transfer
}

fn late_fee() -> v1::DebtStatement {
    let mut statement =
        v1::DebtStatement::new(invoice(IN_PARTS, "broke", 1_509), v1::Owner::Operator);
    statement.correct_attempted = true;
    statement
}

/// Invoices that never had a lease are archived in the order of their ids.
fn settled(number: usize) -> String {
    format!("settled-{number:05}")
}

/// Calls `charge_once` with a function that returns `outcome`. Fails unless that function has run
/// if and only if `is_permitted`.
async fn charge_own(
    client: &Client,
    id: &str,
    outcome: ChargeOutcome,
    is_permitted: bool,
) -> Result<v1::ChargeState> {
    let charge = OwnCharge::new(id, 4_900, "USD", "solvent");
    let expected = is_permitted.then(|| outcome.clone());
    let send = |_| async { Ok(outcome) };
    let result = client.charge_once(&charge, "app", send).await?;
    ensure!(result.outcome == expected, "{id}: {result:?}");
    Ok(result.state)
}

struct Upgrade {
    cluster: Cluster,
    provider: Provider,
    /// Invoices of customers who can pay, and of customers with a stolen card.
    solvent: usize,
    broke: usize,
    /// Invoices that an operator has marked as paid.
    paid_by_transfer: usize,
    /// Invoices that the test has charged with `charge_once`.
    paid_by_own_charge: usize,
}

impl Upgrade {
    /// How many invoices must be PAID once the workers are done.
    fn paid(&self) -> usize {
        self.solvent + self.paid_by_transfer + self.paid_by_own_charge
    }

    /// Cancels so many invoices that the first ones are archived. Then each node writes a snapshot.
    async fn fill_archive(&self) -> Result<()> {
        let client = &self.cluster.client;
        // After a change of the leader, only a read tells whether the invoice was cancelled.
        let cancel = async |number| {
            let id = settled(number);
            wait_until("the invoice is cancelled", TIMEOUT, async || {
                Ok(client.cancel_invoice(&id, "a test").await.is_ok()
                    || client.get_invoice(&id, false).await?.status() == InvoiceStatus::Cancelled)
            })
            .await
        };
        let numbers = 0..ARCHIVED + SETTLED_KEPT;
        // A stream that breaks is sent again, which changes no invoice twice.
        for part in numbers.clone().collect::<Vec<_>>().chunks(1_000) {
            wait_until("the invoices are submitted", TIMEOUT, async || {
                let invoices = part.iter().map(|n| invoice(settled(*n), "solvent", 700));
                Ok(self
                    .cluster
                    .submit(invoices.collect::<Vec<_>>())
                    .await
                    .is_ok())
            })
            .await?;
        }
        let cancelled = stream::iter(numbers).map(cancel).buffer_unordered(64);
        cancelled.try_collect::<()>().await?;
        for node in 1..=3 {
            let archive = self.cluster.data(node).join("archive");
            wait_until("the first invoices are archived", TIMEOUT, async || {
                let endpoint = self.cluster.endpoint(node);
                // The client sends this call only once, and a busy node may drop the connection.
                match client.take_snapshot_of(&endpoint, TIMEOUT).await {
                    Err(Failure::NotApplied(_) | Failure::Unknown(_)) => return Ok(false),
                    taken => taken?,
                };
                let stored = String::from_utf8_lossy(&fs::read(&archive)?).into_owned();
                Ok((0..ARCHIVED).all(|number| stored.contains(&settled(number))))
            })
            .await?;
        }
        Ok(())
    }

    /// Runs a `billingctl` that knows only node `id`, and expects these words in its output.
    fn billingctl(&self, program: &Path, id: usize, line: &str, words: &str) -> Result<()> {
        let mut command = Command::new(program);
        command.args([CTL_TIMEOUT, "--endpoints", &self.cluster.endpoint(id)]);
        run(command.args(line.split(' ')))?.expect(0, &[words])?;
        Ok(())
    }

    /// Node 1 is new and node 3 is old. Each leads in turn, and the other one forwards to it.
    async fn correct_archived_invoices(&mut self, old_billingctl: &Path) -> Result<()> {
        for (leader, follower) in [(3, 1), (1, 3)] {
            make_leader(&self.cluster, leader).await?;
            for program in [old_billingctl, &binary("billingctl")?] {
                self.paid_by_transfer += 1;
                let id = settled(self.paid_by_transfer);
                let requeue = format!("invoice requeue {id} --reason mistake");
                self.billingctl(program, follower, &requeue, "PENDING")?;
                let paid = format!("invoice paid {id} --reference transfer-{id}");
                self.billingctl(program, follower, &paid, "PAID")?;
            }
        }
        Ok(())
    }

    /// Node 1 is new, and node 3 is old. Each leads in turn, and the other one
    /// forwards a credit note to it.
    async fn record_credit_notes(&self) -> Result<()> {
        for (leader, follower, due_minor) in [(1, 3, 7_000), (3, 1, 6_000)] {
            make_leader(&self.cluster, leader).await?;
            let id = format!("note-{leader}");
            let mut note = RecordEntryRequest::new(NOT_DUE, &id, EntryKind::CreditNote);
            note.amount_minor = 1_000;
            let client = self.client_of(follower)?;
            client.record_entry(note).await?;
            let balance = client
                .get_balance(NOT_DUE, false)
                .await?
                .balance
                .context("a balance")?;
            ensure!(balance.due_minor == due_minor, "{balance:?}");
        }
        Ok(())
    }

    /// Node 1 is new, and node 3 is old. Each leads in turn, and the other one
    /// forwards to it the undo of a note from [`Self::record_credit_notes`].
    async fn undo_credit_notes(&self) -> Result<()> {
        for (leader, follower, note, due_minor) in
            [(1, 3, "note-3", 7_000), (3, 1, "note-1", 8_000)]
        {
            make_leader(&self.cluster, leader).await?;
            let client = self.client_of(follower)?;
            let journal = client.get_balance(NOT_DUE, false).await?.journal;
            let undoable = journal.context("a journal")?.undoable;
            let action = undoable.iter().find(|action| action.entry_id == note);
            let undo = v1::UndoAction::new(NOT_DUE, action.context("the credit note")?, "");
            client.act(v1::ActRequest::new(Action::Undo(undo))).await?;
            let balance = client.get_balance(NOT_DUE, false).await?.balance;
            let balance = balance.context("a balance")?;
            ensure!(balance.due_minor == due_minor, "{balance:?}");
        }
        Ok(())
    }

    /// Node 1 is new, and node 3 is old. Each leads in turn, and the other one
    /// forwards to it an own charge that is paid, and one whose outcome stays unknown.
    async fn make_own_charges(&mut self) -> Result<()> {
        for (leader, follower) in [(1, 3), (3, 1)] {
            make_leader(&self.cluster, leader).await?;
            let client = self.client_of(follower)?;
            let id = format!("own-paid-{leader}");
            let charged = ChargeOutcome::charged(&format!("pay-{id}"));
            let state = charge_own(&client, &id, charged, true).await?;
            ensure!(state.reason() == ChargeReason::Paid, "{state:?}");
            self.paid_by_own_charge += 1;

            let id = format!("own-unknown-{leader}");
            let unknown = ChargeOutcome::Unknown("a time-out".to_owned());
            let state = charge_own(&client, &id, unknown, true).await?;
            ensure!(state.reason() == ChargeReason::OutcomeUnknown, "{state:?}");
        }
        Ok(())
    }

    /// The upgraded cluster permits no second charge of the invoices from
    /// [`Self::make_own_charges`], and takes the payments that were unknown.
    async fn finish_own_charges(&mut self) -> Result<()> {
        let client = &self.cluster.client;
        let again = || ChargeOutcome::charged("pay-again");
        for leader in [1, 3] {
            let id = format!("own-paid-{leader}");
            let state = charge_own(client, &id, again(), false).await?;
            ensure!(state.payment_id == format!("pay-{id}"), "{state:?}");

            let id = format!("own-unknown-{leader}");
            let state = charge_own(client, &id, again(), false).await?;
            ensure!(state.reason() == ChargeReason::OutcomeUnknown, "{state:?}");
            let state = client
                .report_charged(&state.key, &format!("pay-{id}"))
                .await?;
            ensure!(state.reason() == ChargeReason::Paid, "{state:?}");
            self.paid_by_own_charge += 1;
        }
        Ok(())
    }

    /// Adds a late fee and a transfer to a declined invoice of the old release. A new worker
    /// charges the rest to the customer's new card.
    async fn pay_in_parts(&mut self, payers: &str) -> Result<()> {
        let client = &self.cluster.client;
        ensure!(client.record_entry(part_payment()).await? == InvoiceStatus::Failed);
        client.state_debt(late_fee()).await?;
        client.retry_invoice(IN_PARTS, "a new card").await?;
        fs::write(payers, format!("{PAYERS_HEAD}\nbroke,,pm_card_visa\n"))?;
        let mut worker =
            self.provider
                .worker("rest", &self.cluster.endpoints(), &["--payers", payers])?;
        self.solvent += 1;
        self.broke -= 1;
        self.wait_until_charged().await?;
        worker.terminate(&[]).await?;
        let books = self.provider.books().await?;
        let charged: Vec<_> = books
            .invoices
            .get(IN_PARTS)
            .into_iter()
            .flatten()
            .filter(|charge| charge.succeeded())
            .map(|charge| charge.1)
            .collect();
        ensure!(charged == [1_209], "{charged:?}");
        Ok(())
    }

    /// Every PAID invoice has the payments that pay it, whichever release recorded them.
    async fn check_balances(&self) -> Result<()> {
        let client = &self.cluster.client;
        let mut request = v1::ListBalancesRequest::default();
        request
            .list
            .get_or_insert_default()
            .set_status(InvoiceStatus::Paid);
        let paid: Vec<_> = client.balances(request).try_collect().await?;
        ensure!(paid.len() == self.paid());
        for shown in paid {
            let state = shown.invoice.context("an invoice")?;
            let amount = state.invoice.context("an invoice")?.amount_minor;
            let balance = shown.balance.context("a balance")?;
            let entries = balance.entries.iter().map(|entry| &entry.entry_id);
            let sums = [
                balance.paid_minor,
                balance.due_minor,
                balance.to_refund_minor,
            ];
            ensure!(
                sums == [amount, 0, 0] && entries.eq(&state.charge_references),
                "{balance:?}"
            );
        }
        Ok(())
    }

    /// Submits invoices. Every tenth customer has a stolen card.
    async fn submit(&mut self) -> Result<()> {
        let first = self.solvent + self.broke;
        self.broke += PER_RESTART / 10;
        self.solvent += PER_RESTART - PER_RESTART / 10;
        let invoices = (first..first + PER_RESTART).map(|number| {
            let customer = if number % 10 == 9 { "broke" } else { "solvent" };
            invoice(format!("inv-{number}"), customer, 1_000 + number as i64)
        });
        self.cluster.submit(invoices).await
    }

    /// Stops node `id` in the middle of the charge run, and starts it with another `billingd`.
    async fn restart(&mut self, id: usize, billingd: Option<&Path>) -> Result<()> {
        let charged = self.provider.charged().await?;
        self.submit().await?;
        self.provider.wait_for_charges(charged + 5).await?;
        restart_node(&mut self.cluster, id, billingd).await
    }

    /// Waits until every invoice is paid or has failed.
    async fn wait_until_charged(&self) -> Result<()> {
        self.provider.wait_for_charges(self.solvent).await?;
        wait_until("no invoice is open", TIMEOUT, async || {
            let status = self.cluster.client.status().await?;
            let count = |wanted: InvoiceStatus| {
                let found = status
                    .invoices
                    .iter()
                    .find(|count| count.status() == wanted);
                found.map_or(0, |count| count.count)
            };
            let paid = self.paid();
            Ok(count(InvoiceStatus::Paid) == paid as u64
                && count(InvoiceStatus::Failed) == self.broke as u64)
        })
        .await
    }

    /// Each node has indexed the archive that the old release began.
    async fn check_reports(&self) -> Result<()> {
        for id in 1..=3 {
            let client = self.client_of(id)?;
            let report = client.report(0, true).await?;
            let paid: u64 = report
                .currencies
                .iter()
                .flat_map(|currency| &currency.totals)
                .filter(|total| total.group() == v1::ReportGroup::Collected)
                .map(|total| total.count)
                .sum();
            ensure!(paid == self.paid() as u64, "{report:?}");
            // Fails while the index lags.
            let customers = client.list_customers("s", 0, true).await?.customer_ids;
            ensure!(customers == ["solvent"], "{customers:?}");
        }
        Ok(())
    }

    /// A client that calls only node `id` at first.
    fn client_of(&self, id: usize) -> Result<Client> {
        let client = Client::builder().endpoints([self.cluster.endpoint(id)]);
        Ok(client.deadline(TIMEOUT).build()?)
    }
}

/// Restores a backup with the old release. Then a new node joins the old leader, and an old node
/// joins the new leader. Both need a snapshot, because a restored log begins after one.
async fn exchange_snapshots(
    released: &ReleasedPrograms,
    backup: &Path,
    folder: &Path,
) -> Result<()> {
    let old = Some(released.billingd.clone());
    let ports = free_ports(2)?;
    let peers = format!("1=127.0.0.1:{}/127.0.0.1:{}", ports[0], ports[1]);
    fs::create_dir(folder)?;
    restore_with(&released.billingd, backup, &peers, &folder.join("node-1"))?.expect(0, &[])?;
    let mut cluster = Cluster::start(ClusterOptions {
        nodes: 1,
        ports,
        billingd: old.clone(),
        flags: NODE_FLAGS.map(String::from).into(),
        ..ClusterOptions::new(folder)
    })
    .await?;
    for billingd in [None, old] {
        cluster.run_from_now_on(billingd);
        let id = cluster.join(None, &["--voter", "--allow-even"])?;
        wait_until("the node that joined leads", TIMEOUT, async || {
            cluster.all_running()?;
            let leader = cluster.client.transfer_leader(Some(id as u64)).await;
            Ok(leader.is_ok_and(|leader| leader == id as u64))
        })
        .await?;
        let first = cluster.view(1).await?;
        let joined = cluster.view(id).await?;
        ensure!(joined.snapshot_index > 0, "{joined:?}");
        ensure!(joined.invoices == first.invoices, "{joined:?}\n{first:?}");
        let client = Client::builder().endpoints([cluster.endpoint(id)]);
        let archived = client.build()?.get_invoice(&settled(0), true).await?;
        let amount = archived.invoice.map(|invoice| invoice.amount_minor);
        ensure!(amount == Some(700), "the snapshot lacks the archive");
        // The next node gets a snapshot that this release has written.
        let endpoint = cluster.endpoint(id);
        cluster.client.take_snapshot_of(&endpoint, TIMEOUT).await?;
    }
    cluster.stop().await
}

#[tokio::test]
#[ignore = "builds a released version first: make test-upgrade"]
async fn a_cluster_is_upgraded_node_by_node_during_a_charge_run() -> Result<()> {
    let release = last_release();
    let released = ReleasedPrograms::build(&[release.commit])?.remove(0);
    let old = Some(released.billingd.as_path());
    let folder = tempfile::tempdir()?;
    let mut options = ClusterOptions::new(folder.path().join("cluster"));
    options.billingd = old.map(Path::to_path_buf);
    // Nodes that serve the web UI send the others more hellos.
    options.http = true;
    options.flags = NODE_FLAGS.map(String::from).into();
    let mut test = Upgrade {
        cluster: Cluster::start(options).await?,
        provider: Provider::start(folder.path(), &["--delay-ms", "50..150"]).await?,
        solvent: 0,
        broke: 0,
        paid_by_transfer: 0,
        paid_by_own_charge: 0,
    };
    test.fill_archive().await?;
    let mut not_due = invoice(NOT_DUE, "solvent", 8_000);
    not_due.due_at = Some(prost_types::Timestamp::date(2200, 1, 1)?);
    test.cluster.submit([not_due]).await?;
    let payers = folder.path().join("payers.csv");
    let cards = "solvent,,pm_card_visa\nbroke,,pm_card_visa_chargeDeclinedStolenCard";
    fs::write(&payers, format!("{PAYERS_HEAD}\n{cards}\n"))?;
    let payers = payers.display().to_string();
    let flags = ["--concurrency", "4", "--payers", &payers];
    let endpoints = test.cluster.endpoints();
    let start_old_worker = |provider: &Provider, name: &str| {
        provider.worker_of_release(&released.worker, name, &endpoints, &flags)
    };
    let mut old_worker = start_old_worker(&test.provider, "old")?;
    let mut new_worker = test.provider.worker("new", &endpoints, &flags)?;

    test.restart(1, None).await?;
    // Each restart begins with charges. These go through a new leader with two old followers.
    make_leader(&test.cluster, 1).await?;
    test.restart(2, None).await?;
    // These go through an old leader with two new followers. Then the operator puts one node back.
    make_leader(&test.cluster, 3).await?;
    test.restart(2, old).await?;
    test.restart(2, None).await?;
    test.wait_until_charged().await?;
    let status = test.cluster.billingctl(&[CTL_TIMEOUT, "cluster", "status"]);
    status
        .await?
        .expect(0, &["the nodes run different versions"])?;

    // Without workers the ledgers stand still, and can be compared.
    old_worker.terminate(&[]).await?;
    new_worker.terminate(&[]).await?;
    check_changes_of_leader(&mut test.cluster, &released.billingd).await?;
    let backup = compare_nodes(&test.cluster, folder.path()).await?;
    let restored = folder.path().join("restored");
    exchange_snapshots(&released, &backup, &restored).await?;

    test.record_credit_notes().await?;
    test.undo_credit_notes().await?;
    test.make_own_charges().await?;

    // Node 3 leads, so a new node forwards to an old leader.
    let client = test.client_of(1)?;
    let forwarded = [invoice("inv-forwarded", "solvent", 500)];
    let submitted = client.submit_invoices(forwarded, |_| {}).await?;
    ensure!(submitted.submitted == 1, "{submitted:?}");
    test.solvent += 1;

    test.correct_archived_invoices(&released.billingctl).await?;
    compare_nodes(&test.cluster, folder.path()).await?;

    let mut old_worker = start_old_worker(&test.provider, "old-again")?;
    let mut new_worker = test.provider.worker("new-again", &endpoints, &flags)?;
    test.restart(3, None).await?;
    wait_until("the upgrade is finished", TIMEOUT, async || {
        test.cluster.all_running()?;
        let views = test.cluster.views().await;
        let finished = |view: &NodeView| view.version == VERSION && view.release_in_use == RELEASE;
        Ok(views.iter().flatten().filter(|view| finished(view)).count() == 3)
    })
    .await?;
    // A worker would report a refused charge with its exit code.
    test.wait_until_charged().await?;
    test.finish_own_charges().await?;
    test.cluster.client.pause_charges(true, "a test").await?;
    test.cluster.client.pause_charges(false, "a test").await?;

    // The old clients work with the upgraded cluster.
    new_worker.terminate(&[]).await?;
    test.submit().await?;
    test.wait_until_charged().await?;
    old_worker.terminate(&[]).await?;
    for (line, words) in [
        ("cluster status", "LEADER"),
        ("invoice get inv-0", "PAID"),
        ("invoice history inv-0", "charged"),
        ("invoice list --customer broke --limit 1", "FAILED"),
        ("audit verify", "holds"),
        ("lease acquire report --holder ana --ttl 5m", "ana"),
        ("lease force-release report --reason done", "ended"),
    ] {
        test.billingctl(&released.billingctl, 1, line, words)?;
    }

    let mut ledger = books::ledger(&test.cluster.client).await?;
    // A charge of one of these counts as a charge of an unknown invoice, which fails the test.
    ledger.retain(|id, _| !id.starts_with("settled-") && !id.starts_with("own-") && id != NOT_DUE);
    let compared = books::compare(&ledger, &test.provider.books().await?);
    ensure!(
        compared.holds() && compared.paid == test.solvent,
        "{compared:?}"
    );

    test.pay_in_parts(&payers).await?;
    test.check_balances().await?;
    let backup = compare_nodes(&test.cluster, folder.path()).await?;
    test.check_reports().await?;
    go_back(&mut test.cluster, release, &released.billingd, &backup).await?;
    compare_nodes(&test.cluster, folder.path()).await?;
    test.cluster.stop().await
}
