//! `source init` in a terminal: one question at a time, and a command that repeats the answers.

use std::fs;
use std::process::Command;

use anyhow::{Context, Result};
use billing_testkit::harness::{Output, Process, binary, run};

use super::shop::{Billing, Shop};

/// A practice whose doctor writes the invoices. One status and one name would clear the screen.
const PRACTICE: &str = "
    CREATE TABLE users (id integer PRIMARY KEY, name text, stripe_id text);
    CREATE TABLE patients (id integer PRIMARY KEY, name text, stripe_id text);
    CREATE TABLE invoices (id integer PRIMARY KEY, user_id int REFERENCES users,
        patient_id int REFERENCES patients, status text, total decimal(10,2), direct_debit boolean,
        city text, currency text DEFAULT 'EUR', due_date date DEFAULT '2024-01-01');
    INSERT INTO users VALUES (1, 'Dr Roe', 'cus_DoctorRoe00001');
    INSERT INTO patients VALUES (1, 'Ada', 'cus_Ada00000000001'),
        (2, 'Ben' || char(27) || '[2J', 'cus_Ben00000000002'), (3, 'Cy', 'cus_Cy000000000003');
    INSERT INTO invoices (id, user_id, patient_id, status, total, direct_debit, city) VALUES
        (1, 1, 1, 'paid', 50, 0, 'York'), (2, 1, 2, 'open', 80, 0, 'York'),
        (3, 1, 3, 'it''s $late' || char(27) || '[2J', 120, 0, 'Bath'), (4, 1, 1, 'open', 70, 1, 'Bath')";

const PLAIN: &str = "
    CREATE TABLE customers (id integer PRIMARY KEY, name text);
    CREATE TABLE invoices (id integer PRIMARY KEY, customer_id int, status text, total_cents int);
    INSERT INTO customers VALUES (1, 'Ada');
    INSERT INTO invoices VALUES (1, 1, 'paid', 5000), (2, 1, 'open', 8000)";

/// `billingctl source init` in a terminal of its own.
struct Terminal<'a> {
    shop: &'a Shop,
    screen: Process,
}

impl<'a> Terminal<'a> {
    /// `None`: skipped.
    fn start(shop: &'a Shop, flags: &str) -> Result<Option<Terminal<'a>>> {
        if !billing_testkit::require_command("script", &["--version"]) {
            return Ok(None);
        }
        if !shop.path("keys").exists() {
            run(Command::new("mkfifo").arg(shop.path("keys")))?.expect(0, &[])?;
        }
        let init = format!("exec \"$BILLINGCTL\" source init shop.db {flags}");
        let mut shell = Command::new("sh");
        shell
            .args(["-c", "exec script -qefc \"$0\" /dev/null <>keys", &init])
            .env("BILLINGCTL", binary("billingctl")?)
            .current_dir(&shop.folder);
        let screen = Process::start("screen", shell, &Output::File(shop.path("screen")))?;
        Ok(Some(Terminal { shop, screen }))
    }

    async fn answer(&mut self, question: &str, keys: &str) -> Result<()> {
        self.screen.wait_for_words(question).await?;
        Ok(fs::write(self.shop.path("keys"), keys)?)
    }
}

#[tokio::test]
#[ignore = "needs script"]
async fn the_dialogue_ends_with_a_command_that_writes_the_same_file() -> Result<()> {
    let shop = Shop::sqlite()?;
    shop.sql(PRACTICE).await?;
    let Some(mut terminal) = Terminal::start(&shop, "")? else {
        return Ok(());
    };
    for (question, keys) in [
        ("Which column names the customer who pays?", "9\nyes\n1\n"),
        ("Which values are to be charged?", "1\nz\na,b\n"),
        (r#""direct_debit" may be another way of paying"#, "1\n"),
        (r#"a) "city" is"#, "1\n"),
        ("Is that who pays?", "1\n"),
    ] {
        terminal.answer(question, keys).await?;
    }
    let shown = [r#"row "3", 120.00 EUR: "Cy""#];
    terminal.screen.expect_exit(0, &shown).await?;
    let screen = terminal.screen.printed();
    assert!(!screen.contains('\x1b'), "{screen:?}");
    assert_eq!(shop.owed()?, "2:8000:EUR 3:12000:EUR");

    let file = shop.read("billing.toml")?;
    shop.write_config("")?;
    let (_, rest) = screen
        .split_once("to repeat this: billingctl")
        .context("no command")?;
    let command = format!("\"$0\" {}", rest.lines().next().unwrap_or_default());
    let mut shell = Command::new("bash");
    shell.args(["-c", &command]).arg(binary("billingctl")?);
    run(shell.current_dir(&shop.folder))?.expect(0, &shown)?;
    assert_eq!(shop.read("billing.toml")?, file);
    assert!(file.contains("stripe_id FROM patients") && !file.contains("users"));

    shop.sql("UPDATE patients SET stripe_id = NULL").await?;
    shop.edit_mapping(
        " AS provider_customer",
        " AS provider_customer, 'pm_card_visa' AS payment_method",
    )?;
    let billing = Billing::start(&shop).await?;
    billing.charge_all(0, &[]).await?;
    assert_eq!(billing.charges().await?, "2:8000 3:12000");
    Ok(())
}

#[tokio::test]
#[ignore = "needs script"]
async fn a_clear_payer_is_confirmed_too_and_a_wrong_value_is_asked_again() -> Result<()> {
    let shop = Shop::sqlite()?;
    shop.sql(PLAIN).await?;
    let Some(mut terminal) = Terminal::start(&shop, "")? else {
        return Ok(());
    };
    terminal.answer("What is the currency", "1\nEURO\n").await?;
    terminal.answer("that does not work", "1\nEUR\n").await?;
    terminal.screen.wait_for_words("Is that who pays?").await?;
    assert!(!shop.path("billing.toml").exists());
    terminal.answer(r#"80.00 EUR: "Ada""#, "1\n").await?;
    let command = "--force --columns customer=customer_id --currency EUR";
    terminal.screen.expect_exit(0, &[command]).await
}

#[tokio::test]
#[ignore = "needs script"]
async fn an_interrupted_dialogue_leaves_the_file_as_it_was() -> Result<()> {
    for (key, code, words) in [("\x03", 130, ""), ("\x04", 2, "nothing was written")] {
        let shop = Shop::sqlite()?;
        shop.sql(PRACTICE).await?;
        shop.write_config("# mine")?;
        let Some(mut terminal) = Terminal::start(&shop, "--force")? else {
            return Ok(());
        };
        terminal.answer("who pays?", "1\n").await?;
        terminal.answer("are to be charged?", key).await?;
        terminal.screen.expect_exit(code, &[words]).await?;
        assert_eq!(shop.read("billing.toml")?, "# mine");
    }
    Ok(())
}

#[tokio::test]
#[ignore = "needs script"]
async fn a_new_run_offers_the_stored_answers() -> Result<()> {
    let shop = Shop::sqlite()?;
    shop.sql(PLAIN).await?;
    shop.source(&["init", "--currency=CHF", "--skip=customer_id=2"])?
        .expect(0, &[])?;
    // The command's own answer replaces the stored one.
    let Some(mut terminal) = Terminal::start(&shop, "--force --only customer_id=1")? else {
        return Ok(());
    };
    let question = "the file has these answers: --currency CHF";
    terminal.answer(question, "1\n").await?;
    terminal.answer("Is that who pays?", "1\n").await?;
    terminal.screen.expect_exit(0, &[]).await?;
    assert_eq!(shop.owed()?, "2:8000:CHF");
    Ok(())
}
