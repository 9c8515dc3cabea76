//! Reads answers that were recorded from Stripe with the gate's parsers, and compares the sandbox's
//! answers with them. `STRIPE_RECORDINGS` names their folder. `recordings.toml` has the situations.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use billing_env::Env;
use billing_sandbox::{SandboxHandle, Settings};
use http_body_util::BodyExt;
use serde::Deserialize;
use serde_json::{Value, json};

use crate::http::HttpResponse;
use crate::profile::{Profile, SHIPPED};
use crate::provider::ProviderCall::{Money, Safe};
use crate::provider::{
    CallContext, MoneyCall, ProviderAnswer, ProviderCall, SafeCall, for_profile,
};
use crate::transactions::{
    PageQuery, ReturnKind, TransactionList, TransactionsAnswer, TransactionsQuery,
};

#[derive(Deserialize)]
struct Table {
    fields: BTreeSet<String>,
    present: BTreeSet<String>,
    situations: BTreeMap<String, Situation>,
}

#[derive(Deserialize)]
struct Situation {
    steps: Vec<String>,
    reads: String,
    #[serde(default)]
    differs: Vec<String>,
}

/// The form of a recording.
#[derive(Default, Deserialize)]
struct Answer {
    status: u16,
    headers: BTreeMap<String, String>,
    body: Value,
}

impl Table {
    fn load() -> Table {
        toml::from_str(include_str!("recordings.toml")).expect("a table")
    }

    /// Returns the path and the value of each compared field.
    fn facts(&self, answer: &Answer) -> BTreeSet<(String, String)> {
        let mut facts = BTreeSet::from([("HTTP".to_owned(), answer.status.to_string())]);
        let retry = answer.headers.get("stripe-should-retry");
        facts.extend(retry.map(|value| ("/should-retry".to_owned(), value.clone())));
        let mut open = vec![(String::new(), "", &answer.body)];
        while let Some((path, name, value)) = open.pop() {
            match value {
                Value::Null => {}
                Value::Array(items) => {
                    let items = items.iter().enumerate();
                    open.extend(items.map(|(nth, item)| (format!("{path}/{nth}"), name, item)));
                }
                Value::Object(fields) => {
                    let names = self.fields.union(&self.present);
                    let read = names.filter_map(|name| Some((name.as_str(), fields.get(name)?)));
                    open.extend(read.map(|(name, field)| (format!("{path}/{name}"), name, field)));
                }
                _ if self.present.contains(name) => facts.extend([(path, "present".to_owned())]),
                _ => facts.extend([(path, value.to_string())]),
            }
        }
        facts
    }
}

async fn sandbox_answer(situation: &Situation) -> Answer {
    let settings = Settings {
        processing: Duration::from_hours(1),
        ..Settings::default()
    };
    let sandbox = SandboxHandle::new(Env::real(), settings).expect("a sandbox");
    let mut key = "sk_test_recordings";
    let mut answer = Answer::default();
    let mut ids = BTreeMap::<String, String>::new();
    for step in &situation.steps {
        if let Some(other) = step.strip_prefix("KEY ") {
            key = other;
            continue;
        }
        let fill = |step: String, (name, id): (&String, &String)| step.replace(name, id);
        let step = ids.iter().fold(step.clone(), fill);
        let mut words = step.split(' ');
        let [method, path, form] = [(); 3].map(|()| words.next().unwrap_or_default());
        let request = http::Request::builder()
            .method(method)
            .uri(path)
            .header("authorization", format!("Bearer {key}"))
            .body(form.to_owned().into());
        let response = sandbox.answer(request.expect("a request")).await;
        let (parts, body) = response.expect("a response").into_parts();
        let body = body.collect().await.expect("a body").to_bytes();
        let headers = parts
            .headers
            .iter()
            .filter_map(|(name, value)| Some((name.to_string(), value.to_str().ok()?.into())));
        answer = Answer {
            status: parts.status.as_u16(),
            headers: headers.collect(),
            body: serde_json::from_slice(&body).expect("JSON"),
        };
        for pointer in ["/id", "/latest_charge", "/error/charge"] {
            let id = answer.body.pointer(pointer).and_then(Value::as_str);
            ids.extend(
                id.and_then(|id| Some((format!("{{{}}}", id.split_once('_')?.0), id.into()))),
            );
        }
    }
    answer
}

/// Wraps an answer into a list with each `payment_intent` expanded, which is how the gate reads
/// transactions.
fn as_page(body: &Value) -> Value {
    let mut items = body["data"]
        .as_array()
        .cloned()
        .unwrap_or(vec![body.clone()]);
    for item in items
        .iter_mut()
        .filter(|item| item["payment_intent"].is_string())
    {
        item["payment_intent"] = json!({ "id": item["payment_intent"], "metadata": {} });
    }
    json!({ "data": items, "has_more": body["has_more"] == true })
}

/// Describes what the gate concludes from the answer. The first word of `name` says which call of
/// the gate would get it.
fn gate_reads(name: &str, answer: &Answer) -> String {
    let profile = Profile::named("stripe", SHIPPED).expect("shipped");
    let stripe = for_profile("stripe", &profile, None).expect("a provider");
    let response = |body: &Value| HttpResponse::with(answer.status, body.to_string());
    let read = |call: ProviderCall<'_>, body: &Value| {
        describe(stripe.interpret(call, CallContext::NO_CHARGE, &response(body)))
    };
    let transactions = |query, body: &Value| read(Safe(SafeCall::ReadTransactions(&query)), body);
    let body = &answer.body;
    let message = stripe.hints(&response(body)).message;
    let list = match (name.split('-').next().unwrap_or(name), answer.status) {
        _ if stripe.hints(&response(body)).object_locked => return "locked".to_owned(),
        (_, 401) if message.is_some_and(|message| message.as_str().contains("Invalid API Key")) => {
            return "turned away".to_owned();
        }
        ("charge" | "charges", 200) => TransactionList::Charges,
        ("dispute", 200) => TransactionList::Returns(ReturnKind::Dispute),
        ("refund", 200) => TransactionList::Returns(ReturnKind::Refund),
        ("charge", _) => return transactions(TransactionsQuery::Charge("ch_1".to_owned()), body),
        ("customer", _) => return read(Safe(SafeCall::DefaultMethod("cus_1")), body),
        _ => {
            let id = body["id"]
                .as_str()
                .unwrap_or("pi_1")
                .parse()
                .expect("an id");
            return read(Money(MoneyCall::ConfirmObject(&id)), body);
        }
    };
    if list == TransactionList::Charges {
        let page = json!({ "data": body.get("data").unwrap_or(&json!([body])), "has_more": false });
        let before_a_charge = read(Safe(SafeCall::FindDirectCharges(&[], 100)), &page);
        assert_eq!(before_a_charge, "Payments", "{name}");
    }
    let query = PageQuery {
        list,
        ..PageQuery::FIRST
    };
    transactions(TransactionsQuery::Page(query), &as_page(body))
}

fn describe(answer: ProviderAnswer) -> String {
    match answer {
        ProviderAnswer::Refused(refusal) if refusal.by_bank => {
            format!("declined {} {:?}", refusal.code, refusal.retry)
        }
        ProviderAnswer::Refused(refusal) => {
            format!("rejected {} {:?}", refusal.code, refusal.retry)
        }
        ProviderAnswer::Charged(charged) => {
            format!("Charged {}", charged.amount.expect("an amount").get())
        }
        ProviderAnswer::Transactions(TransactionsAnswer::Page(page)) => {
            let charges = page.charges.iter().map(|charge| {
                format!(
                    "{:?} {}-{}",
                    charge.state, charge.amount_minor, charge.refunded_minor
                )
            });
            let returns = page
                .returns
                .iter()
                .map(|returned| format!("{:?} {}", returned.state, returned.amount_minor));
            charges.chain(returns).collect::<Vec<_>>().join(", ")
        }
        ProviderAnswer::Unclear(_) | ProviderAnswer::DefaultMethod(None) => format!("{answer:?}"),
        _ => format!("{answer:?}")
            .chars()
            .take_while(char::is_ascii_alphabetic)
            .collect::<String>(),
    }
}

/// Returns a message if the gate reads the answer differently than the table says.
fn misread(name: &str, situation: &Situation, answer: &Answer) -> Option<String> {
    let read = gate_reads(name, answer);
    (read != situation.reads).then(|| format!("{name}: the gate reads {read}"))
}

#[tokio::test]
async fn the_gate_reads_the_sandboxs_answer_in_each_situation() {
    let mut wrong = Vec::new();
    for (name, situation) in &Table::load().situations {
        wrong.extend(misread(name, situation, &sandbox_answer(situation).await));
    }
    assert!(wrong.is_empty(), "{}", wrong.join("\n"));
}

#[tokio::test]
#[ignore = "needs recordings of Stripe"]
async fn the_gate_reads_each_recording_and_the_sandbox_answers_alike() -> std::io::Result<()> {
    let Some(folder) = std::env::var_os("STRIPE_RECORDINGS").filter(|folder| !folder.is_empty())
    else {
        billing_testkit::report_skipped("the folder of Stripe's answers in STRIPE_RECORDINGS");
        return Ok(());
    };
    let mut table = Table::load();
    let mut wrong = Vec::new();
    for file in std::fs::read_dir(folder)? {
        let file = file?;
        let file_name = file.file_name().to_string_lossy().into_owned();
        let Some(name) = file_name.strip_suffix(".json") else {
            continue;
        };
        let situation = table
            .situations
            .remove(name)
            .unwrap_or_else(|| panic!("recordings.toml lacks {name}"));
        let recorded: Answer = serde_json::from_slice(&std::fs::read(file.path())?)?;
        wrong.extend(misread(name, &situation, &recorded));

        let stripes = table.facts(&recorded);
        let ours = table.facts(&sandbox_answer(&situation).await);
        let mut differences: Vec<_> = stripes.symmetric_difference(&ours).collect();
        for known in &situation.differs {
            let named =
                differences.extract_if(.., |(path, _)| path.ends_with(&format!("/{known}")));
            wrong.extend((named.count() == 0).then(|| format!("{name}: {known} does not differ")));
        }
        for fact in differences {
            let side = if ours.contains(fact) {
                "the sandbox"
            } else {
                "Stripe"
            };
            wrong.push(format!("{name}: only {side} has {} {}", fact.0, fact.1));
        }
    }
    wrong.extend(
        table
            .situations
            .keys()
            .map(|name| format!("{name}: no recording")),
    );
    assert!(wrong.is_empty(), "{}", wrong.join("\n"));
    Ok(())
}
