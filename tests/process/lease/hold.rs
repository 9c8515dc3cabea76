//! `billingctl lease acquire ... -- COMMAND`: the command's environment and exit code, and the end
//! of its descendants before the next holder starts.

use std::fs;
use std::os::unix::fs::PermissionsExt;
use std::os::unix::process::ExitStatusExt;
use std::path::Path;
use std::process::Command;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use billing_client::{AcquireOptions, AttemptOutcome, FencingToken, Loss, Terms};
use billing_testkit::harness::steps::{
    back_up, billingctl, command, end_sessions, one_node, restore, start_cluster,
};
use billing_testkit::harness::{
    Cluster, Direction, HoldingProxy, Output, Process, Signal, TIMEOUT, binary, free_ports,
    invoice, mount, private_mounts, run, wait_for, wait_until,
};
use rustix::process::{Pid, kill_process, kill_process_group};
use tempfile::TempDir;
use tokio::time::Instant;

/// Starts a child without an environment, and an orphan in a session of its own. Both ignore
/// SIGTERM. Then writes the ids of the shell and of both to the file `ids`.
const FAMILY: &str = "
trap '' TERM
env -i sleep 300 & child=$!
orphan=$(setsid sleep 300 >/dev/null & echo $!)
trap 'echo terminated >> signals; exit 7' TERM
echo $PPID > watchdog
echo $$ $child $orphan > ids.new; mv ids.new ids
";
/// Writes the token to the file `token`, and waits for the file `go`.
const UNTIL_GO: &str = "echo $BILLING_TOKEN > token; until [ -e go ]; do sleep 0.1; done";
const LOST: &str = "failed: the lease on job was lost (";

/// One node, whose folder is the working folder of all commands.
struct Site {
    cluster: Cluster,
    folder: TempDir,
}

impl Site {
    async fn start() -> Result<Site> {
        let (folder, cluster) = start_cluster(1, &[]).await?;
        Ok(Site { cluster, folder })
    }

    fn read(&self, file: &str) -> String {
        let text = fs::read_to_string(self.folder.path().join(file));
        text.unwrap_or_default().trim().to_owned()
    }

    fn spawn(&self, name: &str, mut command: Command) -> Result<Process> {
        command.current_dir(&self.folder);
        command.env("BILLINGCTL_ENDPOINTS", self.cluster.endpoint(1));
        // With our terminal, a command would join billingctl's process group.
        let output = Output::File(self.folder.path().join(name));
        Process::start_in_session(name, command, &output)
    }

    /// Runs `script` in a shell under the lease on `job`.
    fn hold(&self, holder: &str, flags: &str, script: &str) -> Result<Process> {
        let line = format!("billingctl lease acquire job --holder {holder} {flags} -- sh -c");
        let mut command = command(&line)?;
        command.arg(script);
        self.spawn(holder, command)
    }

    /// Runs [`FAMILY`] and then `rest`, and waits until the family exists.
    async fn hold_family(&self, flags: &str, rest: &str) -> Result<Process> {
        let first = self.hold("first", flags, &format!("{FAMILY}{rest}"))?;
        let started = self.wait_for_file("ids").await;
        started.with_context(|| first.printed())?;
        Ok(first)
    }

    async fn wait_for_file(&self, file: &str) -> Result<String> {
        wait_for(&format!("{file} is written"), TIMEOUT, async || {
            Ok(Some(self.read(file)).filter(|text| !text.is_empty()))
        })
        .await
    }

    /// The ids of the family's processes that exist.
    fn survivors(&self) -> Vec<String> {
        let ids = self.read("ids");
        let exists = |id: &&str| Path::new("/proc").join(id).exists();
        ids.split(' ').filter(exists).map(str::to_owned).collect()
    }

    /// Waits for the lease. Fails if a process of the family exists when it is granted.
    async fn next_holder_is_alone(&self) -> Result<()> {
        let check = "for id in $(cat ids); do ! cat /proc/$id/stat || exit 9; done";
        let mut next = self.hold("next", "--wait forever", check)?;
        next.expect_exit(0, &[]).await
    }

    /// Makes `/bin/sh` run `script` for the processes that this test starts. False: skipped.
    fn replace_shell(&self, script: &str) -> Result<bool> {
        if !billing_testkit::require("the right to mount", private_mounts().is_ok()) {
            return Ok(false);
        }
        let real = self.folder.path().join("sh");
        let fake = self.folder.path().join("fake");
        fs::copy("/bin/sh", &real)?;
        fs::write(&fake, format!("#!{}\n{script}", real.display()))?;
        fs::set_permissions(&fake, fs::Permissions::from_mode(0o700))?;
        mount(&["--bind", &fake.to_string_lossy(), "/bin/sh"])?;
        Ok(true)
    }

    fn go(&self) -> Result<()> {
        Ok(fs::write(self.folder.path().join("go"), "")?)
    }

    /// Submits the invoice `job`, and pays it with the token that [`UNTIL_GO`] has written.
    async fn pay_as_command(&self) -> Result<()> {
        let client = &self.cluster.client;
        let token = FencingToken(self.wait_for_file("token").await?.parse()?);
        let invoices = [invoice("job", "cus-1", 8_000)];
        client.submit_invoices(invoices, |_| {}).await?;
        let terms = Some((&Terms::default()).into());
        let key = client
            .begin_charge("job", token, terms)
            .await?
            .attempt
            .idempotency_key;
        let paid = AttemptOutcome::charged("ch_1")?;
        client.settle_charge("job", token, &key, &paid).await?;
        ensure!(!self.is_held().await?);
        Ok(())
    }

    async fn is_held(&self) -> Result<bool> {
        Ok(self.cluster.client.get_lease("job", false).await?.is_some())
    }
}

fn pid(id: &str) -> Result<Pid> {
    Pid::from_raw(id.parse()?).context("no process id")
}

#[tokio::test]
async fn a_command_gets_invoice_and_token_and_returns_the_exit_codes_of_a_shell() -> Result<()> {
    let site = Site::start().await?;
    let script =
        "echo $BILLING_INVOICE $BILLING_TOKEN; until [ -e go ]; do sleep 0.1; done; exit 7";
    let mut first = site.hold("first", "", script)?;
    first.wait_for_words("\n").await?;
    let lease = site.cluster.client.get_lease("job", false).await?;
    fs::write(site.folder.path().join("go"), "")?;
    first.expect_exit(7, &[]).await?;
    let token = lease.context("no lease")?.token;
    assert_eq!(first.printed(), format!("job {token}\n"));

    for (program, code, words) in [
        (
            "no-such-program",
            127,
            "failed: cannot run no-such-program: ",
        ),
        ("/", 126, "failed: cannot run /: "),
        // As the leader of a process group, setsid would fork and return 0 at once.
        ("setsid false", 1, ""),
    ] {
        let line = format!("lease acquire job -- {program}");
        billingctl(&site.cluster, &line, code, &[words]).await?;
        ensure!(!site.is_held().await?);
    }
    Ok(())
}

#[tokio::test]
#[ignore = "long"]
async fn a_command_may_outlast_the_ttl_and_leave_processes_behind() -> Result<()> {
    let site = Site::start().await?;
    let mut first = site.hold_family("--ttl 10s", "sleep 11").await?;
    first.expect_exit(0, &[]).await?;
    let survivors = site.survivors();
    for id in &survivors {
        kill_process(pid(id)?, Signal::KILL)?;
    }
    assert_eq!(survivors.len(), 2);
    ensure!(!site.is_held().await?);
    Ok(())
}

#[tokio::test]
#[ignore = "long"]
async fn without_the_lease_no_command_runs_and_the_exit_code_can_be_chosen() -> Result<()> {
    let site = Site::start().await?;
    let acquire = async |line: &str, code, words| {
        let line = format!("lease acquire job {line}");
        billingctl(&site.cluster, &line, code, &[words]).await
    };
    acquire("--holder ben --ttl 5m", 0, "").await?;
    let held = "refused: invoice job is held by ben for another ";
    acquire("-- touch ran", 1, held).await?;
    acquire("--conflict-exit-code 0 -- touch ran", 0, held).await?;
    let mut quiet = site.hold("quiet", "--quiet", "touch ran")?;
    quiet.expect_exit(1, &[]).await?;
    assert_eq!(quiet.printed(), "");
    acquire("--quiet --ttl 1h -- touch ran", 1, "ttl").await?;
    acquire("--conflict-exit-code 75 --wait 1s", 75, held).await?;
    acquire("--conflict-exit-code 75 --ttl 1h", 1, "ttl").await?;
    ensure!(!site.folder.path().join("ran").exists());
    Ok(())
}

#[tokio::test]
async fn under_nohup_a_command_outlives_a_hang_up() -> Result<()> {
    let site = Site::start().await?;
    let mut command = Command::new("nohup");
    command.arg(binary("billingctl")?);
    command.args("lease acquire job -- sh -c".split(' '));
    command.arg("kill -HUP $$ $PPID; echo on; until [ -e go ]; do sleep 0.1; done");
    let mut first = site.spawn("first", command)?;
    first.wait_for_words("on\n").await?;
    first.signal(Signal::HUP)?;
    fs::write(site.folder.path().join("go"), "")?;
    first.expect_exit(0, &[]).await
}

#[tokio::test]
#[ignore = "long"]
async fn a_wait_outlasts_its_session() -> Result<()> {
    let site = Site::start().await?;
    billingctl(&site.cluster, "lease acquire job --ttl 5m", 0, &[]).await?;
    let client = &site.cluster.client;
    let has_waiters = async |count| Ok(client.status().await?.waiters == count);
    let mut next = site.hold("next", "--wait forever --ttl 10s", "exit 8")?;
    wait_until("it waits", TIMEOUT, async || has_waiters(1).await).await?;
    next.signal(Signal::STOP)?;
    wait_until("its session ends", TIMEOUT, async || has_waiters(0).await).await?;
    next.signal(Signal::CONT)?;
    client.force_release("job", "test").await?;
    next.expect_exit(8, &[]).await
}

#[tokio::test]
#[ignore = "long"]
async fn a_lease_is_held_for_the_least_time_unless_a_signal_comes() -> Result<()> {
    let site = Site::start().await?;
    let began = Instant::now();
    let mut first = site.hold("first", "--hold-at-least 3s", "echo done; kill -KILL $$")?;
    first.wait_for_words("done").await?;
    let flags = "--wait forever --hold-at-least 1h";
    let mut next = site.hold("next", flags, "echo $PPID > watchdog; exit 8")?;
    let watchdog = Path::new("/proc").join(site.wait_for_file("watchdog").await?);
    ensure!(began.elapsed() >= Duration::from_secs(3));
    first.expect_exit(137, &[]).await?;

    wait_until(
        "the command ended",
        TIMEOUT,
        async || Ok(!watchdog.exists()),
    )
    .await?;
    ensure!(site.is_held().await?);
    next.signal(Signal::TERM)?;
    next.expect_exit(8, &[]).await?;
    ensure!(!site.is_held().await?);
    Ok(())
}

#[tokio::test]
#[ignore = "long"]
async fn after_a_signal_the_lease_is_released_when_all_descendants_have_ended() -> Result<()> {
    let site = Site::start().await?;
    let mut first = site.hold_family("", "wait").await?;
    first.signal(Signal::TERM)?;
    site.next_holder_is_alone().await?;
    first.expect_exit(7, &[]).await
}

#[tokio::test]
#[ignore = "long"]
async fn a_command_that_is_killed_leaves_nothing_behind() -> Result<()> {
    let site = Site::start().await?;
    let mut first = site.hold_family("", "kill -9 0").await?;
    site.next_holder_is_alone().await?;
    first.expect_exit(128 + 9, &[]).await
}

#[tokio::test]
#[ignore = "long"]
async fn descendants_end_before_the_lease_when_billingctl_and_its_group_are_killed() -> Result<()> {
    let site = Site::start().await?;
    let first = site.hold_family("--ttl 15s", "wait").await?;
    kill_process_group(pid(&first.pid().to_string())?, Signal::KILL)?;
    site.next_holder_is_alone().await?;
    assert_eq!(site.read("signals"), "terminated");
    Ok(())
}

#[tokio::test]
#[ignore = "long"]
async fn descendants_end_before_the_lease_when_the_watchdog_is_killed() -> Result<()> {
    let site = Site::start().await?;
    let mut first = site.hold_family("", "wait").await?;
    kill_process(pid(&site.read("watchdog"))?, Signal::KILL)?;
    site.next_holder_is_alone().await?;
    first.expect_exit(2, &["the watchdog ended"]).await
}

#[tokio::test]
async fn descendants_end_when_billingctl_and_the_watchdog_are_killed_together() -> Result<()> {
    let site = Site::start().await?;
    let mut first = site.hold_family("--ttl 5m", "wait").await?;
    // Neither may notice the end of the other.
    first.signal(Signal::STOP)?;
    kill_process(pid(&site.read("watchdog"))?, Signal::KILL)?;
    first.kill()?;
    let gone = async || Ok(site.survivors().is_empty());
    wait_until("the family has ended", TIMEOUT, gone).await?;
    ensure!(site.is_held().await?);
    Ok(())
}

#[tokio::test]
#[ignore = "long"]
async fn a_lost_lease_ends_the_descendants_of_a_stopped_watchdog() -> Result<()> {
    let site = Site::start().await?;
    let mut first = site.hold_family("--ttl 10s", "wait").await?;
    kill_process(pid(&site.read("watchdog"))?, Signal::STOP)?;
    end_sessions(&site.cluster.client, "first").await?;
    first.expect_exit(2, &[LOST, "sh was stopped"]).await?;
    assert_eq!(site.survivors(), [""; 0]);
    Ok(())
}

#[tokio::test]
#[ignore = "long"]
async fn a_watchdog_that_reads_no_orders_is_killed_with_the_descendants() -> Result<()> {
    let site = Site::start().await?;
    let mut first = site.hold_family("--ttl 10s", "wait").await?;
    kill_process(pid(&site.read("watchdog"))?, Signal::STOP)?;
    // Each signal is an order, so the socket fills sooner.
    let has_exited = async || Ok(first.signal(Signal::TERM).is_err());
    wait_until("billingctl gives up", TIMEOUT, has_exited).await?;
    assert_eq!(site.survivors(), [""; 0]);
    first.expect_exit(2, &["the watchdog ended or hung"]).await
}

#[tokio::test]
async fn an_earlier_child_of_billingctl_is_neither_killed_nor_reported() -> Result<()> {
    let site = Site::start().await?;
    let script = r#"sleep 300 & echo $! > earlier; exec "$0" lease acquire job -- sh -c "$1""#;
    let mut shell = Command::new("sh");
    shell.args(["-c", script]).arg(binary("billingctl")?);
    shell.arg("kill -9 $PPID; sleep 300");
    let mut first = site.spawn("first", shell)?;
    first.expect_exit(2, &["the watchdog ended"]).await?;
    kill_process(pid(&site.read("earlier"))?, Signal::KILL)?;
    let printed = first.printed();
    ensure!(!printed.contains("still run"), "{printed}");
    Ok(())
}

#[tokio::test]
#[ignore = "needs root"]
async fn a_command_runs_without_a_working_shell() -> Result<()> {
    let site = Site::start().await?;
    if site.replace_shell("exit 1")? {
        billingctl(&site.cluster, "lease acquire job -- setsid false", 1, &[]).await?;
    }
    Ok(())
}

#[tokio::test]
#[ignore = "needs root"]
async fn a_command_whose_lease_is_lost_before_its_start_is_reported_as_not_run() -> Result<()> {
    let site = Site::start().await?;
    // The watchdog waits for its shell before it starts the command.
    let waits = site.folder.path().join("waits");
    if !site.replace_shell(&format!("echo yes > {}; sleep 300", waits.display()))? {
        return Ok(());
    }
    let line = "billingctl lease acquire job --holder first --ttl 10s -- touch ran";
    let mut first = site.spawn("first", command(line)?)?;
    site.wait_for_file("waits").await?;
    end_sessions(&site.cluster.client, "first").await?;
    first.expect_exit(2, &[LOST, "touch was not run"]).await?;
    ensure!(!site.folder.path().join("ran").exists());
    Ok(())
}

#[tokio::test]
#[ignore = "long"]
async fn descendants_end_before_the_lease_when_the_network_is_lost() -> Result<()> {
    let folder = tempfile::tempdir()?;
    let mut options = one_node(folder.path());
    options.ports = free_ports(2)?;
    let proxy = HoldingProxy::in_front_of(&[format!("127.0.0.1:{}", options.ports[0])]).await?;
    options.fronts = proxy.addresses().to_vec();
    let flags = format!("--endpoints {}", options.fronts[0]);
    let cluster = Cluster::start(options).await?;
    let site = Site { cluster, folder };

    let mut first = site.hold_family(&flags, "wait").await?;
    // Every frame of HTTP/2 has this byte, and no new connection is accepted.
    proxy.hold_at(Direction::Requests, b"\0");
    drop(proxy);
    site.next_holder_is_alone().await?;
    assert_eq!(site.read("signals"), "terminated");
    first.expect_exit(2, &[LOST, "sh was stopped"]).await
}

#[tokio::test]
#[ignore = "long"]
async fn an_ended_session_stops_the_command_and_its_descendants() -> Result<()> {
    let site = Site::start().await?;
    let mut first = site.hold_family("--ttl 10s", "wait").await?;
    end_sessions(&site.cluster.client, "first").await?;
    first
        .expect_exit(2, &[LOST, "ended by the cluster"])
        .await?;
    assert_eq!(site.read("signals"), "terminated");
    assert_eq!(site.survivors(), [""; 0]);
    Ok(())
}

#[tokio::test]
#[ignore = "long"]
async fn a_forced_release_stops_the_command_within_the_ttl() -> Result<()> {
    let site = Site::start().await?;
    let mut first = site.hold_family("--ttl 20s", "wait").await?;
    site.cluster.client.force_release("job", "test").await?;
    let gone = async || Ok(site.survivors().is_empty());
    wait_until("the family has ended", Duration::from_secs(20), gone).await?;
    first.expect_exit(2, &[LOST, "ended by the cluster"]).await
}

#[tokio::test]
#[ignore = "long"]
async fn a_forced_release_just_before_the_exit_is_a_loss_even_with_quiet() -> Result<()> {
    let site = Site::start().await?;
    let mut first = site.hold_family("--ttl 5m --quiet", UNTIL_GO).await?;
    site.cluster.client.force_release("job", "test").await?;
    billingctl(&site.cluster, "lease acquire job", 0, &[]).await?;
    site.go()?;
    first
        .expect_exit(2, &[LOST, "sh exited after that"])
        .await?;
    assert_eq!(site.survivors(), [""; 0]);
    Ok(())
}

#[tokio::test]
#[ignore = "long"]
async fn a_commands_own_payment_is_no_loss() -> Result<()> {
    // The first command exits before billingctl checks the lease, and the second one afterwards.
    for (flags, rest) in [("--ttl 5m", "true"), ("--ttl 15s", "sleep 5")] {
        let site = Site::start().await?;
        let mut first = site.hold("first", flags, &format!("{UNTIL_GO}; {rest}"))?;
        site.pay_as_command().await?;
        site.go()?;
        first.expect_exit(0, &[]).await?;
        assert_eq!(first.printed(), "");
    }
    Ok(())
}

#[tokio::test]
#[ignore = "long"]
async fn a_repeated_or_unanswered_release_is_no_loss() -> Result<()> {
    let mut site = Site::start().await?;
    let mut first = site.hold("first", "--ttl 5m", UNTIL_GO)?;
    let token = site.wait_for_file("token").await?;
    billingctl(&site.cluster, &format!("lease release job {token}"), 0, &[]).await?;
    site.go()?;
    first.expect_exit(0, &[]).await?;

    let script = "echo on; until [ -e stop ]; do sleep 0.1; done";
    let mut next = site.hold("next", "--ttl 5m --timeout 3s", script)?;
    next.wait_for_words("on").await?;
    site.cluster.kill(1)?;
    fs::write(site.folder.path().join("stop"), "")?;
    next.expect_exit(0, &["was not released"]).await
}

#[tokio::test]
#[ignore = "long"]
async fn a_rust_holder_learns_of_a_forced_release_behind_many_later_leases() -> Result<()> {
    let site = Site::start().await?;
    let client = &site.cluster.client;
    let options = AcquireOptions::default();
    let paying = client.acquire("inv-7", "first", options).await?;
    let invoices = [invoice("inv-7", "cus-1", 8_000)];
    client.submit_invoices(invoices, |_| {}).await?;
    let attempt = paying.begin_charge(Terms::default()).await?;
    attempt.settle(AttemptOutcome::charged("ch_1")?).await?;
    assert_eq!(paying.confirm().await, Ok(()));

    let released = client.acquire("job", "first", options).await?;
    client.release_lease("job", released.token()).await?;
    let forced = client.acquire("job", "first", options).await?;
    assert_eq!(forced.confirm().await, Ok(()));
    client.force_release("job", "test").await?;
    // These fill more than a page of the history.
    for _ in 0..60 {
        let later = client.acquire("job", "next", options).await?;
        later.release().await?;
    }
    assert_eq!(released.confirm().await, Ok(()));
    ensure!(matches!(forced.confirm().await, Err(Loss::Ended(_))));
    ensure!(!forced.is_valid());
    Ok(())
}

#[tokio::test]
#[ignore = "long"]
async fn a_wait_outlasts_a_cluster_that_is_down_and_then_grants_nothing() -> Result<()> {
    let folder = tempfile::tempdir()?;
    let mut options = one_node(folder.path());
    options.bootstrap_flags = vec!["--ttl-max=10s".to_owned()];
    let cluster = Cluster::start(options).await?;
    let mut site = Site { cluster, folder };
    back_up(&site.cluster).await?;
    site.cluster.kill(1)?;
    let down = ["no node answers"];
    billingctl(
        &site.cluster,
        "lease acquire job --wait 1s -- true",
        2,
        &down,
    )
    .await?;
    let mut early = site.hold("early", "--wait forever --ttl 10s", "exit 8")?;
    let mut quiet = site.hold("quiet", "--wait forever --ttl 10s --quiet", "exit 9")?;
    let mut stopped = site.hold("stopped", "--wait forever", "exit 10")?;
    let line = "billingctl lease acquire other --wait forever --ttl 10s";
    let mut plain = site.spawn("plain", command(line)?)?;
    for waiter in [&mut early, &mut stopped, &mut plain] {
        waiter.wait_for_words("waiting for the cluster: ").await?;
    }
    early.signal(Signal::USR1)?;
    stopped.signal(Signal::TERM)?;
    stopped.expect_exit(128 + 15, &[]).await?;

    // A restored cluster grants no lease until its longest TTL has passed.
    let _restored = restore(&site.cluster, "restored").await?;
    early.expect_exit(8, &[]).await?;
    plain.expect_exit(0, &["other"]).await?;
    quiet.expect_exit(9, &[]).await?;
    assert_eq!(early.printed().lines().count(), 1);
    assert_eq!(quiet.printed(), "");
    Ok(())
}

#[tokio::test]
async fn a_user_signal_is_no_interruption() -> Result<()> {
    let site = Site::start().await?;
    let rest = "trap 'exit 6' USR1; echo on; wait";
    let mut first = site.hold_family("", rest).await?;
    first.wait_for_words("on").await?;
    first.signal(Signal::USR1)?;
    first.expect_exit(6, &[]).await?;
    let survivors = site.survivors();
    for id in &survivors {
        kill_process(pid(id)?, Signal::KILL)?;
    }
    assert_eq!(survivors.len(), 2);
    Ok(())
}

#[tokio::test]
#[ignore = "long"]
async fn a_signal_to_the_command_and_its_ancestors_is_not_repeated() -> Result<()> {
    let site = Site::start().await?;
    // It lingers, so that it would log a second copy.
    let script = "trap 'echo TERM >> signals' TERM; echo $PPID $$ > ids
                  until [ -e signals ]; do sleep 0.1; done; sleep 1";
    let mut first = site.hold("first", "", script)?;
    let ids = site.wait_for_file("ids").await?;
    first.signal(Signal::TERM)?;
    for id in ids.split(' ') {
        kill_process(pid(id)?, Signal::TERM)?;
    }
    first.expect_exit(0, &[]).await?;
    assert_eq!(site.read("signals"), "TERM");
    Ok(())
}

#[tokio::test]
async fn a_signal_ends_a_stopped_command() -> Result<()> {
    let site = Site::start().await?;
    let mut first = site.hold("first", "", "echo $$ > ids; exec sleep 300")?;
    kill_process(pid(&site.wait_for_file("ids").await?)?, Signal::STOP)?;
    first.signal(Signal::TERM)?;
    first.expect_exit(128 + 15, &[]).await
}

#[tokio::test]
async fn ctrl_c_ends_a_waiter_by_sigint() -> Result<()> {
    let site = Site::start().await?;
    billingctl(&site.cluster, "lease acquire job --ttl 5m", 0, &[]).await?;
    let mut next = site.hold("next", "--wait forever", "true")?;
    let waits = async || Ok(site.cluster.client.status().await?.waiters == 1);
    wait_until("it waits", TIMEOUT, waits).await?;
    kill_process_group(pid(&next.pid().to_string())?, Signal::INT)?;
    let status = next.ended(TIMEOUT).await?.context("it still waits")?;
    assert_eq!(status.signal(), Some(Signal::INT.as_raw()));
    Ok(())
}

/// An interactive shell in a terminal.
struct Terminal {
    site: Site,
    screen: Process,
}

impl Terminal {
    /// Types a line that runs [`FAMILY`] and then `rest` under the lease. `None`: skipped.
    async fn hold_family(rest: &str) -> Result<Option<Terminal>> {
        if !billing_testkit::require_command("script", &["--version"]) {
            return Ok(None);
        }
        let site = Site::start().await?;
        fs::write(site.folder.path().join("job"), format!("{FAMILY}{rest}"))?;
        run(Command::new("mkfifo").arg(site.folder.path().join("keys")))?.expect(0, &[])?;
        let mut shell = Command::new("sh");
        let script = "exec script -qfc 'bash --norc --noediting -i' /dev/null <>keys";
        shell.args(["-c", script]).env("HISTFILE", "");
        shell.env("BILLINGCTL", binary("billingctl")?);
        let screen = site.spawn("screen", shell)?;
        let terminal = Terminal { site, screen };
        terminal.press("\"$BILLINGCTL\" lease acquire job -- sh job\n")?;
        terminal.site.wait_for_file("ids").await?;
        Ok(Some(terminal))
    }

    fn press(&self, keys: &str) -> Result<()> {
        Ok(fs::write(self.site.folder.path().join("keys"), keys)?)
    }
}

#[tokio::test]
#[ignore = "needs script"]
async fn a_command_reads_the_terminal_and_leaves_nothing_behind_after_ctrl_c() -> Result<()> {
    let rest = "trap 'exit 5' INT; read -r name; echo hello $name; wait";
    let Some(mut terminal) = Terminal::hold_family(rest).await? else {
        return Ok(());
    };
    terminal.press("ana\n")?;
    terminal.screen.wait_for_words("hello ana").await?;
    terminal.press("\x03")?;
    terminal.site.next_holder_is_alone().await?;
    terminal.press("echo code $?\n")?;
    terminal.screen.wait_for_words("code 5").await
}

#[tokio::test]
#[ignore = "needs script"]
async fn after_ctrl_z_descendants_end_before_the_lease() -> Result<()> {
    let Some(mut terminal) = Terminal::hold_family("wait").await? else {
        return Ok(());
    };
    terminal.press("\x1a")?;
    terminal.site.next_holder_is_alone().await?;
    terminal.press("fg; echo code $?\n")?;
    terminal.screen.wait_for_words("code 2").await?;
    terminal.screen.wait_for_words(LOST).await
}
