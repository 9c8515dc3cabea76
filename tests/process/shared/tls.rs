//! Certificates from `billingctl`, and nodes and clients that use them.

use std::fs;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use anyhow::Result;
use billing_client::{Client, ClientBuilder, Tls};
use billing_testkit::harness::steps::run_in;
use billing_testkit::harness::{Cluster, ClusterOptions, Finished, NodeHost, TIMEOUT};
use tempfile::TempDir;
use tokio::net::TcpStream;
use tokio_rustls::TlsConnector;
use tokio_rustls::client::TlsStream;
use tokio_rustls::rustls::pki_types::pem::PemObject;
use tokio_rustls::rustls::pki_types::{CertificateDer, PrivateKeyDer};
use tokio_rustls::rustls::{ClientConfig, RootCertStore};

/// What a program logs when it has read new certificates.
pub const RELOADED: &str = "certificates reloaded";

/// The working folder of all commands, with certificates in `tls` and each node's settings.
pub struct Site(pub TempDir);

impl Site {
    pub fn new() -> Result<Site> {
        let site = Site(tempfile::tempdir()?);
        site.create_certificates("tls")?;
        fs::write(site.path("hashes"), "")?;
        (1..=4).try_for_each(|id| site.switch_on_tls(id))?;
        Ok(site)
    }

    pub fn path(&self, name: &str) -> PathBuf {
        self.0.path().join(name)
    }

    pub fn run(&self, line: &str) -> Result<Finished> {
        run_in(&self.0, line)
    }

    /// Each line is `arguments => exit code => words`, and follows `program`.
    pub fn check(&self, program: &str, lines: &str) -> Result<()> {
        for line in lines.lines() {
            let parts: Vec<_> = line.split("=>").map(str::trim).collect();
            let finished = self.run(&format!("{program} {}", parts[0]))?;
            finished.expect(parts[1].parse()?, &parts[2..])?;
        }
        Ok(())
    }

    pub fn create_certificates(&self, dir: &str) -> Result<()> {
        let lines = format!(
            "init-tls --dir {dir} --node 1=localhost --node 2=::1 --node 3=127.0.0.1 => 0 => 2=[::1]:7102/
             issue-cert --dir {dir} --node 4=127.0.0.1                => 0
             issue-cert --dir {dir} --name ana --roles operator       => 0
             issue-cert --dir {dir} --name worker --roles worker,gate => 0"
        );
        self.check("billingctl cluster", &lines)
    }

    pub fn switch_on_tls(&self, id: usize) -> Result<()> {
        let settings = format!(
            "cacert = 'tls/ca.crt'\ncert = 'tls/node-{id}.crt'\nkey = 'tls/node-{id}.key'\n\
             token_hashes = 'hashes'"
        );
        Ok(fs::write(self.path(&format!("{id}.toml")), settings)?)
    }

    pub fn files(&self, name: &str) -> [String; 3] {
        ["ca.crt", &format!("{name}.crt"), &format!("{name}.key")]
            .map(|file| self.path("tls").join(file).display().to_string())
    }

    pub fn options(&self, folder: &str, nodes: usize) -> ClusterOptions {
        let host = |id| {
            NodeHost::here([
                "env".to_owned(),
                format!("--chdir={}", self.0.path().display()),
                format!("BILLINGD_CONFIG={id}.toml"),
            ])
        };
        ClusterOptions {
            nodes,
            hosts: (1..=4).map(host).collect(),
            ..ClusterOptions::new(self.path(folder))
        }
    }

    pub fn operator(&self, endpoints: Vec<String>) -> Result<ClientBuilder> {
        Ok(client(endpoints).tls(self.tls("ana")?))
    }

    pub async fn start(&self, options: ClusterOptions) -> Result<Cluster> {
        let mut cluster = Cluster::spawn(options)?;
        cluster.client = self.operator(cluster.endpoints())?.build()?;
        cluster.wait_for_agreement().await?;
        Ok(cluster)
    }

    pub fn tls(&self, name: &str) -> Result<Tls> {
        let [cacert, cert, key] = self.files(name);
        Ok(Tls::mutual(cacert, cert, key)?)
    }
}

/// Connects to a server that has a certificate for 127.0.0.1. `folder` holds `ca.crt`, and the
/// certificate and key of `caller`.
pub async fn connect_tls(
    address: &str,
    folder: &Path,
    caller: Option<&str>,
) -> Result<TlsStream<TcpStream>> {
    let mut roots = RootCertStore::empty();
    roots.add(CertificateDer::from_pem_file(folder.join("ca.crt"))?)?;
    // rustls deprecates ring because it lacks post-quantum key exchange. No test needs that.
    #[expect(deprecated)]
    let config = ClientConfig::builder().with_root_certificates(roots);
    let mut config = match caller {
        None => config.with_no_client_auth(),
        Some(name) => {
            let cert = CertificateDer::from_pem_file(folder.join(format!("{name}.crt")))?;
            let key = PrivateKeyDer::from_pem_file(folder.join(format!("{name}.key")))?;
            config.with_client_auth_cert(vec![cert], key)?
        }
    };
    // As curl and browsers do.
    config.alpn_protocols = vec![b"h2".to_vec(), b"http/1.1".to_vec()];
    let connector = TlsConnector::from(Arc::new(config));
    let stream = TcpStream::connect(address).await?;
    let stream = connector.connect("127.0.0.1".try_into()?, stream).await?;
    assert_eq!(stream.get_ref().1.alpn_protocol(), Some(&b"http/1.1"[..]));
    Ok(stream)
}

/// A client without credentials that outlasts a stall of the machine.
pub fn client(endpoints: Vec<String>) -> ClientBuilder {
    Client::builder().endpoints(endpoints).deadline(TIMEOUT)
}
