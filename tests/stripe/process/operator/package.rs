//! What the worker reports to systemd, and the content of the Debian package and of the archive,
//! which hold all programs. Needs neither root nor a running systemd; `make test-install` tests
//! with both.

use std::fs;
use std::path::Path;
use std::process::Command;

use anyhow::Result;
use billing_testkit::harness::dev::{Dev, dev};
use billing_testkit::harness::steps::repository_path;
use billing_testkit::harness::{binary, run};

use crate::shared::service::{Service, addresses};

#[tokio::test]
#[ignore = "long"]
async fn a_worker_is_ready_without_a_cluster_and_reports_its_totals() -> Result<()> {
    let folder = tempfile::tempdir()?;
    let [node, raft, provider] = addresses()?;
    let arguments = format!("--endpoints {node} --provider-url http://{provider}");
    let worker = Service::start(folder.path(), "worker", "billing-worker", &arguments)?;
    worker.reports(&["READY=1"]).await?;
    let found = format!("--bootstrap --node-id 1 --data-dir 1 --peers 1={node}/{raft}");
    let _node = Service::start(folder.path(), "node", "billingd", &found)?;
    worker.reports(&["STATUS=charged=0 "]).await?;
    worker.stop().await
}

/// Expects manual pages under `prefix`, and programs that charge without any other on `PATH`.
async fn check_prefix(folder: &Path, prefix: &Path) -> Result<()> {
    for (page, words) in [
        ("billingctl-dev", "ports"),
        ("billingd-join", "replaces"),
        ("billing-worker-statement-verify", "public"),
        ("billing-sandbox", ".SH FAULTS"),
    ] {
        let page = prefix.join(format!("share/man/man1/{page}.1.gz"));
        run(Command::new("zcat").arg(page))?.expect(0, &[".TH ", words])?;
    }
    let mut command = dev(&prefix.join("bin/billingctl"), "");
    command.env_clear();
    let running = Dev::start(folder, command).await?;
    running.charge("inv-7")?;
    running.stop().await
}

#[tokio::test]
#[ignore = "long"]
async fn the_archive_charges_from_any_folder_and_has_its_notices() -> Result<()> {
    if !billing_testkit::require_command("curl", &["--version"]) {
        return Ok(());
    }
    let folder = tempfile::tempdir()?;
    let mut build = Command::new(repository_path("crates/billing-server/packaging/archive"));
    build
        .arg(binary("billingd")?.with_file_name(""))
        .arg("1.2.3")
        .arg(folder.path())
        .env("GZIP_LEVEL", "1");
    let archive = run(&mut build)?.expect(0, &["billingd-1.2.3-"])?;
    let mut unpack = Command::new("tar");
    run(unpack.args(["xf", archive.trim()]).current_dir(&folder))?.expect(0, &[])?;
    let root = Path::new(archive.trim().trim_end_matches(".tar.gz"));
    for file in [
        "README.md",
        "LICENSE-MIT",
        "LICENSE-APACHE",
        "docs/stripe/http.md",
        "crates/support/observe/monitoring/alerts.yml",
        "crates/support/observe/monitoring/worker-alerts.yml",
        "proto/billing/v1/lease.proto",
        "proto/python/pyproject.toml",
        "proto/python/billingd/py.typed",
        "proto/typescript/lib/index.js",
        "proto/java/pom.xml",
    ] {
        assert_eq!(
            fs::read(root.join(file))?,
            fs::read(repository_path(file))?,
            "{file}"
        );
    }
    let notices = fs::read_to_string(root.join("THIRD-PARTY-LICENSES"))?;
    for words in [
        "\nopenraft-",
        "Tokio Contributors",
        "third_party/fiat/LICENSE",
    ] {
        assert!(notices.contains(words), "{words}");
    }
    assert!(
        !notices.contains("\nturmoil-"),
        "the simulation is not shipped"
    );
    check_prefix(folder.path(), root).await
}

#[tokio::test]
#[ignore = "needs dpkg and systemd"]
async fn the_package_charges_and_has_valid_settings_and_hardened_units() -> Result<()> {
    for tool in ["curl", "dpkg-shlibdeps", "systemd-analyze"] {
        if !billing_testkit::require_command(tool, &["--version"]) {
            return Ok(());
        }
    }
    let folder = tempfile::tempdir()?;
    let mut build = Command::new(repository_path("crates/billing-server/packaging/deb/build"));
    build
        .arg(binary("billingd")?.with_file_name(""))
        .arg("1.2.3")
        .arg(folder.path())
        .env("DEBFULLNAME", "Ana & Ben")
        .env("DEBEMAIL", "ana@acme.test")
        .env("DPKG_DEB_COMPRESSOR_TYPE", "none");
    let package = run(&mut build)?.expect(0, &["billingd_1.2.3_"])?;
    let root = folder.path().join("root");
    let mut unpack = Command::new("dpkg-deb");
    run(unpack.args(["--raw-extract", package.trim()]).arg(&root))?.expect(0, &[])?;

    assert_eq!(
        fs::read_to_string(root.join("DEBIAN/conffiles"))?,
        "/etc/billing-worker/worker.env\n/etc/billingd/billingd.toml\n"
    );
    let shell = |line: &str| run(Command::new("sh").args(["-c", line]).current_dir(&root));
    shell("grep Maintainer DEBIAN/control")?.expect(0, &["Ana & Ben <ana@acme.test>"])?;
    shell("grep Depends DEBIAN/control")?.expect(0, &["libc6 (>= "])?;
    shell("usr/bin/billingd check-config --config etc/billingd/billingd.toml")?
        .expect(0, &["operator_token = true"])?;
    for unit in [
        "billingd.service",
        "billing-worker.service",
        "billingd-backup.service",
        "billingd-reconcile.service",
    ] {
        // `verify` requires that the program exists.
        let text = fs::read_to_string(root.join("lib/systemd/system").join(unit))?;
        let unpacked = format!("{}/usr/", root.display());
        let text = text.replace("=/usr/", &format!("={unpacked}"));
        fs::write(
            root.join(unit),
            text.replace("+/usr/", &format!("+{unpacked}")),
        )?;
        let verify = format!("systemd-analyze verify --recursive-errors=no ./{unit}");
        shell(&verify)?.expect(0, &[])?;
        let security = format!("systemd-analyze security --offline=yes --threshold=20 ./{unit}");
        shell(&security)?.expect(0, &[])?;
    }
    shell("usr/sbin/billingd-go-live --help && usr/sbin/billingd-run --help")?
        .expect(0, &["NAME-live", "charge-one"])?;
    shell("zcat usr/share/doc/billingd/THIRD-PARTY-LICENSES.gz")?.expect(0, &["\nopenraft-"])?;
    shell("cat usr/share/doc/billingd/proto/billing/v1/lease.proto")?.expect(0, &["go_package"])?;
    shell("cat usr/share/billingd/worker-alerts.yml")?.expect(0, &["BillingdWorkerDown"])?;
    // Each alert's link leads to a file of the package.
    let pages = r"grep -ho 'file:///[^#]*' usr/share/billingd/*alerts.yml | cut -c9- | sort -u";
    shell(&format!("cat $({pages})"))?.expect(0, &["# Alerts", "# The worker's alerts"])?;
    check_prefix(folder.path(), &root.join("usr")).await
}
