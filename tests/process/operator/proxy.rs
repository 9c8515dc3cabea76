//! Runs nginx with the commands and the configuration of docs/reference/proxy.md, in front of three
//! nodes with TLS and roles.

use std::fs;
use std::process::Command;

use anyhow::{Context, Result, ensure};
use billing_testkit::harness::application::{Application, Fate};
use billing_testkit::harness::steps::{code_block, start_in};
use billing_testkit::harness::{Cluster, Process, TIMEOUT, free_ports, run, wait_until};
use billing_testkit::require_command;
use futures::TryStreamExt;
use jiff::Timestamp;

use crate::shared::tls::Site;

const PAGE: &str = include_str!("../../../docs/reference/proxy.md");
/// Debian installs it outside of a plain user's PATH.
const NGINX: &str = "/usr/sbin/nginx";
const FORM: &str = "/action?do=transfer&id=inv-1";
const NODES: usize = 3;
/// What a browser says about a form of the web UI itself.
const SAME_ORIGIN: &str = "Sec-Fetch-Site: same-origin";

/// What Debian's `nginx.conf` does, as one process that writes only to the test's folder.
const MAIN_CONFIGURATION: &str = "daemon off; master_process off; pid nginx.pid; events {}
    http {
        log_format nodes '$upstream_addr $status';
        access_log access.log nodes;
        client_body_temp_path temp; proxy_temp_path temp; fastcgi_temp_path temp;
        uwsgi_temp_path temp; scgi_temp_path temp;
        include billingd.conf;
    }";

struct Proxy<'a> {
    site: &'a Site,
    origin: String,
    process: Process,
}

/// Runs the page's block of commands that has `words`, in the site's folder and without root.
fn follow(site: &Site, words: &str, person: &str) -> Result<()> {
    let mut blocks = PAGE
        .split("```")
        .filter_map(|block| block.strip_prefix("sh\n"));
    let block = blocks.find(|block| block.contains(words));
    let script = block
        .with_context(|| format!("the page has no command with {words}"))?
        .replace("sudo ", "")
        .replace("-g www-data ", "")
        .replace("systemctl reload nginx", "")
        .replace("passwd -6", "passwd -6 secret-of-ben")
        .replace("/etc/nginx/", "")
        .replace("ben", person);
    let mut shell = Command::new("sh");
    shell.args(["-ec", &script]).current_dir(&site.0);
    run(&mut shell)?.expect(0, &[]).map(drop)
}

fn create_token(site: &Site, name: &str, role: &str) -> Result<String> {
    let line = format!("billingctl token create --hashes hashes --name {name} --roles {role}");
    let token = site.run(&line)?.expect(0, &[])?;
    fs::write(site.path(&format!("{name}.token")), &token)?;
    Ok(token.trim().to_owned())
}

/// Sends a request with curl, and returns the response with its headers.
fn curl(site: &Site, url: &str, flags: &[&str]) -> Result<String> {
    let mut curl = Command::new("curl");
    curl.args(["--silent", "--show-error", "--include", "--noproxy", "*"])
        .args(["--cacert", "ca.crt"])
        .args(flags)
        .arg(url)
        .current_dir(&site.0);
    run(&mut curl)?.expect(0, &[])
}

fn expect(response: &str, status: u16, words: &str) -> Result<()> {
    let has_status = response.starts_with(&format!("HTTP/1.1 {status} "));
    ensure!(
        has_status && response.contains(words),
        "expected {status} and {words:?}:\n{response}"
    );
    Ok(())
}

fn between<'a>(text: &'a str, start: &str, end: char) -> Result<&'a str> {
    let (_, rest) = text.split_once(start).with_context(|| text.to_owned())?;
    Ok(rest.split_once(end).with_context(|| text.to_owned())?.0)
}

impl<'a> Proxy<'a> {
    async fn start(site: &'a Site, cluster: &Cluster) -> Result<Proxy<'a>> {
        let address = format!("127.0.0.1:{}", free_ports(1)?[0]);
        let mut configuration = code_block(PAGE, "nginx")?
            .replace("/etc/nginx/", "")
            .replace("listen 443", &format!("listen {address}"));
        for id in 1..=NODES {
            let in_page = format!("10.0.0.{id}:8101");
            configuration = configuration.replace(&in_page, &cluster.http_address(id));
        }
        let is_local = !configuration.contains("10.0.0.") && configuration.contains(&address);
        ensure!(is_local, "the page has other addresses:\n{configuration}");
        fs::write(site.path("billingd.conf"), configuration)?;
        fs::write(site.path("nginx.conf"), MAIN_CONFIGURATION)?;
        let mut nginx = Command::new(NGINX);
        nginx.args(["-e", "stderr", "-c", "nginx.conf", "-p"]);
        nginx.arg(site.0.path());
        let mut process = start_in(&site.0, "nginx", nginx)?;
        wait_until("nginx listens", TIMEOUT, async || {
            process.check_running()?;
            Ok(tokio::net::TcpStream::connect(&address).await.is_ok())
        })
        .await?;
        Ok(Proxy {
            site,
            origin: format!("https://{address}"),
            process,
        })
    }

    fn send(&self, path: &str, flags: &[&str]) -> Result<String> {
        curl(self.site, &format!("{}{path}", self.origin), flags)
    }

    fn send_as(&self, person: &str, path: &str, flags: &[&str]) -> Result<String> {
        let user = format!("{person}:secret-of-{person}");
        self.send(path, &[&["--user", &user], flags].concat())
    }

    /// Fills in a transfer as Ben and previews it. Then confirms it as `person` with these headers.
    fn post_transfer(&self, person: &str, euros: u32, headers: &[&str]) -> Result<String> {
        let today = Timestamp::now().strftime("%F");
        let fill_in = |form: &str| {
            let version = between(form, r#"name="version" value=""#, '"')?;
            anyhow::Ok(format!(
                "reference=bank-{euros}&amount={euros}.00&date={today}&version={version}"
            ))
        };
        let preview = fill_in(&self.send_as("ben", FORM, &[])?)? + "&preview=1";
        let flags = ["--header", SAME_ORIGIN, "--data", &preview];
        let fields = fill_in(&self.send_as("ben", FORM, &flags)?)?;
        let mut flags = vec!["--data", &fields];
        flags.extend(headers.iter().flat_map(|header| ["--header", header]));
        self.send_as(person, FORM, &flags)
    }
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "long, and needs nginx"]
async fn nginx_signs_people_in_at_three_nodes() -> Result<()> {
    if !(require_command(NGINX, &["-v"])
        && require_command("curl", &["--version"])
        && require_command("openssl", &["version"]))
    {
        return Ok(());
    }
    let site = Site::new()?;
    // The certificate of a fourth node stands in for the proxy's own.
    for (from, to) in [
        ("ca.crt", "ca.crt"),
        ("node-4.crt", "proxy.crt"),
        ("node-4.key", "proxy.key"),
    ] {
        fs::copy(site.path("tls").join(from), site.path(to))?;
    }
    follow(&site, "install -d", "ben")?;
    for (person, role) in [("ben", "clerk"), ("cy", "clerk"), ("di", "reader")] {
        create_token(&site, person, role)?;
        follow(&site, "passwd", person)?;
    }
    // Ed has Ben's password, and no token at the proxy.
    let passwords = fs::read_to_string(site.path("billingd/passwords"))?;
    let hash = between(&passwords, "ben:", '\n')?;
    fs::write(
        site.path("billingd/passwords"),
        format!("{passwords}ed:{hash}\n"),
    )?;
    let operators_token = create_token(&site, "olga", "operator")?;

    let mut options = site.options("cluster", NODES);
    options.http = true;
    let mut cluster = site.start(options).await?;
    Application::default()
        .charge(&cluster, "inv-1", Fate::DeclinedForGood)
        .await?;
    let mut proxy = Proxy::start(&site, &cluster).await?;

    for _ in 0..NODES {
        expect(&proxy.send_as("ben", "/", &[])?, 200, "<bdi>ben</bdi>")?;
    }
    wait_until("each node has answered", TIMEOUT, async || {
        let log = fs::read_to_string(site.path("access.log"))?;
        Ok((1..=NODES).all(|id| log.contains(&format!("{} 200", cluster.http_address(id)))))
    })
    .await?;
    expect(
        &proxy.send_as("ben", "/sign-out", &["--data", ""])?,
        200,
        "close your browser",
    )?;
    let zone = ["--cookie", "other=1; billingd-zone=Asia/Tokyo|32400"];
    expect(
        &proxy.send_as("ben", "/movements", &zone)?,
        200,
        "Asia/Tokyo",
    )?;

    refuses_other_identities(&proxy, &cluster, &operators_token)?;
    refuses_other_sites(&proxy)?;
    let own_origin = format!("Origin: {}", proxy.origin);
    expect(&proxy.post_transfer("di", 9, &[SAME_ORIGIN])?, 403, "clerk")?;
    expect(&proxy.post_transfer("ben", 1, &[SAME_ORIGIN])?, 303, "")?;
    expect(&proxy.post_transfer("cy", 2, &[&own_origin])?, 303, "")?;

    let leader = cluster.wait_for_leader().await?;
    cluster.kill(leader)?;
    for _ in 0..NODES {
        expect(&proxy.send_as("cy", "/", &[])?, 200, "<bdi>cy</bdi>")?;
    }
    cluster.wait_for_leader().await?;
    expect(&proxy.post_transfer("cy", 3, &[SAME_ORIGIN])?, 303, "")?;

    let records: Vec<_> = cluster.client.read_audit_log(0, 0).try_collect().await?;
    for (reference, actor) in [
        ("bank-1", "ben (127.0.0.1)"),
        ("bank-2", "cy (127.0.0.1)"),
        ("bank-3", "cy (127.0.0.1)"),
    ] {
        let record = records
            .iter()
            .find(|record| record.detail.contains(reference));
        assert_eq!(record.context("no transfer")?.actor, actor);
    }
    assert_eq!(
        cluster.client.get_own_invoice("inv-1").await?.paid_minor,
        600
    );
    proxy.process.kill()
}

/// Only the password decides who a visitor is, even with an operator's valid token or cookie.
fn refuses_other_identities(proxy: &Proxy<'_>, cluster: &Cluster, token: &str) -> Result<()> {
    let bearer = format!("Authorization: Bearer {token}");
    for flags in [
        &[][..],
        &["--user", "ben:wrong"],
        &["--user", "ben:secret-of-cy"],
        &["--user", "ed:secret-of-ben"],
        &["--header", &bearer],
        &[
            "--header",
            "Remote-User: ben",
            "--header",
            "X-Forwarded-User: ben",
        ],
    ] {
        expect(&proxy.send("/", flags)?, 401, "")?;
    }
    let named = [
        "--header",
        "Remote-User: ben",
        "--header",
        "X-Forwarded-User: ben",
    ];
    expect(&proxy.send_as("di", "/", &named)?, 200, "<bdi>di</bdi>")?;

    // The name of a sign-in cookie has the port that the browser has asked for.
    let host = proxy.origin.replace("https://", "Host: ");
    let node = format!("https://{}", cluster.http_address(1));
    let field = format!("token={token}&page-secret=5ec2e7");
    let flags = ["--header", &host, "--header", SAME_ORIGIN, "--data", &field];
    let signed_in = curl(proxy.site, &format!("{node}/sign-in"), &flags)?;
    let cookie = format!("Cookie: {}", between(&signed_in, "set-cookie: ", ';')?);
    let sign_in = ["--header", &cookie, "--header", "Page-Secret: 5ec2e7"];
    let directly = curl(
        proxy.site,
        &node,
        &[&sign_in[..], &["--header", &host]].concat(),
    )?;
    expect(&directly, 200, "<bdi>olga</bdi>")?;
    for _ in 0..NODES {
        let response = proxy.send_as("di", "/", &sign_in)?;
        expect(&response, 200, "<bdi>di</bdi>")?;
    }
    Ok(())
}

/// A browser adds Ben's password to another site's form too.
fn refuses_other_sites(proxy: &Proxy<'_>) -> Result<()> {
    let other_origin = "Origin: https://other.example";
    for headers in [
        &["Sec-Fetch-Site: cross-site", other_origin][..],
        &["Sec-Fetch-Site: same-site", "Sec-Fetch-Dest: document"],
        &[other_origin],
        &["Origin: null"],
        &[],
    ] {
        let response = proxy.post_transfer("ben", 9, headers)?;
        expect(&response, 403, "did not come from this page")?;
    }
    let flags = ["--header", other_origin, "--json", "{}"];
    let response = proxy.send_as("ben", "/v1/charges/report-payment", &flags)?;
    expect(&response, 403, "")
}
