//! Description, receipt address, statement suffix, method types and metadata of a PaymentIntent.

use serde_json::json;

use crate::support::{PAYMENT_INTENTS, TestClient, VISA};

const SUM: &str = "amount=1500&currency=usd";

#[tokio::test]
async fn a_payment_intent_keeps_its_details_and_passes_them_to_its_charge() {
    let client = TestClient::new().await;
    let form = format!(
        "{SUM}&description=May&receipt_email=old@example.com&statement_descriptor_suffix=MAY\
         &payment_method_types[]=us_bank_account&metadata[plan]=gold"
    );
    let created = client.post(PAYMENT_INTENTS, &form).await;
    let id = created.text("/id");
    let excluded = client.confirm(id, VISA).await;
    let incompatible = "payment_intent_incompatible_payment_method";
    assert_eq!(excluded.refusal(), (400, incompatible));
    let undocumented = client.confirm(id, "description=June").await;
    assert_eq!(undocumented.refusal(), (400, "parameter_unknown"));

    let form = format!(
        "{VISA}&receipt_email=new@example.com&payment_method_types[0]=card&expand[]=latest_charge"
    );
    let paid = client.confirm(id, &form).await.body;
    assert_eq!(paid["payment_method_types"], json!(["card"]));
    for object in [&paid, &paid["latest_charge"]] {
        assert_eq!(object["description"], "May");
        assert_eq!(object["receipt_email"], "new@example.com");
        assert_eq!(object["statement_descriptor_suffix"], "MAY");
        assert_eq!(object["metadata"], json!({ "plan": "gold" }));
    }
}

#[tokio::test]
async fn details_beyond_stripes_limits_are_refused_by_name() {
    let client = TestClient::new().await;
    let long = |length| "x".repeat(length);
    for (param, form) in [
        ("receipt_email", "receipt_email=ana".to_owned()),
        ("metadata", format!("metadata[{}]=1", long(41))),
        ("metadata", format!("metadata[note]={}", long(501))),
        (
            "statement_descriptor_suffix",
            format!("statement_descriptor_suffix={}", long(23)),
        ),
        (
            "automatic_payment_methods",
            "automatic_payment_methods[enabled]=true&payment_method_types[]=card".to_owned(),
        ),
    ] {
        let form = format!("{SUM}&{form}");
        let refused = client.post(PAYMENT_INTENTS, &form).await;
        assert_eq!(refused.status, 400);
        assert_eq!(refused.text("/error/param"), param);
    }
}
