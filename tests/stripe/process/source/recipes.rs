//! Runs each recipe in docs/stripe/recipes, and judges it by the provider's books and the
//! application's own tables.

use std::path::Path;

use anyhow::Result;
use billing_client::v1::EntryKind;

use super::shop::{Billing, Shop};

const RECIPES: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../../docs/stripe/recipes");

struct Recipe {
    /// Each owed invoice as `id:minor units:currency`, in the order of the ids.
    owed: &'static str,
    /// Queries that show the application's balances and payments.
    balances: &'static str,
    /// What they show when all owed invoices are paid.
    paid: &'static str,
    /// The invoice whose payment is then struck.
    struck: &'static str,
    /// What `payments` lists for it after the strike.
    listed: &'static str,
    /// What the strike changes in `paid`: old and new text.
    returned: &'static [(&'static str, &'static str)],
}

/// Defines one test for each recipe, and a test that no recipe lacks one.
macro_rules! recipes {
    ($($(#[$attribute:meta])* $name:ident on $shop:expr => $recipe:expr;)*) => {
        $(
            #[tokio::test]
            $(#[$attribute])*
            async fn $name() -> Result<()> {
                match $shop {
                    Some(shop) => check(stringify!($name), &shop, &$recipe).await,
                    None => Ok(()),
                }
            }
        )*

        #[test]
        fn each_recipe_is_tested_and_listed() -> Result<()> {
            let page = std::fs::read_to_string(Path::new(RECIPES).join("../reference/recipes.md"))?;
            for folder in std::fs::read_dir(RECIPES)? {
                let name = folder?.file_name().to_string_lossy().into_owned();
                assert!([$(stringify!($name)),*].contains(&&*name), "{name} has no test");
                assert!(page.contains(&format!("recipes/{name}/")), "{name} is not listed");
            }
            Ok(())
        }
    };
}

async fn check(name: &str, shop: &Shop, recipe: &Recipe) -> Result<()> {
    let read = |file| std::fs::read_to_string(Path::new(RECIPES).join(name).join(file));
    shop.admin(&read("schema.sql")?).await?;
    shop.write_config(&read("billing.toml")?)?;
    assert_eq!(shop.owed()?, recipe.owed);
    expect_sums_agree(shop)?;

    // The provider has taken the money for one invoice, and the worker never learns of it.
    let billing = Billing::start(shop).await?;
    let (worker, _proxy) = billing.worker_in_mid_charge("").await?;
    billing.kill(worker).await?;
    assert_eq!(billing.provider.charged().await?, 1);
    billing.charge_all(0, &[]).await?;
    assert_eq!(charged(&billing).await?, recipe.owed);
    assert_eq!(shop.sql(recipe.balances).await?, recipe.paid);
    assert_eq!(shop.owed()?, "");

    let mut returned = recipe.paid.to_owned();
    for (old, new) in recipe.returned {
        assert_eq!(returned.matches(old).count(), 1, "{old} in {returned}");
        returned = returned.replace(old, new);
    }
    billing.strike(recipe.struck).await?;
    for _ in 0..2 {
        billing.charge_all(0, &[]).await?;
        assert_eq!(shop.sql(recipe.balances).await?, returned);
        shop.lose_state_file()?;
    }
    assert_eq!(charged(&billing).await?, recipe.owed);
    let listed = shop.table().await?.counted_payments(recipe.struck).await?;
    assert_eq!(listed.unwrap_or_default().join(" "), recipe.listed);
    expect_sums_agree(shop)
}

/// Expects that `source check` finds no fault in the totals and lines of open and paid rows.
fn expect_sums_agree(shop: &Shop) -> Result<()> {
    let check = shop.source(&["check"])?;
    assert!(!check.stderr.contains("warning"), "{}", check.stderr);
    check.expect(0, &[]).map(drop)
}

#[tokio::test]
#[ignore = "needs a database server"]
async fn lago_books_the_dispute_of_a_part_as_a_line() -> Result<()> {
    let Some(shop) = Shop::postgres(None).await? else {
        return Ok(());
    };
    let read = |file| std::fs::read_to_string(Path::new(RECIPES).join("lago").join(file));
    shop.admin(&read("schema.sql")?).await?;
    shop.write_config(&read("billing.toml")?)?;
    let billing = Billing::start(&shop).await?;
    billing.charge_all(0, &["charged=2 "]).await?;
    billing
        .record("2", EntryKind::Dispute, "du_2", 1000)
        .await?;
    billing.charge_all(0, &["charged=0 "]).await?;
    expect_sums_agree(&shop)?;
    billing.operator("invoice retry 2").await?;
    billing.charge_all(0, &["charged=1 "]).await?;
    assert_eq!(billing.charges().await?, "1:10000 2:5000 2:1000");
    expect_sums_agree(&shop)
}

/// The provider's successful charges, in the form of [`Recipe::owed`].
async fn charged(billing: &Billing<'_>) -> Result<String> {
    let mut charged = Vec::new();
    for (id, charges) in billing.provider.books().await?.invoices {
        for charge in charges.iter().filter(|charge| charge.succeeded()) {
            charged.push(format!("{id}:{}:{}", charge.1, charge.2.to_uppercase()));
        }
    }
    Ok(charged.join(" "))
}

recipes! {
    antaeus on Some(Shop::sqlite()?) => Recipe {
        owed: "1:12035:EUR 3:31010:DKK",
        balances: "SELECT concat(id, ':', status) FROM Invoice ORDER BY id",
        paid: "1:PAID 2:PAID 3:PAID",
        struck: "3",
        listed: "",
        returned: &[("3:PAID", "3:PENDING")],
    };
    #[ignore = "needs a database server"]
    nextjs on Shop::postgres(None).await? => Recipe {
        owed: "00000000-0000-4000-8000-00000000000a:14250:USD \
            00000000-0000-4000-8000-00000000000b:725:USD",
        balances: "SELECT concat(amount, ':', status) FROM invoices ORDER BY id",
        paid: "14250:paid 725:paid 9900:paid",
        struck: "00000000-0000-4000-8000-00000000000b",
        listed: "",
        returned: &[("725:paid", "725:pending")],
    };
    #[ignore = "needs a database server"]
    prisma on Shop::postgres(None).await? => Recipe {
        owed: "part:5000:EUR plain:10000:EUR",
        balances: r#"SELECT concat_ws(':', id, status, "amountPaid", "updatedAt" > '2024-01-01')
            FROM "Invoice" ORDER BY id"#,
        paid: "done:PAID:500.00:f draft:DRAFT:0.00:f erased:SENT:0.00:f part:PAID:200.00:t \
            plain:PAID:100.00:t",
        struck: "part",
        listed: "",
        returned: &[("part:PAID:200.00", "part:OVERDUE:150.00")],
    };
    invoiceshelf on Some(Shop::sqlite()?) => Recipe {
        owed: "1:10000:EUR 2:5000:EUR 6:600:JPY",
        balances: "SELECT concat_ws(':', id, status, paid_status, due_amount) FROM invoices ORDER BY id;
            SELECT concat('payment:', invoice_id, ':', amount) FROM payments
                WHERE payment_date >= '2024-01-05' ORDER BY invoice_id, id",
        paid: "1:COMPLETED:PAID:0 2:COMPLETED:PAID:0 3:DRAFT:UNPAID:30000 4:COMPLETED:PAID:0 \
            5:SENT:UNPAID:50000 6:COMPLETED:PAID:0 \
            payment:1:10000 payment:2:15000 payment:2:5000 payment:4:40000 payment:6:60000",
        struck: "2",
        listed: "PAY-1",
        returned: &[("2:COMPLETED:PAID:0", "2:SENT:PARTIALLY_PAID:5000"), (" payment:2:5000", "")],
    };
    #[ignore = "needs a database server"]
    lago on Shop::postgres(None).await? => Recipe {
        owed: "1:10000:EUR 2:5000:EUR",
        balances: "SELECT concat_ws(':', id, payment_status, total_paid_amount_cents)
                FROM invoices ORDER BY id;
            SELECT concat_ws(':', payable_payment_status, payable_id, amount_cents)
                FROM payments ORDER BY payable_id, amount_cents",
        paid: "1:1:10000 2:1:20000 3:0:0 4:0:0 5:1:50000 6:0:0 7:0:0 \
            succeeded:1:10000 succeeded:2:5000 succeeded:2:15000 succeeded:5:50000",
        struck: "2",
        listed: "pi_deposit",
        returned: &[("2:1:20000", "2:2:15000"), ("succeeded:2:5000", "failed:2:5000")],
    };
    #[ignore = "needs a database server"]
    killbill on Shop::postgres(None).await? => Recipe {
        owed: "a:10000:EUR d:5000:EUR",
        balances: "SELECT concat_ws(':', invoice_id, type, round(amount, 2), currency)
            FROM invoice_payments WHERE status = 'SUCCESS' ORDER BY invoice_id, record_id",
        paid: "a:ATTEMPT:100.00:EUR b:ATTEMPT:200.00:EUR d:ATTEMPT:25.00:EUR d:ATTEMPT:50.00:EUR",
        struck: "d",
        listed: "p2",
        returned: &[("d:ATTEMPT:50.00:EUR", "d:ATTEMPT:50.00:EUR d:CHARGED_BACK:-50.00:EUR")],
    };
    #[ignore = "needs a database server"]
    odoo on Shop::postgres(None).await? => Recipe {
        owed: "1:10000:EUR 2:5000:EUR 8:80000:USD",
        balances: "SELECT concat_ws(':', id, payment_state, trim_scale(amount_residual))
            FROM account_move WHERE move_type <> 'entry' ORDER BY id",
        paid: "1:paid:0 2:paid:0 3:not_paid:300 4:not_paid:400 5:paid:0 6:not_paid:600 \
            7:not_paid:700 8:paid:0 9:not_paid:900",
        struck: "2",
        listed: "pi_deposit",
        returned: &[("2:paid:0", "2:partial:50")],
    };
    #[ignore = "needs a database server"]
    erpnext on Shop::mariadb().await? => Recipe {
        owed: "S-1:10000:EUR S-2:5000:EUR",
        balances: "SELECT concat_ws(':', name, status, round(outstanding_amount, 2))
            FROM `tabSales Invoice` ORDER BY name",
        paid: "S-1:Paid:0.00 S-2:Paid:0.00 S-3:Draft:300.00 S-4:Paid:0.00 S-5:Return:-50.00 \
            S-6:Cancelled:600.00 S-7:Unpaid:700.00",
        struck: "S-2",
        listed: "pi_deposit",
        returned: &[("S-2:Paid:0.00", "S-2:Overdue:50.00")],
    };
    #[ignore = "needs a database server"]
    invoiceninja on Shop::mariadb().await? => Recipe {
        owed: "1:10000:EUR 2:5000:EUR 3:3010:USD",
        balances: r"SELECT concat_ws(':', id, status_id, balance + 0e0, paid_to_date + 0e0)
                FROM invoices ORDER BY id;
            SELECT concat_ws(':', 'client', id, balance + 0e0, paid_to_date + 0e0)
                FROM clients ORDER BY id;
            SELECT concat_ws(':', 'payment', p.amount + 0e0, currency_id, status_id, paymentable_id)
                FROM payments p LEFT JOIN paymentables a ON a.payment_id = p.id AND a.amount = p.applied
                WHERE transaction_reference LIKE 'pi\_%' ORDER BY p.amount;
            SELECT concat_ws(':', 'ledger', client_id, sum(adjustment) + 0e0) FROM company_ledgers
                WHERE company_ledgerable_type = 'App\\Models\\Payment' GROUP BY client_id",
        paid: "1:4:0:100 2:4:0:200 3:4:0:30.1 4:1:400:0 5:4:0:500 6:5:0:0 7:2:700:0 8:2:800:0 \
            9:2:900:0 10:2:1000:0 11:2:1100:0 client:1:1900:800 client:2:0:30.1 client:3:1100:0 \
            payment:30.1:1:4:3 payment:50:3:4:2 payment:100:3:4:1 ledger:1:-150 ledger:2:-30.1",
        struck: "2",
        listed: "payment-1",
        returned: &[
            ("2:4:0:200", "2:3:50:150"),
            ("client:1:1900:800", "client:1:1950:750"),
            ("payment:50:3:4:2", "payment:50:3:2"),
            ("ledger:1:-150", "ledger:1:-100"),
        ],
    };
    #[ignore = "needs a database server"]
    akaunting on Shop::mariadb().await? => Recipe {
        owed: "1:10010:EUR 2:5010:EUR",
        balances: "SELECT concat_ws(':', d.id, status, round(sum(t.amount), 2)) FROM ak_documents d
            LEFT JOIN ak_transactions t ON t.document_id = d.id AND t.deleted_at IS NULL
            GROUP BY d.id, status ORDER BY d.id",
        paid: "1:paid:100.10 2:paid:200.30 3:draft 4:cancelled 5:paid:500.00 6:sent 7:partial:70.00 \
            8:sent 9:sent 10:partial:100.00",
        struck: "2",
        listed: "transaction-2 transaction-3",
        returned: &[("2:paid:200.30", "2:partial:150.20")],
    };
    #[ignore = "needs a database server"]
    invoiceplane on Shop::mariadb().await? => Recipe {
        owed: "1:10000:EUR 2:5000:EUR",
        balances: "SELECT concat_ws(':', invoice_id, invoice_status_id, invoice_paid, invoice_balance)
                FROM ip_invoices JOIN ip_invoice_amounts USING (invoice_id) ORDER BY invoice_id;
            SELECT concat_ws(':', 'payment', invoice_id, payment_amount) FROM ip_payments
                WHERE payment_date >= '2024-01-05' ORDER BY invoice_id, payment_id",
        paid: "1:4:100.00:0.00 2:4:200.00:0.00 3:1:0.00:300.00 4:4:400.00:0.00 5:2:0.00:500.00 \
            6:2:0.00:-500.00 7:2:0.00:700.00 \
            payment:1:100.00 payment:2:150.00 payment:2:50.00 payment:4:400.00",
        struck: "2",
        listed: "pi_deposit",
        returned: &[("2:4:200.00:0.00", "2:2:150.00:50.00"), (" payment:2:50.00", "")],
    };
}
