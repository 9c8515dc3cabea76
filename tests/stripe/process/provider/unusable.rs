//! Providers, certificates and keys that cannot be used. The worker names the cause, shows no key,
//! and leaves the invoice to a correctly started worker.

use std::path::Path;
use std::process::Command;

use anyhow::{Result, bail, ensure};
use billing_client::v1;
use billing_testkit::harness::steps::start_cluster;
use billing_testkit::harness::{Output, Process, binary, invoice};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, TcpSocket};

use super::front::TlsProxy;
use crate::common::TestBed;

/// Starts a server that gives the same response to every request. Returns its URL.
async fn start_server(head: &str, body: &str) -> Result<String> {
    let length = body.len();
    let response = format!("HTTP/1.1 {head}\r\nContent-Length: {length}\r\n\r\n{body}");
    let listener = TcpListener::bind("127.0.0.1:0").await?;
    let url = format!("http://{}", listener.local_addr()?);
    tokio::spawn(async move {
        while let Ok((mut stream, _)) = listener.accept().await {
            let response = response.clone();
            tokio::spawn(async move {
                let _ = stream.read(&mut [0; 4_096]).await;
                let _ = stream.write_all(response.as_bytes()).await;
            });
        }
    });
    Ok(url)
}

/// Starts a worker and checks how it ends. The columns of `case` are a name, the provider's URL, the
/// API key, more flags, the exit code, and the texts that the worker must print, separated by `&`.
async fn check(folder: &Path, endpoints: &str, case: &str) -> Result<()> {
    let columns: Vec<&str> = case.split('|').map(str::trim).collect();
    let &[name, url, key, flags, code, texts] = &columns[..] else {
        bail!("not six columns: {case}");
    };
    let key = match key {
        "test" => Some("sk_test_hidden"),
        "live" => Some("sk_live_hidden"),
        "password" => Some("hidden"),
        "empty" => Some(""),
        "none" => None,
        other => bail!("unknown kind of key: {other}"),
    };
    let mut command = Command::new(binary("billing-worker")?);
    command
        .args(["--endpoints", endpoints, "--provider-url", url])
        .args(["--until-empty", "--patience", "0s"])
        .args(flags.split_whitespace())
        .env_remove("BILLING_PROVIDER_KEY")
        .envs(key.map(|key| ("BILLING_PROVIDER_KEY", key)));
    let output = Output::File(folder.join("worker.log"));
    let mut worker = Process::start(name, command, &output)?;
    let texts: Vec<&str> = texts.split(" & ").collect();
    worker.expect_exit(code.parse()?, &texts).await?;
    let printed = worker.printed();
    ensure!(!printed.contains("hidden"), "{name} shows a key: {printed}");
    Ok(())
}

#[tokio::test]
#[ignore = "long"]
async fn an_unusable_provider_is_reported_with_its_cause_and_the_invoice_stays_pending()
-> Result<()> {
    let mut test = TestBed::start(&[]).await?;
    let cluster = &test.cluster;
    let provider = &test.provider;
    let folder = &test.folder;
    cluster.submit([invoice("inv-1", "ana", 1_500)]).await?;
    let plain = format!("http://{}", provider.address());

    let login_page = "<html>Please log in here</html>";
    let page = start_server("200 OK\r\nContent-Type: text/html", login_page).await?;
    let redirect_target = "https://pay.example/v1?token=hidden";
    let moved = start_server(
        &format!("301 Moved Permanently\r\nLocation: {redirect_target}"),
        "",
    )
    .await?;
    let unauthorized =
        r#"{"error":{"type":"invalid_request_error","message":"Expired API Key provided"}}"#;
    let refusing = start_server("401 Unauthorized", unauthorized).await?;
    let start_proxy =
        |name, expired| TlsProxy::start(provider.address(), folder.path(), name, expired);
    let right = start_proxy("localhost", false).await?;
    let secure = &right.url;
    let ca = &right.authority;
    let expired_proxy = start_proxy("localhost", true).await?;
    let expired = &expired_proxy.url;
    let expired_ca = &expired_proxy.authority;
    let other = start_proxy("pay.example", false).await?;
    let other_name = &other.url;
    let other_ca = &other.authority;
    // The socket never listens. It keeps other tests from taking the port.
    let reserved = TcpSocket::new_v4()?;
    reserved.bind("127.0.0.1:0".parse()?)?;
    let nobody = reserved.local_addr()?;
    let closed = format!("http://{nobody}");
    let no_tls = plain.replace("http", "https");
    let needs_tls = secure.replace("https", "http");
    let with_key = format!("https://sk_test_hidden@{nobody}");
    let empty = test.write("empty.key", "\n")?;
    let two_keys = test.write("two.key", "sk_test_hidden\nsk_test_hidden2\n")?;
    let no_pem = test.write("ca.txt", "not a certificate")?;
    let absent = folder.path().join("absent").display().to_string();

    // Exit code 1: the worker asked the provider and cannot use it. 2: it refused its settings and
    // sent nothing to the provider.
    let cases = format!(
        "web page           | {page}       | test     |                                | 1 | is not the provider & web page
         redirect           | {moved}      | test     |                                | 1 | a redirect to https://pay.example/v1 & correct the provider's URL
         refused key        | {refusing}   | test     |                                | 1 | the provider refuses the key & Expired API Key
         nothing listens    | {closed}     | test     |                                | 1 | no connection to 127.0.0.1 & refused
         expired            | {expired}    | test     | --provider-ca {expired_ca}     | 1 | expired & nothing was sent
         another name       | {other_name} | test     | --provider-ca {other_ca}       | 1 | not valid for & localhost & nothing was sent
         unknown authority  | {secure}     | test     |                                | 1 | --provider-ca & nothing was sent
         port without TLS   | {no_tls}     | test     |                                | 1 | does not speak TLS & nothing was sent
         port with TLS      | {needs_tls}  | test     |                                | 1 | https://
         live key           | {secure}     | live     |                                | 2 | pass --live
         test key           | {secure}     | test     | --live --provider-ca {ca}      | 2 | this is a test key
         live, plain text   | {plain}      | live     | --live                         | 2 | in plain text
         no key             | {plain}      | none     |                                | 2 | BILLING_PROVIDER_KEY & --provider-key-file
         empty key          | {plain}      | empty    |                                | 2 | BILLING_PROVIDER_KEY & is empty
         password           | {plain}      | password |                                | 2 | neither a test key
         empty key file     | {plain}      | test     | --provider-key-file {empty}    | 2 | empty.key & is empty
         two keys in a file | {plain}      | test     | --provider-key-file {two_keys} | 2 | two.key & is it the key alone?
         no key file        | {plain}      | test     | --provider-key-file {absent}   | 2 | absent & No such file
         no authority file  | {secure}     | test     | --provider-ca {absent}         | 2 | absent & No such file
         no certificate     | {secure}     | test     | --provider-ca {no_pem}         | 2 | ca.txt & no certificate
         no scheme          | {nobody}     | test     |                                | 2 | --provider-url & write https://HOST
         key in the URL     | {with_key}   | test     |                                | 2 | --provider-url & must not hold
         unknown provider   | {plain}      | test     | --provider adyen               | 2 | manual, stripe
         manual provider    | {plain}      | test     | --provider manual              | 2 | made by people
         nothing at once    | {plain}      | test     | --concurrency 0                | 2 | --concurrency
         no payers file     | {plain}      | test     | --payers {absent}              | 2 | absent"
    );
    let endpoints = cluster.endpoints().join(",");
    let mut results = Vec::new();
    for case in cases.lines() {
        results.push(check(folder.path(), &endpoints, case).await);
    }
    let no_cluster = format!("no cluster | {plain} | test | | 2 | refused");
    results.push(check(folder.path(), &nobody.to_string(), &no_cluster).await);
    let wrong: Vec<String> = results
        .into_iter()
        .filter_map(|result| result.err().map(|error| format!("{error:#}")))
        .collect();
    assert!(wrong.is_empty(), "{}", wrong.join("\n\n"));

    let found = cluster.client.get_invoice("inv-1", false).await?;
    ensure!(found.status() == v1::InvoiceStatus::Pending, "{found:?}");
    let good = format!("good | {secure} | test | --provider-ca {ca} | 0 |");
    check(folder.path(), &endpoints, &good).await?;
    assert_eq!(provider.charged().await?, 1);
    test.cluster.stop().await
}

#[tokio::test]
async fn an_account_that_cannot_charge_ends_the_run_and_fails_no_invoice() -> Result<()> {
    let (folder, mut cluster) = start_cluster(1, &[]).await?;
    cluster.submit([invoice("inv-1", "ana", 1_500)]).await?;
    let error = r#"{"error":{"type":"invalid_request_error","code":"testmode_charges_only"}}"#;
    let url = start_server("400 Bad Request\r\nConnection: close", error).await?;
    let case = format!("inactive | {url} | test | | 1 | on this account & testmode_charges_only");
    check(folder.path(), &cluster.endpoints().join(","), &case).await?;
    let found = cluster.client.get_invoice("inv-1", false).await?;
    ensure!(found.status() == v1::InvoiceStatus::Pending, "{found:?}");
    cluster.stop().await
}
