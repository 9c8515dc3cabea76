//! Machines whose workers charge at a sandbox that takes test keys and live keys.

use std::ops::Deref;

use anyhow::Result;
use billing_testkit::harness::Provider;
use billing_testkit::harness::steps::write_in;
use tempfile::TempDir;

use crate::shared::machines::Site;

/// A [`Site`] with its sandbox.
pub struct SandboxSite {
    pub site: Site,
    _provider: Provider,
    _folder: TempDir,
}

impl SandboxSite {
    /// Starts the sandbox, and prepares the machines like [`Site::new`].
    pub async fn new(
        machines: usize,
        nodes: &[usize],
        standbys: &[usize],
        workers: &[usize],
    ) -> Result<SandboxSite> {
        let folder = tempfile::tempdir()?;
        let key = rcgen::KeyPair::generate()?;
        let cert = rcgen::CertificateParams::new(["127.0.0.1".to_owned()])?.self_signed(&key)?;
        let cert = write_in(&folder, "provider.crt", &cert.pem())?;
        let key = write_in(&folder, "provider.pem", &key.serialize_pem())?;
        let flags = ["--live", "--tls-cert", &cert, "--tls-key", &key];
        let provider = Provider::start(folder.path(), &flags).await?;
        let url = format!("https://{}", provider.address());
        let payers = "customer_id,provider_customer,payment_method\ncus-1,,pm_card_visa\n";
        let payers = write_in(&folder, "payers.csv", payers)?;
        let settings = format!(
            "BILLING_WORKER_PROVIDER_URL={url}\nBILLING_WORKER_PROVIDER_CA={cert}\nBILLING_WORKER_PAYERS={payers}\n"
        );
        Ok(SandboxSite {
            site: Site::new(machines, nodes, standbys, workers, &settings)?,
            _provider: provider,
            _folder: folder,
        })
    }
}

impl Deref for SandboxSite {
    type Target = Site;

    fn deref(&self) -> &Site {
        &self.site
    }
}
