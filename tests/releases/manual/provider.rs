//! A payment provider without idempotency keys, so each request takes money.

use std::sync::{Arc, Mutex};

use anyhow::Result;
use billing_testkit::harness::own_charges::{
    ProviderBooks,
    provider::{Action, Call, serve},
};
use serde_json::json;
use tokio::{net::TcpListener, sync::mpsc, task::JoinSet};

const CALLS_QUEUED_MAX: usize = 16;

/// The provider's server, which ends when it is dropped. It loses its reply to each charge of an
/// invoice whose id begins with `lost`.
pub struct Provider {
    pub url: String,
    books: Arc<Mutex<ProviderBooks>>,
    _tasks: JoinSet<()>,
}

impl Provider {
    pub async fn start() -> Result<Provider> {
        let listener = TcpListener::bind("127.0.0.1:0").await?;
        let url = format!("http://{}", listener.local_addr()?);
        let books = Arc::new(Mutex::new(ProviderBooks::default()));
        let (sender, calls) = mpsc::channel(CALLS_QUEUED_MAX);
        let mut tasks = JoinSet::new();
        tasks.spawn(serve(listener, 0, sender));
        tasks.spawn(answer(calls, books.clone()));
        Ok(Provider {
            url,
            books,
            _tasks: tasks,
        })
    }

    pub fn books(&self) -> ProviderBooks {
        self.books.lock().expect("no panic").clone()
    }
}

async fn answer(mut calls: mpsc::Receiver<Call>, books: Arc<Mutex<ProviderBooks>>) {
    while let Some(call) = calls.recv().await {
        let mut books = books.lock().expect("no panic");
        let body = match call.action {
            Action::Charge(charge) => {
                let loses_reply = charge.invoice_id.starts_with("lost");
                let id = books.charge(charge, false);
                if loses_reply {
                    continue;
                }
                json!({"id": id, "status": "succeeded"})
            }
            Action::Search(reference) => books.search(&reference),
            Action::SearchInvoice(id) => books.search_invoice(&id),
            Action::ListReturns => json!({"returns": []}),
        };
        // The caller may have given up.
        let _ = call.answer.send((200, body));
    }
}
