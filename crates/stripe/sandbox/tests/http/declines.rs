//! The reason of a decline in the response, on the PaymentIntent and on the charge.

use std::time::Duration;

use serde_json::{Value, json};

use crate::support::TestClient;

/// The fields of a decline. A field that Stripe omits is empty.
fn reasons(error: &Value) -> [&str; 4] {
    let fields = [
        "code",
        "decline_code",
        "advice_code",
        "network_decline_code",
    ];
    fields.map(|field| error[field].as_str().unwrap_or_default())
}

/// Each line has a name and the fields of its decline. `-` stands for an empty one.
fn table(lines: &str) -> impl Iterator<Item = (&str, [&str; 4])> {
    lines.trim().lines().map(|line| {
        let cells: Vec<_> = line
            .split_whitespace()
            .map(|cell| cell.trim_matches('-'))
            .collect();
        (cells[0], [cells[1], cells[2], cells[3], cells[4]])
    })
}

#[tokio::test]
async fn a_declined_card_has_stripes_codes_and_advice() {
    let client = TestClient::new().await;
    let cards = "
        visa_chargeDeclined                  card_declined    generic_decline    try_again_later   01
        visa_chargeDeclinedInsufficientFunds card_declined    insufficient_funds try_again_later   51
        visa_chargeDeclinedLostCard          card_declined    lost_card          do_not_try_again  41
        visa_chargeDeclinedStolenCard        card_declined    stolen_card        do_not_try_again  43
        chargeDeclinedExpiredCard            expired_card     expired_card       confirm_card_data 54
        chargeDeclinedIncorrectCvc           incorrect_cvc    incorrect_cvc      confirm_card_data N7
        chargeDeclinedProcessingError        processing_error processing_error   try_again_later   -";
    for (card, reason) in table(cards) {
        let intent = client.intent(card).await;
        let method = format!("payment_method=pm_card_{card}");
        let no = client.confirm(&intent, &method).await;
        assert_eq!(no.status, 402);
        let error = &no.body["error"];
        assert_eq!(reasons(error), reason, "{card}");
        let last = &error["payment_intent"]["last_payment_error"];
        assert_eq!(reasons(last), reason, "{card}");
        let charge = client.get_charge(no.text("/error/charge")).await;
        assert_eq!(
            [
                charge.text("/failure_code"),
                charge.text("/outcome/reason"),
                charge.text("/outcome/advice_code"),
                charge.text("/outcome/network_decline_code"),
            ],
            reason
        );
        assert_eq!(charge.text("/outcome/type"), "issuer_declined");
    }
}

#[tokio::test]
async fn a_returned_bank_debit_has_the_banks_reason() {
    let client = TestClient::with(|settings| settings.processing = Duration::from_millis(50)).await;
    let accounts = "
        insufficientFunds  insufficient_funds   insufficient_funds           - R01
        accountClosed      account_closed       bank_account_closed          - R02
        noAccount          no_account           bank_account_invalid_details - R03
        debitNotAuthorized debit_not_authorized debit_not_authorized         - R10";
    for (account, reason) in table(accounts) {
        let intent = client.intent(account).await;
        let method = format!("payment_method=pm_usBankAccount_{account}");
        let begun = client.confirm(&intent, &method).await;
        assert_eq!(begun.text("/status"), "processing");
        assert_eq!(begun.body["last_payment_error"], json!(null));
        client.wait_for_charges(account, &["failed"]).await;
        let returned = client.get(&format!("/v1/payment_intents/{intent}")).await;
        assert_eq!(returned.text("/status"), "requires_payment_method");
        let error = &returned.body["last_payment_error"];
        assert_eq!(reasons(error), reason, "{account}");
        assert_eq!(error["charge"], returned.body["latest_charge"]);
    }
}
