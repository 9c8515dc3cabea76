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
    let [key, value, suffix] = [41, 501, 23].map(|length| "x".repeat(length));
    let automatic = "automatic_payment_methods";
    let forms = format!(
        "{SUM}&receipt_email=ana                    receipt_email
         {SUM}&metadata[{key}]=1                    metadata
         {SUM}&metadata[note]={value}               metadata
         {SUM}&statement_descriptor_suffix={suffix} statement_descriptor_suffix
         {SUM}&{automatic}[enabled]=true&payment_method_types[]=card {automatic}"
    );
    client.check_invalid(PAYMENT_INTENTS, None, &forms).await;
}
