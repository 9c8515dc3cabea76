//! A scan reads many rows at once, and must get what it would get for each row alone.

use anyhow::Result;
use billing_source::{BATCH_ROWS, RowState};

use super::shop::{Billing, Shop, on_all_databases};

on_all_databases!(
    #[ignore = "long"]
    a_scan_of_several_batches_submits_each_row_once,
    each_of_many_rows_has_its_own_state_and_payments,
);

const OWED: &str = r#"amounts = "minor"
owed = "SELECT id, 'ana' AS customer, 100 AS amount, 'EUR' AS currency FROM invoices WHERE status = 'open'"
"#;
const PAYMENTS: &str = r#"payments = "SELECT reference FROM payments WHERE invoice_id = :id""#;

/// Creates the open invoices 1 to `count`. Each third one has the payment `pi_ID`.
async fn open_shop(shop: &Shop, count: usize) -> Result<()> {
    let rows: Vec<_> = (1..=count).map(|id| format!("({id}, 'open')")).collect();
    shop.admin(&format!(
        "CREATE TABLE invoices (id integer PRIMARY KEY, status varchar(9));
        CREATE TABLE payments (invoice_id integer PRIMARY KEY, reference varchar(99));
        INSERT INTO invoices VALUES {};
        INSERT INTO payments SELECT id, concat('pi_', id) FROM invoices WHERE id % 3 = 0",
        rows.join(", ")
    ))
    .await
}

async fn a_scan_of_several_batches_submits_each_row_once(shop: Shop) -> Result<()> {
    open_shop(&shop, 2 * BATCH_ROWS + 100).await?;
    shop.write_queries(&format!("{OWED}{PAYMENTS}"))?;
    let billing = Billing::start(&shop).await?;
    billing
        .operator("cluster pause-charges --reason test")
        .await?;
    // The scan has read the last batch by the time it reaches the limit, and must not submit it.
    // A second scan would submit further rows in place of the leased ones.
    let flags = "--source billing.toml --yes --until-empty --limit 600 --source-poll 1h";
    billing.run(flags, 1, &["submitted rows=600"]).await?;
    billing.charge_all(1, &["submitted rows=500"]).await
}

async fn each_of_many_rows_has_its_own_state_and_payments(shop: Shop) -> Result<()> {
    open_shop(&shop, 120).await?;
    shop.admin(
        "UPDATE invoices SET status = 'paid' WHERE id % 4 = 1;
        UPDATE invoices SET status = 'void' WHERE id % 4 = 2",
    )
    .await?;
    let state = r#"state = "SELECT status AS state FROM invoices WHERE id = :id""#;
    let ids: Vec<_> = (1..=130).map(|id| id.to_string()).collect();
    let ids: Vec<_> = ids.iter().map(String::as_str).chain(["x"]).collect();
    for (state, paid) in [(state, RowState::Paid), ("", RowState::Other)] {
        shop.write_queries(&format!("{OWED}{PAYMENTS}\n{state}"))?;
        let source = shop.table().await?;
        let mut rows = source.rows(&ids).await?;
        assert_eq!(rows.len(), 120);
        source.prefetch_payments(rows.iter_mut().collect()).await?;
        for row in &mut rows {
            source.add_counted(row).await?;
            let id: usize = row.id.parse()?;
            let states = [RowState::Open, paid, RowState::Other, RowState::Open];
            assert_eq!(row.state, states[id % 4], "{id}");
            assert_eq!(row.is_voided, id % 4 == 2 && !state.is_empty(), "{id}");
            let payment = id.is_multiple_of(3).then(|| format!("pi_{id}"));
            assert_eq!(row.counted, payment.as_slice(), "{id}");
        }
    }
    Ok(())
}

/// Whether a lateral join runs the query, and the query.
const QUERIES: &str = r#"
    joined | SELECT reference FROM payments WHERE invoice_id = :id; -- or :id
    joined | SELECT reference FROM payments WHERE invoice_id = (SELECT id FROM invoices WHERE id = :id)
    joined | SELECT reference FROM payments WHERE invoice_id = :id AND invoice_id::text = rtrim(:id::text)
    joined | SELECT reference || :id AS reference FROM payments WHERE invoice_id IN (:id, :id)
    joined | WITH own AS MATERIALIZED (SELECT * FROM payments WHERE invoice_id = :id) SELECT reference FROM own
    joined | SELECT reference FROM payments WHERE invoice_id = :id UNION SELECT 'other' ORDER BY 1
    joined | SELECT reference FROM payments WHERE invoice_id = :id ORDER BY n DESC LIMIT 1
    joined | SELECT concat(max(reference), count(*)) AS reference FROM payments WHERE invoice_id = :id
    joined | SELECT reference || row_number() OVER (ORDER BY n) AS reference FROM payments WHERE invoice_id = :id
    joined | SELECT p.reference FROM invoices i LEFT JOIN payments p ON p.invoice_id = i.id WHERE i.id = :id
    joined | SELECT to_jsonb(billingd0_id0) ->> 'reference' AS reference FROM payments billingd0_id0, (SELECT) "billingd1_" WHERE invoice_id = :id
    apart  | SELECT max(reference) || max(:id::text) AS reference FROM payments WHERE invoice_id = :id"#;

/// Returns whether a join has read the payments of all owed rows, after comparing them with those
/// of each row alone, and with those from a snapshot.
async fn is_joined(shop: &Shop, query: &str) -> Result<bool> {
    shop.write_queries(&format!(
        "{OWED}row_security = true\npayments = '''{query} '''"
    ))?;
    let source = shop.table().await?;
    let mut batches = source.due_rows(shop.folder.path()).await?;
    let mut rows = batches.next().await?.unwrap_or_default();
    source.prefetch_payments(rows.iter_mut().collect()).await?;
    let mut all = String::new();
    for row in &mut rows {
        source.add_counted(row).await?;
        all.extend(row.counted.iter().map(String::as_str));
        let mut together: Vec<_> = row.counted.iter().map(|id| id.replace('*', "")).collect();
        let mut alone = source.counted_payments(&row.id).await?.unwrap_or_default();
        together.sort();
        alone.sort();
        assert_eq!(together, alone, "{}: {query}", row.id);
    }
    let mut in_snapshot = rows.clone();
    source.read_books(in_snapshot.iter_mut().collect()).await?;
    for (row, again) in rows.iter().zip(&in_snapshot) {
        assert_eq!(row.counted, again.counted, "{}: {query}", row.id);
    }
    assert!(all.contains("pi_") && !all.contains("hidden"), "{query}");
    Ok(all.contains('*'))
}

/// Creates 20 invoices, whose ids `id` computes from the number `n`. Most have payments. The view
/// `payments` marks each reference with a star if a lateral join reads it.
fn tables(id_type: &str, id: &str) -> String {
    format!(
        "DROP TABLE IF EXISTS invoices, booked CASCADE;
        CREATE TABLE invoices (id {id_type} PRIMARY KEY, n integer, status text DEFAULT 'open');
        INSERT INTO invoices SELECT {id}, n FROM generate_series(1, 20) n;
        CREATE TABLE booked AS SELECT id AS invoice_id, k AS n, concat('pi_', n, '_', k) AS reference
            FROM invoices, generate_series(1, n % 3) k;
        INSERT INTO booked SELECT id, 9, 'hidden' FROM invoices;
        ALTER TABLE booked ENABLE ROW LEVEL SECURITY;
        CREATE POLICY shown ON booked USING (reference <> 'hidden');
        CREATE VIEW payments AS SELECT invoice_id, n, reference
            || CASE WHEN current_query() LIKE '%LATERAL%' THEN '*' ELSE '' END AS reference FROM booked;
        ALTER VIEW payments OWNER TO billing_worker;
        GRANT SELECT ON invoices, booked TO billing_worker;
        ANALYZE"
    )
}

/// Returns a shop whose programs have a role to which policies apply.
async fn postgres_shop() -> Result<Option<Shop>> {
    let mut shop = Shop::postgres(None).await?;
    if let Some(shop) = &mut shop
        && let Some(postgres) = &shop.postgres
    {
        shop.url = postgres.url("billing_worker");
    }
    Ok(shop)
}

#[tokio::test]
#[ignore = "long"]
async fn a_lateral_join_returns_what_each_query_returns_alone() -> Result<()> {
    let Some(shop) = postgres_shop().await? else {
        return Ok(());
    };
    let texts =
        r#"coalesce((ARRAY['NULL', 'a"b', 'a\b', '{a,b}', 'a''b', 'ä', ' a'])[n], n::text)"#;
    for (id_type, id) in [
        ("smallint", "n - 5"),
        ("bigint", "n + 5000000000"),
        ("uuid", "md5(n::text)::uuid"),
        ("char(8)", "'inv' || n"),
        ("varchar(20)", texts),
    ] {
        shop.admin(&tables(id_type, id)).await?;
        for (how, query) in QUERIES.lines().filter_map(|line| line.split_once(" | ")) {
            let expected = how.trim() == "joined";
            assert_eq!(is_joined(&shop, query).await?, expected, "{id}: {query}");
        }
    }
    Ok(())
}

#[tokio::test]
#[ignore = "needs a database server"]
async fn a_query_whose_index_needs_the_id_itself_is_not_joined() -> Result<()> {
    let Some(shop) = postgres_shop().await? else {
        return Ok(());
    };
    shop.admin(&tables("text", "'inv' || n")).await?;
    shop.admin(
        "DELETE FROM booked WHERE reference = 'hidden';
        ALTER TABLE booked DISABLE ROW LEVEL SECURITY;
        INSERT INTO booked SELECT 'old' || n, 1, 'pi_old' FROM generate_series(1, 20000) n;
        CREATE INDEX ON booked (invoice_id);
        ANALYZE",
    )
    .await?;
    let select = "SELECT reference FROM payments WHERE invoice_id";
    assert!(is_joined(&shop, &format!("{select} = :id")).await?);
    assert!(!is_joined(&shop, &format!("{select} LIKE :id || '%'")).await?);
    Ok(())
}
