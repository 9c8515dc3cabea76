//! The manual's example that sends receipts and dunning mails, against a worker and a mail server.

use std::path::Path;
use std::process::Command;

use billing_testkit::harness::steps::{back_up, restore, start_in};
use billing_testkit::python_with;
use tokio::io::{AsyncBufReadExt, AsyncWriteExt, BufReader};
use tokio::net::{TcpListener, TcpStream};

use super::*;

const EXAMPLE: &str = concat!(
    env!("CARGO_MANIFEST_DIR"),
    "/../../crates/stripe/sandbox/examples/send_mail.py"
);
/// The mail server refuses this recipient for good.
const GONE: &str = "gone@example.org";

/// What the mail server does with a mail.
#[derive(Clone, Copy, PartialEq)]
enum Server {
    Accepts,
    RefusesForNow,
    /// It keeps the mail, and the connection breaks before its reply.
    LosesReply,
}

struct Mailer {
    python: String,
    listener: TcpListener,
}

impl Mailer {
    /// Gives the example its table of customers. `None`: the test is skipped.
    async fn start(folder: &Path, customers: &Value) -> Result<Option<Mailer>> {
        let Some(python) = python_with("sqlite3") else {
            return Ok(None);
        };
        let fill = "import json, sqlite3, sys\n\
            db = sqlite3.connect('mail.db', isolation_level=None)\n\
            db.execute('CREATE TABLE customers (id, email)')\n\
            db.executemany('INSERT INTO customers VALUES (?, ?)', json.loads(sys.argv[1]).items())";
        let mut command = Command::new(&python);
        command.args(["-c", fill, &customers.to_string()]);
        run(command.current_dir(folder))?.expect(0, &[])?;
        let listener = TcpListener::bind("127.0.0.1:0").await?;
        Ok(Some(Mailer { python, listener }))
    }

    /// Runs the example to its end, and returns the mails that the server has kept. The example
    /// must fail unless the server accepts mails.
    async fn run(&self, test: &TestBed, server: Server) -> Result<Vec<String>> {
        let api = test.addresses.last().context("no worker")?;
        let mut command = Command::new(&self.python);
        command
            .arg(EXAMPLE)
            .env("API_URL", format!("http://{api}"))
            .env("SMTP_SERVER", self.listener.local_addr()?.to_string());
        let mut example = start_in(&test.folder, "send_mail", command)?;
        let code = if server == Server::Accepts { 0 } else { 1 };
        let mut mails = Vec::new();
        loop {
            tokio::select! {
                ended = example.expect_exit(code, &[]) => return ended.map(|_| mails),
                accepted = self.listener.accept() => serve(accepted?.0, server, &mut mails).await?,
            }
        }
    }
}

/// Speaks SMTP until the connection ends.
async fn serve(mut stream: TcpStream, server: Server, mails: &mut Vec<String>) -> Result<()> {
    let (reader, mut writer) = stream.split();
    let mut lines = BufReader::new(reader).lines();
    writer.write_all(b"220 test\r\n").await?;
    while let Some(line) = lines.next_line().await? {
        let reply = match line.to_lowercase().get(..4) {
            Some("rcpt") if line.contains(GONE) => "550 no such user",
            Some("rcpt") if server == Server::RefusesForNow => "451 try again later",
            Some("data") => {
                writer.write_all(b"354 go on\r\n").await?;
                let mut mail = String::new();
                while let Some(line) = lines.next_line().await?.filter(|line| line != ".") {
                    mail += &format!("{line}\n");
                }
                // Quoted-printable breaks long lines like this.
                mails.push(mail.replace("=\n", ""));
                if server == Server::LosesReply {
                    break;
                }
                "250 accepted"
            }
            Some("quit") => "221 bye",
            _ => "250 ok",
        };
        writer.write_all(format!("{reply}\r\n").as_bytes()).await?;
    }
    Ok(())
}

fn header<'a>(mail: &'a str, name: &str) -> Option<&'a str> {
    let mut headers = mail.lines().take_while(|line| !line.is_empty());
    headers.find_map(|line| line.strip_prefix(name)?.strip_prefix(": "))
}

/// Fails unless there is one mail to Ana for each of these texts.
#[track_caller]
fn assert_mails(mails: &[String], texts: &[&str]) {
    assert_eq!(mails.len(), texts.len(), "{mails:#?}");
    for (mail, text) in mails.iter().zip(texts) {
        assert_eq!(header(mail, "To"), Some("ana@example.org"), "{mail}");
        assert!(mail.contains(text), "{mail}\nlacks {text}");
    }
}

#[tokio::test]
#[ignore = "long"]
async fn the_example_sends_each_mail_once_through_failures_and_a_restore() -> Result<()> {
    let mut test = TestBed::start(&[]).await?;
    let customers = json!({"cus_42": "ana@example.org"});
    let Some(mailer) = Mailer::start(test.folder.path(), &customers).await? else {
        return Ok(());
    };
    test.decline("inv-1", POOR).await?;
    test.charge("inv-1", json!({})).await?.is(200, json!({}));
    test.decline("inv-2", POOR).await?;
    test.credit("inv-2", "t-1", "transfer", 900).await?;
    let removed = json!({"payment_method": "pm_sandbox_detached"});
    test.charge("inv-3", removed).await?.is(400, json!({}));
    assert_mails(&mailer.run(&test, Server::RefusesForNow).await?, &[]);
    let unconfirmed = mailer.run(&test, Server::LosesReply).await?;
    let mails = mailer.run(&test, Server::Accepts).await?;
    let texts = [
        "inv-1: It is paid.",
        "inv-2: 40.00 EUR are due. We try again on 2",
        "Please add a payment method",
    ];
    assert_mails(&unconfirmed, &texts[..1]);
    assert_mails(&mails, &texts);
    let id = |mail| header(mail, "Message-ID").context("no id");
    assert_eq!(id(&unconfirmed[0])?, id(&mails[0])?);
    assert_ne!(id(&mails[0])?, id(&mails[1])?);
    assert_mails(&mailer.run(&test, Server::Accepts).await?, &[]);

    back_up(&test.cluster).await?;
    test.credit("inv-2", "t-2", "transfer", 4000).await?;
    let mails = mailer.run(&test, Server::Accepts).await?;
    assert_mails(&mails, &["inv-2: It is paid."]);
    test.workers.clear();
    test.cluster.stop().await?;
    let restored = restore(&test.cluster, "restored").await?;
    restored.client.allow_charges("test").await?;
    test.add_worker(&[]).await?;
    // The restored ledger marks inv-2 as paid for the first time, too.
    for (id, amount) in [("inv-2", 4000), ("inv-3", 4900)] {
        let paid = test.credit(id, "t-2", "transfer", amount).await?;
        paid.is(200, json!({"status": "paid"}));
    }
    let mails = mailer.run(&test, Server::Accepts).await?;
    assert_mails(&mails, &["inv-3: It is paid."]);
    Ok(())
}

#[tokio::test]
#[ignore = "needs Python"]
async fn a_bad_address_holds_no_mail_up_and_an_invoice_id_stays_text() -> Result<()> {
    let test = TestBed::start(&[]).await?;
    let customers = json!({
        "cus_42": "ana@example.org",
        "cus_gone": GONE,
        "cus_list": "ben@example.org, eve@example.org",
        "cus_lines": "ben@example.org\r\nBcc: eve@example.org",
        "cus_null": null,
    });
    let Some(mailer) = Mailer::start(test.folder.path(), &customers).await? else {
        return Ok(());
    };
    for customer in ["cus_gone", "cus_list", "cus_lines", "cus_null", "cus_new"] {
        let paid = test.charge(customer, json!({"customer": customer})).await?;
        paid.is(200, json!({}));
    }
    // In a header, this id would be an encoded line break and a further header.
    let id = "%3D%3Futf-8%3Fq%3F%3D0ABcc%3A_eve%3F%3D";
    test.charge(id, json!({})).await?.is(200, json!({}));
    let mails = mailer.run(&test, Server::Accepts).await?;
    assert_mails(&mails, &["It is paid."]);
    let (headers, text) = mails[0].split_once("\n\n").context("no text")?;
    assert!(
        !headers.contains("Bcc") && text.contains("Bcc"),
        "{headers}"
    );
    Ok(())
}

#[tokio::test]
#[ignore = "long"]
async fn the_example_finds_a_customer_whom_a_spreadsheet_has_named() -> Result<()> {
    let test = TestBed::start(&[]).await?;
    let customers = json!({"Acme Ltd": "ana@example.org"});
    let Some(mailer) = Mailer::start(test.folder.path(), &customers).await? else {
        return Ok(());
    };
    test.cluster
        .submit([billing_testkit::harness::invoice(
            "inv-1",
            "Acme%20Ltd",
            500,
        )])
        .await?;
    test.cluster
        .client
        .mark_invoice_paid("inv-1", "t-1")
        .await?;
    assert_mails(&mailer.run(&test, Server::Accepts).await?, &["It is paid."]);
    Ok(())
}
