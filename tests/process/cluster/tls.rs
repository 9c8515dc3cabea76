//! Real processes with TLS, set up as docs/reference/certificates.md describes it.

use std::fs;
use std::os::unix::fs::PermissionsExt;
use std::process::Command;
use std::time::Duration;

use anyhow::{Context, Result, bail};
use billing_client::{BuildError, ChargeError, ChargeOutcome, Failure, Tls, Token, is_denied};
use billing_testkit::harness::own_charges::{OwnChargeLoad, load_invoice};
use billing_testkit::harness::steps::{code_block, python_with_client};
use billing_testkit::harness::{
    Cluster, ClusterOptions, TIMEOUT, binary, invoices, run, wait_until,
};
use billing_testkit::{http, python_with};
use futures::{FutureExt, TryStreamExt};
use tokio::io::AsyncReadExt;
use tokio::net::TcpStream;
use tonic::{Code, Status};

use crate::lease::python::python_test;
use crate::shared::tls::{RELOADED, Site, client};

const ANA: &str = "--cacert tls/ca.crt --cert tls/ana.crt --key tls/ana.key";
const REFERENCE: &str = include_str!("../../../docs/reference/certificates.md");

impl Site {
    /// Issues the certificate `shop` in `dir`, with the role of an application.
    fn certify_application(&self, dir: &str, valid_for: &str) -> Result<()> {
        let issue = format!("--dir {dir} --name shop --roles charger --valid-for {valid_for} => 0");
        self.check("billingctl cluster issue-cert", &issue)
    }
}

fn billingctl(cluster: &Cluster) -> String {
    format!("billingctl --endpoints {}", cluster.endpoints().join(","))
}

/// Checks that a call fails long before the client's deadline, as not applied.
async fn expect_denied<T>(
    call: impl Future<Output = Result<T, Failure>>,
    words: &str,
) -> Result<()> {
    let result = tokio::time::timeout(TIMEOUT / 4, call).await?;
    let failure = result.err().context("the call succeeded")?;
    assert!(is_denied(&failure), "{failure:?}");
    assert!(failure.to_string().contains(words), "{failure}");
    Ok(())
}

/// Checks that node `id` reports a change as not applied. The client repeats it until its deadline,
/// which may cut off the last attempt.
async fn expect_not_forwarded(site: &Site, cluster: &Cluster, id: usize) -> Result<()> {
    let client = site
        .operator(vec![cluster.endpoint(id)])?
        .deadline(Duration::from_secs(3))
        .build()?;
    wait_until("the node answers in time", TIMEOUT, async || {
        match client.force_release("inv-0", "a test").await {
            Err(Failure::NotApplied(_)) => Ok(true),
            Err(Failure::Unknown(status)) if status.code() == Code::DeadlineExceeded => Ok(false),
            other => bail!("{other:?}"),
        }
    })
    .await
}

#[tokio::test]
async fn own_charges_need_the_role_charger_and_go_on_while_certificates_are_renewed() -> Result<()>
{
    let site = Site::new()?;
    site.certify_application("tls", "365d")?;
    let issue = "--dir tls --name viewer --roles reader => 0";
    site.check("billingctl cluster issue-cert", issue)?;
    let mut cluster = site.start(site.options("data", 1)).await?;

    let viewer = client(cluster.endpoints())
        .tls(site.tls("viewer")?)
        .build()?;
    let send = |_| async { Ok(ChargeOutcome::charged("pay_7")) };
    match viewer
        .charge_once(&load_invoice("inv-7"), "viewer", send)
        .await
    {
        Err(ChargeError::NotBegun(failure)) if is_denied(&failure) => {}
        other => bail!("{other:?}"),
    }

    let tls = site.tls("shop")?;
    let shop = client(cluster.endpoints()).tls(tls.clone()).build()?;
    let load = OwnChargeLoad::start(&shop).await?;
    let held = load.hold_reply().await?;
    let expires = tls.certificate_expires_unix();
    site.check(
        "billingctl cluster issue-cert --dir tls --renew --valid-for 400d",
        "--node 1=127.0.0.1          => 0
         --name shop --roles charger => 0",
    )?;
    cluster.node(1)?.wait_for_words(RELOADED).await?;
    wait_until("the application has reloaded", TIMEOUT, async || {
        Ok(tls.certificate_expires_unix() > expires)
    })
    .await?;
    // Only new connections use the new certificates.
    cluster.kill(1)?;
    cluster.start_node(1)?;
    load.wait_for_charges(3).await?;
    drop(held);
    load.stop_and_check(&cluster.client).await?;
    let records: Vec<_> = cluster.client.read_audit_log(0, 0).try_collect().await?;
    assert!(
        records
            .iter()
            .any(|record| record.actor == "shop (127.0.0.1)")
    );
    Ok(())
}

#[tokio::test]
#[ignore = "long"]
async fn own_charges_go_on_while_the_authority_is_replaced_without_a_restart() -> Result<()> {
    let site = Site::new()?;
    site.certify_application("tls", "365d")?;
    let mut cluster = site.start(site.options("data", 3)).await?;
    let tls = site.tls("shop")?;
    let shop = client(cluster.endpoints()).tls(tls.clone()).build()?;
    let load = OwnChargeLoad::start(&shop).await?;
    site.create_certificates("new")?;
    // The expiry tells the application's new certificate from its old one.
    site.certify_application("new", "400d")?;
    let steps = [
        "cp -r tls old; cat tls/ca.crt new/ca.crt > both; mv both tls/ca.crt",
        "mv new/node-* new/ana.* new/shop.* tls",
        "mv new/ca.crt tls",
    ];
    let loaded = || (tls.authorities(), tls.certificate_expires_unix());
    for (done, step) in (1..).zip(steps) {
        let held = load.hold_reply().await?;
        let before = loaded();
        run(Command::new("sh").args(["-ec", step]).current_dir(&site.0))?.expect(0, &[])?;
        wait_until("all have reloaded", TIMEOUT, async || {
            let mut printed = String::new();
            for id in 1..=3 {
                printed += &cluster.node(id)?.printed();
            }
            // Either end may be the first to close a connection of the old authority.
            let closed = printed.contains("closing a connection");
            Ok(printed.matches(RELOADED).count() >= 3 * done
                && loaded() != before
                && closed == (done == steps.len()))
        })
        .await?;
        load.wait_for_charges(5).await?;
        drop(held);
    }
    let operator = site.operator(cluster.endpoints())?.build()?;
    load.stop_and_check(&operator).await?;
    cluster.all_running()?;
    site.check(
        &billingctl(&cluster),
        "doctor --cacert old/ca.crt                                      => 2 => is not signed
         doctor --cacert tls/ca.crt --cert old/ana.crt --key old/ana.key => 2 => does not trust",
    )
}

#[tokio::test]
async fn doctor_warns_of_a_certificate_that_expires_soon() -> Result<()> {
    let site = Site::new()?;
    let renew = "issue-cert --dir tls --node 1=127.0.0.1 --renew --valid-for 2d => 0";
    site.check("billingctl cluster", renew)?;
    let cluster = site.start(site.options("data", 1)).await?;
    let printed = site
        .run(&format!("{} {ANA} doctor", billingctl(&cluster)))?
        .stdout
        .split_whitespace()
        .collect::<Vec<_>>()
        .join(" ");
    let warning = "WARN tls the certificate of node 1 expires in 1d 23h next: renew it";
    assert!(printed.contains(warning), "{printed}");
    Ok(())
}

#[tokio::test]
#[ignore = "long"]
async fn the_role_backup_writes_to_a_pipe_and_a_folder_and_changes_nothing() -> Result<()> {
    let site = Site::new()?;
    site.check(
        "billingctl cluster issue-cert --dir tls",
        "--name nightly --roles backup => 0
         --name viewer --roles reader  => 0",
    )?;
    let cluster = site.start(site.options("data", 1)).await?;
    cluster.submit(invoices(3)).await?;
    let ctl = format!("{} --cacert tls/ca.crt cluster", billingctl(&cluster));
    let [nightly, viewer] = ["nightly", "viewer"]
        .map(|name| format!("{ctl} --cert tls/{name}.crt --key tls/{name}.key"));
    site.check(
        &viewer,
        "backup --out b => 2 => needs the role operator or backup",
    )?;
    let old = site.path("local-20200101T000000Z.backup");
    fs::write(&old, "")?;
    site.check(&viewer, "backup --dir . --keep 1 => 2")?;
    assert!(old.exists(), "a failed backup has deleted one");
    site.check(
        &nightly,
        "pause-charges --reason test => 2 => needs the role operator
         backup --dir . --keep 0     => 2
         backup --out data --force   => 2 => --dir into a folder
         backup --dir . --keep 1     => 0 => 3 PENDING => deleted ./local-2020",
    )?;
    assert!(!old.exists());

    let shell = |line: String| {
        let line = line.replace("billingctl", &binary("billingctl")?.to_string_lossy());
        run(Command::new("bash")
            .args(["-eo", "pipefail", "-c", &line])
            .current_dir(&site.0))
    };
    let piped = format!("{nightly} backup --out - | cat >piped; {nightly} verify piped");
    shell(piped)?.expect(0, &["3 PENDING"])?;
    shell(format!("{nightly} backup --out - >/dev/full"))?.expect(2, &["cannot write stdout"])?;
    Ok(())
}

#[test]
fn a_bundle_has_valid_settings_and_only_the_keys_of_its_machine() -> Result<()> {
    let site = Site(tempfile::tempdir()?);
    let new = "--ledger-id acme --operator ana --node 1=10.0.0.1 --node 2=fd00::2,two.example";
    site.check(
        "billingctl cluster setup --dir setup",
        &format!(
            "--join --node 4=10.0.0.4                  => 2 => ca.crt
             {new} --node 3=10.0.0.1                   => 2 => 10.0.0.1 is named twice
             --ledger-id acme --operator prometheus --node 1=10.0.0.1 => 2 => token for scrapes
             --ledger-id acme --operator api-live --node 1=10.0.0.1 => 2 => HTTP API
             {new} --worker 10.0.0.1 --worker 10.0.0.9 => 0 => node 1, worker
             {new}                                     => 1 => exists
             --join                                    => 2 => --node
             --join --worker 10.0.0.5                  => 0 => export-settings
             --join --node 4=10.0.0.4                  => 0 => setup/10.0.0.4"
        ),
    )?;
    let shell = |line: &str| {
        run(Command::new("sh")
            .args(["-ec", line])
            .current_dir(site.path("setup")))
    };
    let keys = shell("find */ -name '*.key' | LC_ALL=C sort; find . -perm /077")?;
    let expected = "10.0.0.1/billing-worker/provider.key 10.0.0.1/billing-worker/sandbox.key
        10.0.0.1/billing-worker/worker-1.key
        10.0.0.1/billingd/backup-1.key 10.0.0.1/billingd/node-1.key
        10.0.0.4/billingd/backup-4.key 10.0.0.4/billingd/node-4.key
        10.0.0.5/billing-worker/worker-3.key
        10.0.0.9/billing-worker/provider.key 10.0.0.9/billing-worker/sandbox.key
        10.0.0.9/billing-worker/worker-2.key
        fd00::2/billingd/backup-2.key fd00::2/billingd/node-2.key";
    let keys = keys.expect(0, &[])?;
    assert!(keys.lines().eq(expected.split_whitespace()), "{keys}");
    shell(r#"for d in */billingd; do sed -i "s,/etc/billingd,$PWD/$d," $d/billingd.toml; done"#)?
        .expect(0, &[])?;
    site.check(
        "billingd check-config --config",
        "setup/10.0.0.1/billingd/billingd.toml => 0 => acme
         setup/fd00::2/billingd/billingd.toml  => 0 => [fd00::2]:7201
         setup/10.0.0.4/billingd/billingd.toml => 0 => 10.0.0.4:7201",
    )
}

#[tokio::test]
#[ignore = "long"]
async fn a_plain_cluster_switches_to_tls_replaces_a_node_and_is_restored() -> Result<()> {
    let site = Site::new()?;
    (1..=3).try_for_each(|id| fs::write(site.path(&format!("{id}.toml")), ""))?;
    let mut cluster = Cluster::start(site.options("data", 3)).await?;
    cluster.submit(invoices(3)).await?;
    let (leader, _) = cluster.wait_for_agreement().await?;
    cluster.client = site.operator(cluster.endpoints())?.build()?;
    expect_denied(cluster.client.status(), "does not speak TLS").await?;
    let switch = async |cluster: &mut Cluster, id| {
        cluster.kill(id)?;
        site.switch_on_tls(id)?;
        cluster.start_node(id)?;
        cluster.view(id).await
    };

    // For the first node with TLS, the leader lives and fails every handshake.
    let first = leader % 3 + 1;
    switch(&mut cluster, first).await?;
    expect_not_forwarded(&site, &cluster, first).await?;
    let node = cluster.node(first)?;
    node.wait_for_words("does not speak TLS").await?;
    assert!(!node.printed().contains("its process is gone"));

    // A client passes over the node that still speaks plain text.
    switch(&mut cluster, first % 3 + 1).await?;
    cluster.submit(invoices(4)).await?;
    switch(&mut cluster, leader).await?;
    cluster.wait_until_caught_up(leader).await?;

    cluster.kill(first)?;
    let new = cluster.join(None, &["--replaces", &first.to_string()])?;
    cluster.node(new)?.wait_for_words("has a vote").await?;
    // With one endpoint down, the message is still about the certificate.
    site.create_certificates("other")?;
    let stranger = client(cluster.endpoints())
        .tls(Tls::new(site.path("other/ca.crt"))?)
        .deadline(Duration::from_secs(1))
        .build()?;
    wait_until(
        "the last attempt ends in time",
        TIMEOUT,
        async || match stranger.status().await.map_err(Status::from) {
            Err(status) if status.code() == Code::DeadlineExceeded => Ok(false),
            Err(status) if status.message().contains("is not signed") => Ok(true),
            other => bail!("{other:?}"),
        },
    )
    .await?;

    let backup = format!("cluster backup --out backup {ANA} => 0");
    site.check(&billingctl(&cluster), &backup)?;

    let peers = cluster.peers();
    let ports = cluster.ports();
    drop(cluster);
    let restore = format!("billingctl cluster restore backup --peers {peers}");
    site.check(
        &restore,
        "--node 1=new/node-1 --node 2=new/node-2 --node 3=new/node-3 => 0",
    )?;
    // Without the ports of node 4.
    let ports = [&ports[..3], &ports[4..7]].concat();
    let restored = site
        .start(ClusterOptions {
            ports,
            ..site.options("new", 3)
        })
        .await?;
    restored.client.get_invoice("inv-3", false).await?;
    Ok(())
}

#[tokio::test]
#[ignore = "long"]
async fn a_certificate_gives_its_roles_and_its_name_to_the_audit_log() -> Result<()> {
    let site = Site::new()?;
    let cluster = site.start(site.options("data", 1)).await?;
    cluster.submit(invoices(1)).await?;
    let worker = ANA.replace("ana", "worker");
    let node = ANA.replace("ana", "node-1");
    let pause = "cluster pause-charges --reason test";
    let lines = format!(
        "{node} lease acquire inv-1                => 2 => role worker; node-1 has reader,node
         {worker} lease acquire inv-1 --holder ana => 0
         {worker} {pause} => 2 => role operator; worker has reader,worker,gate
         {ANA} {pause}    => 0"
    );
    site.check(&billingctl(&cluster), &lines)?;
    let records: Vec<_> = cluster.client.read_audit_log(0, 0).try_collect().await?;
    for (what, name) in [
        ("submitted", "ana"),
        ("acquired", "worker"),
        ("paused", "ana"),
    ] {
        let record = records.iter().find(|record| record.what.contains(what));
        assert_eq!(record.context(what)?.actor, format!("{name} (127.0.0.1)"));
    }
    Ok(())
}

#[tokio::test]
#[ignore = "long"]
async fn callers_without_the_right_credentials_are_told_at_once() -> Result<()> {
    let site = Site::new()?;
    let token = site.run("billingctl token create --hashes hashes --name ben --roles reader")?;
    fs::write(site.path("token"), token.expect(0, &[])?)?;
    let mut cluster = site.start(site.options("data", 1)).await?;
    let endpoint = cluster.endpoint(1);
    let raft_port = cluster.ports()[1];
    let resolve = "charge resolve inv-9 --key local.1.inv-9 --not-charged --evidence none";
    let lines = format!(
        "lease list                                            => 2 => speaks only TLS => --cacert
         doctor                                                => 2 => speaks only TLS
         doctor                                                => 2 => . setup/billingctl.env
         cluster status                                        => 2 => . setup/billingctl.env
         cluster pause-charges --reason stop                   => 2 => . setup/billingctl.env
         invoice generate 1 --submit                           => 2 => . setup/billingctl.env
         whoami {ANA}                                          => 0 => ana
         whoami --cacert tls/ca.crt --token-file token         => 0 => ben
         whoami --endpoints https://{endpoint} {ANA}           => 0
         whoami --endpoints https://{endpoint}                 => 2 => needs TLS
         whoami --endpoints 127.0.0.1:{raft_port} {ANA}        => 2 => role node
         cluster status --cacert tls/ca.crt --cert tls/ana.crt => 2 => --key (or BILLINGCTL_KEY)
         doctor --cacert missing                               => 2 => missing: No such file
         {ANA} {resolve}                                       => 2 => --tls-key
         --cacert tls/ca.crt --cert tls/ana.crt --tls-key tls/ana.key {resolve} => 1 => inv-9
         {resolve} --cacert tls/ca.crt --cert tls/ana.crt      => 2 => --tls-key
         {resolve} --cacert tls/ca.crt --cert tls/ana.crt --tls-key tls/ana.key => 1 => inv-9"
    );
    site.check(&billingctl(&cluster), &lines)?;

    let token = Token::read(site.path("token"))?;
    let remote = client(vec!["b.example:1".to_owned()]).token(token.clone());
    assert!(matches!(remote.build(), Err(BuildError::Tls { .. })));
    let tls = Tls::new(site.path("tls/ca.crt"))?;
    for unary_only in [false, true] {
        let plain = || client(cluster.endpoints()).unary_only(unary_only);
        for (builder, words) in [
            (plain(), "speaks only TLS"),
            (plain().tls(tls.clone()), "token"),
            (plain().tls(tls.clone()).token(token.clone()), "worker"),
        ] {
            expect_denied(builder.build()?.session("ben"), words).await?;
        }
    }

    fs::write(site.path("2.toml"), "")?;
    let plain = cluster.join(None, &[])?;
    cluster.expect_exit(plain, 9, &["speaks only TLS"]).await
}

#[tokio::test]
#[ignore = "long"]
async fn silent_sockets_time_out_and_a_wrong_key_is_reported_once() -> Result<()> {
    let site = Site::new()?;
    let mut options = site.options("data", 1);
    options.flags.push("--connections-max=3".to_owned());
    options.http = true;
    let mut cluster = site.start(options).await?;
    let warning = "is not the key of";
    fs::copy(site.path("tls/ana.key"), site.path("tls/node-1.key"))?;
    cluster.node(1)?.wait_for_words(warning).await?;

    // With the cluster's own client, these two use up the connections.
    let mut silent = TcpStream::connect(cluster.endpoint(1)).await?;
    let later = site.operator(cluster.endpoints())?.build()?;
    later.status().await?;
    let mut excess = TcpStream::connect(cluster.endpoint(1)).await?;
    assert_eq!(excess.read(&mut [0]).await?, 0);
    assert!(silent.read_u8().now_or_never().is_none(), "still open");
    assert!(
        tokio::time::timeout(TIMEOUT, silent.read_u8())
            .await?
            .is_err()
    );
    assert_eq!(cluster.node(1)?.printed().matches(warning).count(), 1);

    let renew = "--dir tls --node 1=127.0.0.1 --renew => 0";
    site.check("billingctl cluster issue-cert", renew)?;
    cluster.node(1)?.wait_for_words(RELOADED).await?;
    site.operator(cluster.endpoints())?
        .build()?
        .status()
        .await?;

    let response = http::get(&format!("http://{}/livez", cluster.http_address(1))).await?;
    assert!(response.body.ends_with("use https://\n"), "{response}");
    Ok(())
}

#[test]
fn the_authority_is_never_overwritten_and_settings_are_checked_offline() -> Result<()> {
    let site = Site::new()?;
    let authority = fs::read(site.path("tls/ca.key"))?;
    site.check(
        "billingctl cluster --cacert missing",
        "init-tls --dir tls --node 5=a                            => 1 => tls/ca.crt exists
         init-tls --dir new --node 1=a --node 1=b                 => 2 => named twice
         init-tls --dir new --node 1=a:7101                       => 2 => without a port
         issue-cert --dir new --name ben --roles reader           => 2 => init-tls
         issue-cert --dir tls --name ca --roles reader --renew    => 2 => the CA
         issue-cert --dir tls --name ./ca --roles reader --renew  => 2 => letters
         issue-cert --dir tls --name ben --roles node             => 2 => use --node
         issue-cert --dir tls --name ana --roles reader           => 1 => --renew
         issue-cert --dir tls --name api --roles gate --host w.example => 0 => w.example
         issue-cert --dir tls --node 1=a.example --renew --valid-for 99999y => 0",
    )?;
    assert_eq!(fs::read(site.path("tls/ca.key"))?, authority);
    for key in ["tls/ca.key", "tls/node-1.key", "tls/ana.key"] {
        let mode = site.path(key).metadata()?.permissions().mode();
        assert_eq!(mode & 0o777, 0o600, "{key}");
    }
    site.check(
        "billingd check-config --node-id 1 --data-dir data --peers 1=a.example:1/a.example:2",
        "--config 1.toml                           => 0
         --config 2.toml                           => 2 => not for a.example
         --config 1.toml --key tls/ana.key         => 2 => is not the key of tls/node-1.crt
         --cacert tls/ca.crt --cert tls/node-1.crt => 2 => key (not given)
                                                   => 2 => init-tls",
    )
}

#[tokio::test]
#[ignore = "long"]
async fn rsa_certificates_from_openssl_work_with_an_intermediate() -> Result<()> {
    if !billing_testkit::require_command("openssl", &["list", "-providers"]) {
        return Ok(());
    }
    let site = Site::new()?;
    let mut script = Command::new("bash");
    script.args(["-ec", code_block(REFERENCE, "bash")?]);
    run(script.current_dir(site.path("tls")))?.expect(0, &[])?;
    let cluster = site.start(site.options("data", 1)).await?;
    site.check(
        &billingctl(&cluster),
        &format!("whoami {ANA} => 0 => ana => operator"),
    )
}

#[tokio::test]
#[ignore = "needs Python"]
async fn python_connects_with_a_certificate() -> Result<()> {
    let Some(python) = python_with("grpc") else {
        return Ok(());
    };
    let site = Site::new()?;
    let cluster = site.start(site.options("data", 1)).await?;
    std::os::unix::fs::symlink("tls", site.path("setup"))?;
    let call = "print(channel.unary_unary('/billing.v1.ClusterService/GetIdentity')(b'', 60))";
    let program = format!(
        "import os, sys; os.chdir(sys.argv[2]){}{call}",
        code_block(REFERENCE, "python")?
    );
    let mut command = Command::new(python);
    command.args(["-c", &program, &cluster.endpoint(1)]);
    run(command.arg(site.0.path()))?.expect(0, &["ana", "operator"])?;
    Ok(())
}

#[tokio::test]
#[ignore = "needs Python"]
async fn the_python_client_loads_new_certificates() -> Result<()> {
    let Some(mut python) = python_with_client() else {
        return Ok(());
    };
    let site = Site::new()?;
    site.create_certificates("other")?;
    let cluster = site.start(site.options("data", 1)).await?;
    python
        .arg(python_test("certificates.py"))
        .env("BILLINGCTL", binary("billingctl")?)
        .env("BILLINGCTL_ENDPOINTS", cluster.endpoint(1));
    run(python.current_dir(&site.0))?.expect(0, &["renewed"])?;
    Ok(())
}

#[tokio::test]
#[ignore = "needs Python"]
async fn the_python_client_leases_with_a_certificate_or_a_token() -> Result<()> {
    const PROGRAM: &str = "
import billingd, sys
token = open('token').read()
for identity in [dict(cert='tls/ana.crt', key='tls/ana.key'), dict(token=token), {}]:
    with billingd.Client(sys.argv[1], cacert='tls/ca.crt', timeout=60, **identity) as client:
        try:
            with client.lease('inv-7'):
                print('granted')
        except billingd.Refused as refused:
            print(refused.reason)
";
    let Some(mut python) = python_with_client() else {
        return Ok(());
    };
    let site = Site::new()?;
    let token = site.run("billingctl token create --hashes hashes --name ben --roles worker")?;
    fs::write(site.path("token"), token.expect(0, &[])?)?;
    let cluster = site.start(site.options("data", 1)).await?;
    python.args(["-c", PROGRAM, &cluster.endpoint(1)]);
    run(python.current_dir(&site.0))?.expect(0, &["granted\ngranted\nUNAUTHENTICATED\n"])?;
    Ok(())
}
