//! Handshakes on loopback: which certificates each end accepts, and what happens to connections
//! when files change or certificates expire.

use std::path::{Path, PathBuf};
use std::time::{Duration, SystemTime};
use std::{fs, io, os::unix::fs::symlink};

use anyhow::{Result, bail};
use billing_access::{Identity, Role};
use billing_env::{BoxIo, Env};
use billing_tls::{Accepted, Credentials, HandshakeError, Port, Tls, Token};
use rcgen::{BasicConstraints, CertificateParams, CertifiedIssuer, DnType, IsCa, KeyPair};
use tempfile::TempDir;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::time::{sleep, timeout};

const TIMEOUT: Duration = Duration::from_secs(60);
const HOUR: Duration = Duration::from_hours(1);
const HOST: &str = "127.0.0.1";

struct Authority {
    folder: TempDir,
    issuer: CertifiedIssuer<'static, KeyPair>,
}

impl Authority {
    fn new(name: &str) -> Result<Authority> {
        let mut params = CertificateParams::default();
        params.distinguished_name.push(DnType::CommonName, name);
        params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
        Ok(Authority {
            folder: tempfile::tempdir()?,
            issuer: CertifiedIssuer::self_signed(params, KeyPair::generate()?)?,
        })
    }

    fn issue(&self, name: &str, roles: &str) -> Result<PathBuf> {
        self.issue_for(name, roles, HOST, SystemTime::now() + HOUR)
    }

    /// Returns a folder with the files `ca`, `cert` and `key`.
    fn issue_for(&self, name: &str, roles: &str, host: &str, end: SystemTime) -> Result<PathBuf> {
        let mut params = CertificateParams::new([host.to_owned()])?;
        let subject = &mut params.distinguished_name;
        subject.push(DnType::CommonName, name);
        subject.push(DnType::OrganizationName, roles);
        params.not_after = end.into();
        let key = KeyPair::generate()?;
        let folder = self.folder.path().join(name);
        let certificate = params.signed_by(&key, &self.issuer)?;
        fs::create_dir(&folder)?;
        fs::write(folder.join("ca"), self.issuer.pem())?;
        fs::write(folder.join("cert"), certificate.pem())?;
        fs::write(folder.join("key"), key.serialize_pem())?;
        Ok(folder)
    }
}

fn load(folder: &Path) -> Result<Tls> {
    let [ca, cert, key] = ["ca", "cert", "key"].map(|name| folder.join(name));
    Ok(Tls::mutual(ca, cert, key)?)
}

/// The client's and the server's end of one handshake.
type Ends = (io::Result<BoxIo>, io::Result<Accepted>);

async fn handshake(client: &Tls, server: &Tls, port: Port) -> Result<Ends> {
    let env = Env::real();
    let mut listener = env.net.listen("127.0.0.1:0").await?;
    let connect = client.connect(&env, &listener.local_addr()?.to_string(), TIMEOUT);
    let accept = async {
        let mut accepted = server.accept(listener.accept().await?.0, port).await?;
        // Stands for the HTTP/2 settings.
        let (Accepted::Secure(io, _) | Accepted::Refused(io, _)) = &mut accepted;
        io.write_u8(7).await?;
        io.flush().await?;
        Ok(accepted)
    };
    Ok(tokio::join!(connect, accept))
}

async fn connected(client: &Tls, server: &Tls) -> Result<(BoxIo, BoxIo, Option<Identity>)> {
    let (near, far) = handshake(client, server, Port::Clients).await?;
    let (mut near, Accepted::Secure(far, identity)) = (near?, far?) else {
        bail!("refused");
    };
    assert_eq!(near.read_u8().await?, 7);
    Ok((near, far, identity))
}

/// Checks that the client learns of the refusal before it can send a request.
async fn expect_refusal(client: &Tls, server: &Tls, port: Port, words: &str) -> Result<()> {
    let Err(error) = handshake(client, server, port).await?.0 else {
        bail!("connected, instead of: {words}");
    };
    assert!(HandshakeError::find(&error).is_some(), "{error:?}");
    assert!(error.to_string().contains(words), "{error}");
    Ok(())
}

async fn expect_closed(io: &mut BoxIo) -> Result<()> {
    let read = timeout(TIMEOUT, io.read_u8()).await?;
    let aborted = Err(io::ErrorKind::ConnectionAborted);
    assert_eq!(read.map_err(|error| error.kind()), aborted);
    Ok(())
}

#[tokio::test]
async fn a_client_certificate_is_optional_and_proves_a_name_and_roles() -> Result<()> {
    let authority = Authority::new("ours")?;
    let node = load(&authority.issue("node-1", "node")?)?;
    let ana = authority.issue("ana", "Acme, worker,gate")?;
    let expected = Identity::new("ana", [Role::Worker, Role::Gate])?;
    assert_eq!(connected(&load(&ana)?, &node).await?.2, Some(expected));
    assert_eq!(connected(&Tls::new(ana.join("ca"))?, &node).await?.2, None);
    Ok(())
}

#[tokio::test]
async fn a_worker_can_neither_call_the_port_for_nodes_nor_pose_as_a_node() -> Result<()> {
    let authority = Authority::new("ours")?;
    let node = load(&authority.issue("node-1", "node")?)?;
    let files = authority.issue("node", "worker,operator")?;
    let worker = load(&files)?;
    let anonymous = Tls::new(files.join("ca"))?;
    let (_, accepted) = handshake(&node, &node, Port::Nodes).await?;
    assert!(matches!(accepted?, Accepted::Secure(..)));
    let (_, accepted) = handshake(&worker, &node, Port::Nodes).await?;
    assert!(matches!(accepted?, Accepted::Refused(..)));
    expect_refusal(&anonymous, &node, Port::Nodes, "role node").await?;
    expect_refusal(&node, &worker, Port::Nodes, "does not belong to a node").await
}

#[tokio::test]
async fn another_authority_host_or_port_is_refused_before_any_request() -> Result<()> {
    let ours = Authority::new("ours")?;
    let theirs = Authority::new("theirs")?;
    let node = load(&ours.issue("node-1", "node")?)?;
    let stranger = theirs.issue("node-1", "node")?;
    expect_refusal(&load(&stranger)?, &node, Port::Nodes, "is not signed").await?;
    fs::write(stranger.join("ca"), ours.issuer.pem())?;
    for port in [Port::Nodes, Port::Clients] {
        expect_refusal(&load(&stranger)?, &node, port, "does not trust").await?;
    }
    let moved = ours.issue_for("node-2", "node", "b.example", SystemTime::now() + HOUR)?;
    let words = "[b.example], not for 127.0.0.1";
    expect_refusal(&node, &load(&moved)?, Port::Nodes, words).await?;
    expect_refusal(&node, &node, Port::Http, "wrong port").await
}

#[tokio::test]
async fn both_ends_close_a_connection_when_the_others_certificate_expires() -> Result<()> {
    let authority = Authority::new("ours")?;
    let lasting = load(&authority.issue("node-1", "node")?)?;
    let soon = SystemTime::now() + Duration::from_secs(5);
    let brief = load(&authority.issue_for("node-2", "node", HOST, soon)?)?;
    let mut incoming = connected(&brief, &lasting).await?;
    let mut outgoing = connected(&lasting, &brief).await?;
    expect_closed(&mut incoming.1).await?;
    expect_closed(&mut outgoing.0).await?;
    expect_refusal(&brief, &lasting, Port::Nodes, "our certificate has expired").await?;
    expect_refusal(&lasting, &brief, Port::Nodes, "'s certificate has expired").await
}

#[tokio::test]
async fn a_removed_authority_loses_its_connections_and_others_keep_theirs() -> Result<()> {
    let old = Authority::new("old")?;
    let new = Authority::new("new")?;
    let files = new.issue("node-1", "node")?;
    let ana = old.issue("ana", "reader")?;
    for folder in [&files, &ana] {
        fs::write(folder.join("ca"), old.issuer.pem() + &new.issuer.pem())?;
    }
    let node = load(&files)?;
    let ana = load(&ana)?;
    let mut kept = connected(&node, &node).await?;
    let mut lost = connected(&ana, &node).await?;
    fs::write(files.join("ca"), new.issuer.pem())?;
    expect_closed(&mut lost.1).await?;
    expect_refusal(&ana, &node, Port::Clients, "does not trust").await?;
    kept.0.write_u8(8).await?;
    assert_eq!(kept.1.read_u8().await?, 8);
    Ok(())
}

#[tokio::test]
async fn files_behind_a_swapped_link_are_reloaded() -> Result<()> {
    let authority = Authority::new("ours")?;
    let node = load(&authority.issue("node-1", "node")?)?;
    let [link, next] = ["..data", "..data_tmp"].map(|name| authority.folder.path().join(name));
    symlink(authority.issue("ana", "reader")?, &link)?;
    let client = load(&link)?;
    let end = SystemTime::UNIX_EPOCH + Duration::from_secs(4_000_000_000);
    symlink(authority.issue_for("ben", "gate", HOST, end)?, &next)?;
    fs::rename(next, link)?;
    let reloaded = async {
        while client.certificate_expires_unix() != Some(4_000_000_000) {
            sleep(Duration::from_millis(20)).await;
        }
    };
    timeout(TIMEOUT, reloaded).await?;
    let ben = Identity::new("ben", [Role::Gate])?;
    assert_eq!(connected(&client, &node).await?.2, Some(ben));
    Ok(())
}

#[test]
fn a_node_names_the_file_that_is_wrong() -> Result<()> {
    let ours = Authority::new("ours")?;
    let theirs = Authority::new("theirs")?;
    let root = ours.folder.path();
    let now = SystemTime::now();
    let pem = fs::read(ours.issue("good", "node")?.join("cert"))?;
    ours.issue("ana", "operator")?;
    ours.issue_for("old", "node", HOST, now - HOUR)?;
    ours.issue_for("moved", "node", "b.example", now + HOUR)?;
    fs::write(root.join("theirs"), theirs.issuer.pem())?;
    fs::write(root.join("half"), &pem[..pem.len() / 2])?;
    fs::write(root.join("large"), vec![b'\n'; 2 << 20])?;
    let cases = "\
        missing  good/cert  good/key  => missing: No such file
        large    good/cert  good/key  => large: has more than
        good/key good/cert  good/key  => good/key: holds no certificate
        good/ca  half       good/key  => half: holds an incomplete
        good/ca  good/cert  good/cert => good/cert: holds no complete private key
        good/ca  good/cert  ana/key   => ana/key: is not the key of
        good/ca  ana/cert   ana/key   => ana/cert: the certificate does not belong to a node
        good/ca  old/cert   old/key   => old/cert: the certificate expired on
        good/ca  moved/cert moved/key => moved/cert: the certificate is for the hosts [b.example]
        theirs   good/cert  good/key  => good/cert: the certificate is not signed";
    for case in cases.lines() {
        let (files, words) = case.split_once(" => ").expect("two columns");
        let files: Vec<_> = files.split_whitespace().map(|at| root.join(at)).collect();
        let loaded = Tls::for_node(&files[0], &files[1], &files[2], vec![format!("{HOST}:1")]);
        let error = loaded.expect_err(case).to_string();
        assert!(error.contains(words), "{case}: {error}");
    }
    Ok(())
}

#[test]
fn a_token_is_never_shown_and_leaves_the_machine_only_over_tls() -> Result<()> {
    let mut credentials = Credentials {
        tls: None,
        token: Some(Token::new("hunter2\n")?),
    };
    assert!(!format!("{credentials:?}").contains("hunter2"));
    assert!(credentials.may_call("[::1]:1"));
    assert!(!credentials.may_call("b.example:1"));
    let authority = Authority::new("ours")?;
    credentials.tls = Some(load(&authority.issue("ana", "reader")?)?);
    assert!(credentials.may_call("b.example:1"));
    for wrong in ["", "hunter2\nhunter2", &"hunter2".repeat(200)] {
        assert!(Token::new(wrong).is_err_and(|error| !error.to_string().contains("hunter2")));
    }
    Ok(())
}
