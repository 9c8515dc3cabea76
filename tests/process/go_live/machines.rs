//! Machines for the package's scripts. Each is a folder with its own `etc` and `var`, and an address
//! of the loopback network. `systemd.sh` runs their services.

use std::os::unix::process::CommandExt;
use std::{fs, path::Path, process::Command};

use anyhow::Result;
use billing_testkit::harness::{Finished, Provider, TIMEOUT, binary, free_ports, run, wait_until};
use tempfile::TempDir;

/// Installs the scripts and the units below `$ROOT`, with all paths moved there.
const INSTALL: &str = r#"
    mkdir -p "$ROOT" && cd "$ROOT"
    mkdir -p bin units run etc/billingd etc/billing-worker var/lib/billingd var/lib/billing-worker
    from=$REPOSITORY/crates/billing-server/packaging/systemd
    cp "$from/billingd.toml" etc/billingd && cp "$from/worker.env" etc/billing-worker
    cp "$from"/billingd-first-start "$from"/billingd-go-live "$from"/billingd-run bin
    cp "$from/billingd.service" "$from/billing-worker.service" units
    cp -r "../setup/$HOST" bundle
    sed -i -E "s,/(etc|var/lib|run)/,$ROOT&,g; s,/usr/bin/,,; s/ -g .\\\$1.//" bin/* units/* \
        $(find bundle -name '*.env' -o -name '*.toml')
    for name in systemctl systemd-run journalctl id chown runuser cp mv rm touch; do
        ln -s "$REPOSITORY/tests/process/go_live/systemd.sh" bin/$name
    done
    # All workers use the site's provider.
    rm -f bundle/billing-worker/sandbox.env
    if [ -d bundle/billing-worker ]; then cat ../provider.env >>bundle/billing-worker/worker.env; fi"#;

/// The operator's desk, the machines, and a sandbox that takes test keys and live keys.
pub struct Site {
    folder: TempDir,
    network: String,
    machines: usize,
    _provider: Provider,
}

impl Site {
    /// Copies the package and the bundles to machines 1 to `machines`. Starts nothing on them.
    pub async fn new(machines: usize, nodes: &[usize], workers: &[usize]) -> Result<Site> {
        Site::with_standbys(machines, nodes, &[], workers).await
    }

    /// Like [`Site::new`], with a standby on each of the machines `standbys`.
    pub async fn with_standbys(
        machines: usize,
        nodes: &[usize],
        standbys: &[usize],
        workers: &[usize],
    ) -> Result<Site> {
        let folder = tempfile::tempdir()?;
        let file = |name: &str, text: &str| {
            let path = folder.path().join(name);
            fs::write(&path, text).map(|()| path.display().to_string())
        };
        let key = rcgen::KeyPair::generate()?;
        let cert = rcgen::CertificateParams::new(["127.0.0.1".to_owned()])?.self_signed(&key)?;
        let cert = file("provider.crt", &cert.pem())?;
        let key = file("provider.pem", &key.serialize_pem())?;
        let flags = ["--live", "--tls-cert", &cert, "--tls-key", &key];
        let provider = Provider::start(folder.path(), &flags).await?;
        let url = format!("https://{}", provider.address());
        let payers = "customer_id,provider_customer,payment_method\ncus-1,,pm_card_visa\n";
        let payers = file("payers.csv", payers)?;
        let settings = format!(
            "BILLING_WORKER_PROVIDER_URL={url}\nBILLING_WORKER_PROVIDER_CA={cert}\nBILLING_WORKER_PAYERS={payers}\n"
        );
        file("provider.env", &settings)?;
        // A bundle has fixed ports. No other test has this port, so none has this network.
        let [high, low] = free_ports(1)?[0].to_be_bytes();
        let site = Site {
            folder,
            network: format!("127.{high}.{low}"),
            machines,
            _provider: provider,
        };
        let nodes = nodes.iter().map(|n| format!(" --node {n}=$NETWORK.{n}"));
        let workers = workers.iter().map(|n| format!(" --worker $NETWORK.{n}"));
        let standbys = standbys
            .iter()
            .map(|n| format!(" --standby {n}=$NETWORK.{n}"));
        let hosts: String = nodes.chain(standbys).chain(workers).collect();
        let setup = "billingctl cluster setup --dir setup --ledger-id acme --operator ana";
        site.run(0, &format!("{setup}{hosts}"))?.expect(0, &[])?;
        for machine in 1..=machines {
            site.run(machine, INSTALL)?.expect(0, &[])?;
        }
        Ok(site)
    }

    /// Adds the next machine, with a bundle from `cluster setup --join` and these arguments.
    pub fn add_machine(&mut self, arguments: &str) -> Result<()> {
        let setup = format!("billingctl cluster setup --dir setup --join {arguments}");
        self.run(0, &setup)?.expect(0, &[])?;
        self.machines += 1;
        self.run(self.machines, INSTALL)?.expect(0, &[])?;
        Ok(())
    }

    /// Runs a shell's line in the desk's folder, with the programs and the `$ROOT` of this machine.
    /// Machine 0 is the desk.
    pub fn run(&self, machine: usize, line: &str) -> Result<Finished> {
        let root = self.folder.path().join(machine.to_string());
        let programs = binary("billingd")?.with_file_name("");
        let bin = root.join("bin");
        let path = std::env::var("PATH")?;
        let line = match machine {
            0 => format!("[ ! -d setup ] || . setup/billingctl.env\n{line}"),
            _ => line.to_owned(),
        };
        run(Command::new("sh")
            .args(["-ec", &line])
            .current_dir(&self.folder)
            .process_group(0)
            .env(
                "PATH",
                format!("{}:{}:{path}", bin.display(), programs.display()),
            )
            .env("REPOSITORY", env!("CARGO_MANIFEST_DIR"))
            .env("ROOT", root)
            .env("NETWORK", &self.network)
            .env("HOST", format!("{}.{machine}", self.network))
            .env("no_proxy", "*")
            .env("BILLINGD_HTTP_LISTEN", "off")
            .env("BILLINGD_LEADER_TIMEOUT", "10m"))
    }

    /// Each line is `machine$ command => exit code => words`, with `desk` for machine 0.
    pub fn check(&self, lines: &str) -> Result<()> {
        for line in lines.lines().filter(|line| !line.trim().is_empty()) {
            let (machine, line) = line.trim().split_once("$ ").expect("a prompt");
            let parts: Vec<_> = line.split("=>").map(str::trim).collect();
            let finished = self.run(machine.parse().unwrap_or(0), parts[0])?;
            finished.expect(parts[1].parse()?, &parts[2..])?;
        }
        Ok(())
    }

    /// Waits until the line succeeds.
    pub async fn eventually(&self, machine: usize, line: &str) -> Result<()> {
        wait_until(line, TIMEOUT, async || {
            tokio::time::sleep(std::time::Duration::from_millis(200)).await;
            Ok(self.run(machine, line)?.code == Some(0))
        })
        .await
    }

    pub fn path(&self) -> &Path {
        self.folder.path()
    }
}

impl Drop for Site {
    fn drop(&mut self) {
        for machine in 1..=self.machines {
            let _ = fs::remove_file(self.path().join(format!("{machine}/interrupt")));
            let _ = self.run(machine, "systemctl stop billing-worker billingd");
        }
    }
}
