//! The release's programs for Python.

use anyhow::Result;
use billing_testkit::{
    harness::{binary, copy_folder},
    python_with,
};

use super::{
    pages::{Suite, fill},
    shop::{Clients, Shop},
};

/// A program logs the provider's lost reply, before the output that it shows.
const LOGS_ERRORS: &str = "# Prints: ...\n";

/// Continues the first guide's program and its webhook handler.
const WEBHOOKS: &str = r#"
payment = {"id": client.get_own_invoice("lost-61").state.payment_id, "invoice_id": "lost-61"}
for second, kind in enumerate(["refund", "refund_failed", "chargeback", "chargeback_won"]):
    at = datetime.fromtimestamp(time.time() - 10 + second).astimezone().isoformat()
    backs = {"refund": {"id": "re_1", "amount": 900}, "return": {"id": "rt_1", "amount": 4900}}
    on_webhook({"type": kind, "payment": payment, "happened_at": at, **backs})
    invoice = client.get_own_invoice("lost-61")
    print(invoice.refunded_minor, invoice.returned_minor)
# Prints: 900 0
# Prints: 0 0
# Prints: 0 4900
# Prints: 0 0
"#;

/// Continues the guide to events. The chat is a list.
const EVENTS: &str = r#"
chat = []
post = chat.append
post_to_chat(0)
db.executemany("INSERT INTO invoices VALUES (?, 4900, 4900, 0, 0)", [["booked"], ["stolen"], ["new"]])
debt = dict(currency="EUR", customer_id="cus_42")
for _ in range(2):
    charge("booked", provider.send, **debt)
    charge("stolen", lambda _: billingd.Declined("stolen_card", never=True), **debt)
while not db.execute("SELECT * FROM needs_person WHERE invoice_id = 'stolen'").fetchall():
    update_tables(1)
print([row for row in db.execute("""ADMIN_QUERY""") if row[0] == "stolen"])  # Prints: [('stolen', 'failed', 4900)]
print(db.execute("SELECT kind, amount_minor FROM entries WHERE invoice_id = 'booked'").fetchall())  # Prints: [('payment', 4900)]
while not chat:
    post_to_chat(1)
print(*chat)  # Prints: stolen needs a person: failed. 4900 minor units of EUR are due.
db.execute("UPDATE invoices SET paid_minor = 0")
read_all_invoices()
print(db.execute("SELECT due_minor, paid_minor FROM invoices WHERE id = 'booked'").fetchone())  # Prints: (0, 4900)
"#;

/// Calls the function that states an invoice after a restore.
const RESTORE: &str = r#"
import billingd
from types import SimpleNamespace as Row

client = billingd.Client("127.0.0.1:7101,127.0.0.1:7102,127.0.0.1:7103")
state(client, Row(
    id="restored", total_minor=4900, currency="EUR", customer_id="cus_42", version=1, is_cancelled=True,
    credit_notes=[Row(id="CN-1", minor=900)], transfers=[Row(id="bank-1", minor=2000)],
))
invoice = client.get_own_invoice("restored")
print(invoice.credited_minor, invoice.paid_minor, invoice.state.reason.name)  # Prints: 900 2000 CANCELLED
"#;

pub async fn run(clients: Clients) -> Result<()> {
    let Some(python) = python_with("grpc_reflection, pytest, stripe") else {
        return Ok(());
    };
    let mut shop = Shop::start(clients, 3).await?;
    shop.reader.set("PYTHON", python);
    shop.reader.set("PYTHONUNBUFFERED", "");
    shop.reader.set("BILLINGCTL", binary("billingctl")?);
    shop.reader.write("provider.py", include_str!("fills.py"))?;
    // Python may have another version of the client installed.
    let package = shop.proto.join("python/billingd");
    let import = "$PYTHON -c 'import billingd; print(billingd.__file__)'";
    shop.run(import, &[&package.to_string_lossy()]).await?;

    charges(&mut shop).await?;
    changes_and_events(&mut shop).await?;
    operations(&mut shop).await?;
    bare_grpc(&mut shop).await?;
    tests_and_recipes(&mut shop).await?;
    shop.close(Suite::Python).await
}

/// Runs a program whose placeholders call `fills.py`, under the name `provider`.
async fn follow(shop: &Shop, program: &str, fills: &[(&str, &str)]) -> Result<()> {
    let program = format!("import provider\n{}", fill(program, fills)?);
    shop.follow("python", &program).await
}

/// Each of these programs loses the provider's reply, and must look the payment up.
async fn charges(shop: &mut Shop) -> Result<()> {
    let program = shop.manual.take_all("README.md", "python")?;
    let fills = [
        ("inv-60", "lost-60"),
        (
            r#"billingd.Charged("pay_60")"#,
            "provider.send(permission, permission.reference)",
        ),
        (
            "raise NotImplementedError",
            "return provider.look_up(attempt.reference)",
        ),
        ("wait = 5", "wait = 1"),
    ];
    follow(shop, &format!("{LOGS_ERRORS}{program}"), &fills).await?;

    let program = shop
        .manual
        .take_all("docs/clients/own-charge.md", "python")?;
    let handler = shop.manual.take_all("docs/clients/webhooks.md", "python")?;
    let fills = [
        ("inv-61", "lost-61"),
        (
            r#"{"status": "succeeded", "id": "pay_61", "amount": amount_minor}"#,
            r#"provider.pay("lost-61", amount_minor, reference)"#,
        ),
        (
            "raise NotImplementedError",
            "return provider.search(reference)",
        ),
        ("return 60", "return 1"),
    ];
    let program = format!("{LOGS_ERRORS}{program}{handler}{WEBHOOKS}");
    follow(shop, &program, &fills).await?;

    let program = shop.manual.take_all("docs/reference/python.md", "python")?;
    let fills = [
        ("inv-82", "lost-82"),
        (r#"billingd.Charged("pay_82")"#, "provider.send(permission)"),
        (
            "raise NotImplementedError",
            "return provider.look_up(attempt.key)",
        ),
        ("sleep(60)", "sleep(1)"),
    ];
    follow(shop, &format!("{LOGS_ERRORS}{program}"), &fills).await?;
    shop.check_paid_once(&["lost-60", "lost-61", "lost-82"])
        .await
}

async fn changes_and_events(shop: &mut Shop) -> Result<()> {
    let page = "docs/clients/invoice-changes.md";
    for placeholder in [
        r#"billingd.Charged("pay_63")"#,
        r#"billingd.Charged("pay_66")"#,
    ] {
        let program = shop.manual.take(page, placeholder)?;
        follow(
            shop,
            &program,
            &[(placeholder, "provider.send(permission)")],
        )
        .await?;
    }
    let books = shop.provider.books();
    assert_eq!(books.amounts("inv-63"), [4_900]);
    assert_eq!(books.amounts("inv-66"), [2_000]);

    let program = shop.manual.take_all("docs/clients/events.md", "python")?;
    let query = shop.manual.take_all("docs/clients/events.md", "sql")?;
    follow(shop, &(program + EVENTS), &[("ADMIN_QUERY", &query)]).await?;
    shop.check_paid_once(&["booked"]).await?;

    let lease = shop.manual.take_all("docs/clients/leases.md", "python")?;
    follow(shop, &lease, &[]).await
}

async fn operations(shop: &mut Shop) -> Result<()> {
    let old_invoices = shop.manual.take("docs/operate/go-live.md", "old-1")?;
    follow(shop, &old_invoices, &[]).await?;
    let drain = shop.manual.take("docs/operate/go-live.md", "SIGTERM")?;
    let fills = [("billingd.Charged()", "provider.send(permission)")];
    follow(shop, &drain, &fills).await?;
    shop.check_paid_once(&["inv-64", "inv-65"]).await?;

    let practice = shop
        .manual
        .take_all("docs/operate/daily-work.md", "python")?;
    follow(shop, &practice, &[]).await?;
    let state = shop.manual.take_all("docs/operate/backup.md", "python")?;
    follow(shop, &(state + RESTORE), &[]).await?;

    // This block only builds a client, from the files of `cluster setup`.
    let set_up =
        "$BILLINGCTL cluster setup --dir . --ledger-id shop --operator ana --node 1=127.0.0.1";
    shop.run(set_up, &[]).await?;
    let client = shop.manual.take_all("docs/operate/install.md", "python")?;
    let nodes = "10.0.0.1:7101,10.0.0.2:7101,10.0.0.3:7101";
    follow(shop, &client, &[(nodes, "127.0.0.1:7101")]).await
}

async fn bare_grpc(shop: &mut Shop) -> Result<()> {
    let program = shop.manual.take_all("docs/reference/grpc.md", "python")?;
    let refund = r#"
on_refund("inv-30", state.payment_id, "re_30", 900, int(time.time() * 1000))
print(call("OwnInvoiceService", "GetOwnInvoice", invoice_id="inv-30").refunded_minor)  # Prints: 900"#;
    let payment = r#"provider.pay("inv-30", permission.amount_minor, permission.key)["id"]"#;
    follow(shop, &(program + refund), &[(r#""pay_30""#, payment)]).await?;
    shop.check_paid_once(&["inv-30"]).await?;

    let reflection = shop.manual.path("tests/python_reflection.py");
    let nodes = "127.0.0.1:7101 127.0.0.1:7102 127.0.0.1:7103";
    let line = format!("$PYTHON '{}' {nodes}", reflection.display());
    shop.run(&line, &[]).await
}

/// These start their own nodes. The recipes run with the release's mocks of their providers.
async fn tests_and_recipes(shop: &mut Shop) -> Result<()> {
    let pytest = "$PYTHON -m pytest --quiet --disable-plugin-autoload -p no:cacheprovider";
    let tests = shop.manual.take_all("docs/clients/testing.md", "python")?;
    shop.reader.write("test_guide.py", &tests)?;
    let line = format!("{pytest} -p billingd.testing test_guide.py");
    shop.run(&line, &["2 passed"]).await?;

    // In their own folder, the recipes would import the release's client.
    let recipes = shop.reader.folder().join("recipes");
    copy_folder(&shop.manual.path("proto/python/recipes"), &recipes)?;
    let line = format!("{pytest} recipes -k 'charges_once or decline_waits or is_listed'");
    shop.run(&line, &[" passed"]).await
}
