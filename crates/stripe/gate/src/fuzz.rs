//! Fuzz targets for the bytes that a gate reads: a provider's responses, the profiles and the key
//! file. Each target is a function of bytes that panics if the decoder breaks a promise. The tests
//! below and cargo-fuzz call them.

use std::sync::LazyLock;

use billing_types::{
    AmountMinor, Bill, Currency, CustomerId, IdempotencyKey, InvoiceId, ObjectId, Priority,
    WallTime,
};

use crate::http::HttpResponse;
use crate::payers::Payer;
use crate::profile::{Profile, SHIPPED};
use crate::provider::ProviderCall::{Money, Safe};
use crate::provider::{
    self, CallContext, ChargeParams, MoneyCall, PaymentsQuery, Provider, ProviderAnswer, SafeCall,
};
use crate::secret::SecretKey;
use crate::transactions::TransactionsQuery;
use crate::webhooks::WebhookSecrets;

const AMOUNT: u64 = 1_500;

/// Built once, so that the memory for parsing the profiles does not count as that of a response.
static PROVIDERS: LazyLock<[Box<dyn Provider>; 2]> = LazyLock::new(|| {
    ["stripe", "stripe-charges"].map(|name| {
        let profile = Profile::named(name, SHIPPED).expect("it is shipped");
        provider::for_profile(name, &profile, None).expect("it is shipped")
    })
});

/// Returns the parameters of a charge of `AMOUNT`. The targets interpret every response as the
/// answer to such a charge.
pub(crate) fn charge(provider: &dyn Provider, invoice: &str, currency: &str) -> ChargeParams {
    let bill = Bill {
        invoice: InvoiceId::new(invoice).expect("an id"),
        customer: CustomerId::new("ana").expect("an id"),
        amount: AmountMinor::new(AMOUNT).expect("an amount"),
        currency: Currency::new(currency).expect("a currency"),
        due_at: WallTime(0),
        priority: Priority::default(),
    };
    let payer = Payer {
        provider_customer: None,
        payment_method: "pm_card_visa".to_owned(),
    };
    provider.params(&bill, &payer).expect("it can be made")
}

/// Interprets the bytes as the response to each call. Promise: `Charged` only for status 200. If it
/// names the requested object, it has the requested currency. `Refused` only for 200, 400 and 402.
/// The text of `Unclear` can be shortened to the ledger's limit.
pub fn answer(bytes: &[u8]) {
    let object = ObjectId::new("pi_1").expect("an id");
    let key = IdempotencyKey::parse("main.1.inv-1").expect("a key");
    let query = PaymentsQuery {
        customer: "cus_1".to_owned(),
        created_from: 0,
        created_to: None,
        after: None,
        size: 100,
    };
    for provider in PROVIDERS.iter() {
        for currency in ["USD", "JPY", "KWD", "ISK"] {
            let charge = charge(provider.as_ref(), "inv-1", currency);
            let context = CallContext {
                charge: &charge,
                key: Some(&key),
            };
            for call in [
                Money(MoneyCall::CreateObject),
                Money(MoneyCall::ConfirmObject(&object)),
                Money(MoneyCall::ChargeByKey),
                Safe(SafeCall::FindByKey),
                Safe(SafeCall::FindPayments(
                    std::slice::from_ref(&key.invoice),
                    100,
                )),
                Safe(SafeCall::ListPayments(&query)),
                Safe(SafeCall::ListDirectCharges(&query)),
                Safe(SafeCall::DefaultMethod("cus_1")),
                Safe(SafeCall::ReadTransactions(&TransactionsQuery::Charge(
                    "ch_1".to_owned(),
                ))),
                Safe(SafeCall::ReadTransactions(&TransactionsQuery::Charge(
                    "pi_1".to_owned(),
                ))),
            ] {
                for status in [200, 302, 400, 402, 500] {
                    let response = HttpResponse::with(status, bytes);
                    let answer = provider.interpret(call, context, &response);
                    check_answer(&answer, status, currency);
                }
            }
        }
    }
}

fn check_answer(answer: &ProviderAnswer, status: u16, currency: &str) {
    match answer {
        ProviderAnswer::Charged(charged) => {
            assert_eq!(status, 200);
            let reported = charged.currency.map(|currency| currency.to_string());
            // A charge without an object may report any currency, which the ledger then compares.
            assert!(reported.is_some_and(
                |reported| reported == currency || charged.reference.as_str() != "pi_1"
            ));
        }
        ProviderAnswer::Unclear(why) => {
            assert!(
                why.is_empty() || provider::bounded_detail(why).is_some() || why.trim().is_empty()
            );
        }
        ProviderAnswer::Refused(_) => assert!(matches!(status, 200 | 400 | 402)),
        _ => {}
    }
}

/// Reads the bytes as a TOML file of provider profiles. Promise: if an accepted profile's provider
/// keeps idempotency keys, it keeps them for longer than a request with one can arrive.
pub fn profiles(bytes: &[u8]) {
    let Ok(text) = std::str::from_utf8(bytes) else {
        return;
    };
    for name in ["stripe", "manual"] {
        match Profile::named(name, text) {
            Ok(profile) => {
                let together = profile.valid_for.saturating_add(profile.in_flight_max);
                assert!(!profile.keeps_keys() || together < profile.key_retention);
            }
            Err(error) => assert!(!error.to_string().is_empty()),
        }
    }
}

/// Reads the bytes as a secret key. Promise: an accepted key is a valid header, and `Debug` hides
/// it.
pub fn secret(bytes: &[u8]) {
    let Ok(text) = std::str::from_utf8(bytes) else {
        return;
    };
    match SecretKey::new(text) {
        Ok(key) => {
            assert!(key.authorization("Bearer {key}").is_ok());
            assert!(format!("{key:?}").contains("redacted"));
        }
        Err(error) => assert!(!error.to_string().is_empty()),
    }
}

/// Reads the bytes as a webhook's signature header and as its body. Promise: no signature is valid
/// without the secret, and no body makes the reader panic.
pub fn webhook(bytes: &[u8]) {
    let secrets = WebhookSecrets::new("whsec_a").expect("a secret");
    let header = String::from_utf8_lossy(bytes);

    for format in PROVIDERS.iter().filter_map(|provider| provider.webhooks()) {
        assert!(format.verify(&secrets, &header, b"{}", 1).is_err());
        drop(format.read(bytes));
    }
}

/// A fuzz target. It panics if a decoder breaks a promise.
pub type Body = fn(&[u8]);

/// All fuzz targets by name.
pub const BODIES: &[(&str, Body)] = &[
    ("gate_answer", answer),
    ("gate_profiles", profiles),
    ("gate_secret", secret),
    ("gate_webhook", webhook),
];

#[cfg(test)]
mod tests {
    use billing_testkit::fuzz::{CountingAllocator, Decoder, Memory};

    use super::*;

    #[global_allocator]
    static ALLOCATOR: CountingAllocator = CountingAllocator;

    fn intent(status: &str) -> String {
        format!(
            r#"{{"id":"pi_1","object":"payment_intent","amount":1500,"amount_received":1500,"currency":"usd","status":"{status}",
            "last_payment_error":{{"type":"card_error","code":"card_declined","decline_code":"lost_card","message":"no"}}}}"#
        )
    }

    #[test]
    fn no_response_proves_another_charge() {
        LazyLock::force(&PROVIDERS);
        let decline = r#"{"error":{"type":"card_error","code":"card_declined","decline_code":"insufficient_funds","message":"no \u00e9"}}"#;
        let seeds = [
            intent("succeeded"),
            intent("processing").replace("usd", "jpy"),
            intent("succeeded")
                .replace("usd", "kwd")
                .replace("1500", "15000"),
            intent("requires_payment_method")
                .replace("usd", "isk")
                .replace("1500", "150000"),
            decline.to_owned(),
        ]
        .map(String::into_bytes);
        let decoder = Decoder {
            name: "gate_answer",
            seeds: &seeds,
            words: &[
                b"{",
                b"[",
                b"[[[[[[[[[[[[[[[[",
                b"}",
                b"null",
                b"-1",
                b"1e999",
                b"18446744073709551615",
                b"\\u0000",
                b"\"",
                b"\\ud800",
                b"\xc3\xa9",
                b"pi_1",
                b"succeeded",
                b"\x7f",
                b"true",
            ],
            memory: Memory {
                fixed: 64 * 1024,
                per_byte: 64,
            },
        };
        decoder.check(answer);
    }

    #[test]
    fn no_accepted_profile_contradicts_itself() {
        let decoder = Decoder {
            name: "gate_profiles",
            seeds: &[SHIPPED.into()],
            words: &[
                b"[",
                b"[[",
                b"{",
                b"= [[[[[[[[[[[",
                b"\"\"\"",
                b"[stripe]\n",
                b"[manual]\n",
                b"valid_for = \"",
                b"18446744073709551615s\"",
                b"\"0s\"",
                b"true",
                b"-1",
                b"\xc3\xa9",
                b"584542046090y",
            ],
            memory: Memory {
                fixed: 256 * 1024,
                per_byte: 256,
            },
        };
        decoder.check(profiles);
    }

    #[test]
    fn no_accepted_key_breaks_a_header_or_is_shown() {
        let decoder = Decoder {
            name: "gate_secret",
            seeds: &[b" sk_test_abc\n".to_vec(), b"rk_live_x".to_vec()],
            words: &[b"sk_live_", b"\n", b" ", b"\0", b"\xc3\xa9"],
            memory: Memory {
                fixed: 1_024,
                per_byte: 8,
            },
        };
        decoder.check(secret);
    }

    #[test]
    fn no_webhook_is_valid_without_the_secret() {
        LazyLock::force(&PROVIDERS);
        let seeds = [
            "t=1,v1=00ff,v0=00",
            r#"{"id":"evt_1","type":"charge.succeeded","livemode":false,"data":{"object":{
            "id":"ch_1","amount":1500,"currency":"isk","status":"succeeded",
            "metadata":{"invoice_id":"inv-1","idempotency_key":"main.1.inv-1"}}}}"#,
            r#"{"id":"evt_2","type":"charge.dispute.closed","livemode":false,"data":{"object":{
            "id":"du_1","amount":1,"charge":"ch_1","payment_intent":"pi_1","reason":"general",
            "status":"lost"}}}"#,
        ];
        let decoder = Decoder {
            name: "gate_webhook",
            seeds: &seeds.map(Vec::from),
            words: &[b",v1=", b"t=", b"null", b"18446744073709551615", b"[[[["],
            memory: Memory {
                fixed: 64 * 1024,
                per_byte: 256,
            },
        };
        decoder.check(webhook);
    }
}
