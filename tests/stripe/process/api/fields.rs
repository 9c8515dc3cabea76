//! A wrong field of a JSON body is named, and the answer states its rule.

use super::*;

/// The call, the fields that follow `{`, and the beginning of `detail`.
const CASES: &str = r#"
    charge | "amount_minor":49.00             | amount_minor must be a whole number of minor units, such as 4900 for 49.00 EUR
    charge | "amount_minor":"4900"            | amount_minor must be a whole number of minor units
    charge | "amount_minor":-1                | amount_minor must be a whole number of minor units
    charge | "amount_minor":1e3               | amount_minor must be a whole number of minor units
    charge | "amount_minor":1e999             | amount_minor must be a whole number of minor units
    charge | "amount_minor":null              | amount_minor must be a whole number of minor units
    charge | "amount_minor":49,00             | the body is not valid JSON
    charge | "amount_minor":1,"amount_minor":1 | amount_minor is given twice
    charge | "currency":"EUR"                 | amount_minor is missing, and must be a whole number of minor units
    charge | "amount":4900                    | amount is not a field of this call: send amount_minor
    charge | "customer_id":"cus_42"           | customer_id is not a field of this call: send customer,
    charge | "colour":1                       | colour is not a field of this call, which takes `amount_minor`, `currency`
    charge | "currency":978                   | currency must be a string with an ISO 4217 code
    charge | "customer":42                    | customer must be a string
    charge | "payment_method":{}              | payment_method must be a string
    charge | "mandate":1                      | mandate must be a string
    charge | "description":[]                 | description must be a string
    charge | "receipt_email":true             | receipt_email must be a string
    charge | "statement_descriptor_suffix":1  | statement_descriptor_suffix must be a string
    charge | "metadata":[]                    | metadata must be an object
    charge | "metadata":{"order":7}           | metadata.order must be a string
    charge | "retries":3                      | retries must be "schedule" or "caller"
    charge | "retries":"never"                | retries must be "schedule" or "caller"
    charge | "after_attempt":"1"              | after_attempt must be a whole number
    charge | "amount_minor":1,"currency":"EUR","customer":"c","after_attempt":0 | after_attempt must be 1
    debt   | "amount_minor":0,"currency":"EUR","customer":"c" | amount_minor must be 1..=1000000000000: a whole number of minor units
    debt   | "amount_minor":49.00             | amount_minor must be a whole number of minor units
    debt   | "amount_minor":1,"currency":"EUR" | customer is missing
    debt   | "replaces_revision":-1           | replaces_revision must be a whole number
    credit | "amount_minor":"10"              | amount_minor must be a whole number of minor units
    credit | "kind":"refund"                  | kind must be "transfer" or "credit_note"
    credit | "date":20261201                  | date must be a string with a day
    credit | "even_if_paid":"yes"             | even_if_paid must be true or false
    credit | "kind":"transfer","amount_minor":1,"currency":"EUR","even_if_paid":true | even_if_paid is only for a credit note
    credit | "customer_id":"cus_42"           | customer_id is not a field of this call, which takes `kind`"#;

#[tokio::test]
async fn a_wrong_field_is_named_with_its_unit() -> Result<()> {
    let test = TestBed::start(&[]).await?;
    for case in CASES.trim().lines() {
        let cells: Vec<_> = case.split('|').map(str::trim).collect();
        let line = match cells[0] {
            "charge" => "POST /v1/invoices/inv-1/charge",
            "debt" => "PUT /v1/invoices/inv-1",
            _ => "PUT /v1/invoices/inv-1/credits/t-1",
        };
        let request = Request::new(line).body("application/json", &format!("{{{}}}", cells[1]));
        let refusal = json!({"code": "invalid_request", "next_step": "fix_request"});
        let problem = test.send(request).await?.is(400, refusal);
        let detail = problem["detail"].as_str().context("no detail")?;
        assert!(detail.starts_with(cells[2]), "{case}\n{detail}");
    }
    test.call("GET /v1/invoices/inv-1")
        .await?
        .is(404, json!({}));
    Ok(())
}
