//! Finds news whose payment id or reference belongs to another invoice than the one that it names,
//! and has the ledger list both. `apply` cannot do that, because it reads no archive.

use billing_core::release::PLAIN_SUM;
use billing_core::{
    Actor, Command, IdempotencyKey, InvoiceId, Ledger, NoteCrossedNews, PaymentStatus, Reference,
    ReportPayment,
};
use tonic::Status;

use super::backend::Backend;
use super::failures::disk_failed;

/// One name seldom has more invoices, and one of them is enough to tell a person.
const INVOICES_PER_NAME_MAX: usize = 4;

impl Backend {
    /// Lists the invoices of crossed news. Call it before the news is recorded: the named invoice
    /// then has the payment's id too, and a repeat would find nothing.
    pub(super) async fn note_crossed_news(&self, news: &ReportPayment) -> Result<(), Status> {
        for other in self.other_invoices_of(news).await? {
            self.note(&other, news, &news.invoice).await?;
            // The ledger asks about such a success itself, unless that waits for its invoice.
            let is_asked = matches!(news.status, PaymentStatus::Succeeded { .. })
                && self
                    .read(true, |ledger| ledger.has_debt(&news.invoice))
                    .await?
                    .value;
            if !is_asked {
                self.note(&news.invoice, news, &other).await?;
            }
        }
        Ok(())
    }

    async fn note(
        &self,
        invoice: &InvoiceId,
        news: &ReportPayment,
        other: &InvoiceId,
    ) -> Result<(), Status> {
        let note = Command::NoteCrossedNews(Box::new(NoteCrossedNews {
            invoice: invoice.clone(),
            payment: news.payment.clone(),
            other_invoice: other.clone(),
        }));
        self.propose(Actor::ledger(), note, None).await?;
        Ok(())
    }

    /// Returns the invoices that have the news' payment id or reference in place of the named one.
    /// The usual webhook names what its invoice has in memory, and reads no disk.
    async fn other_invoices_of(&self, news: &ReportPayment) -> Result<Vec<InvoiceId>, Status> {
        let archivist = self.node.archivist();
        let search = |ledger: &Ledger| {
            archivist.follow_release(ledger);
            let names = names_in(news).filter(|_| ledger.release_in_use() >= PLAIN_SUM);
            let found: Vec<_> = names
                .map(|name| {
                    (
                        ledger.invoices_with_name(&name, INVOICES_PER_NAME_MAX),
                        name,
                    )
                })
                .filter(|(invoices, _)| !invoices.contains(&news.invoice))
                .collect();
            (found, ledger.archive_last())
        };
        let (found, last) = self.read(true, search).await?.value;
        let (mut found, names): (Vec<_>, Vec<_>) = found.into_iter().unzip();
        if last > 0 && !names.is_empty() {
            let search = archivist.invoices_with_names(names, last, INVOICES_PER_NAME_MAX);
            // News must not wait for an index. The leader still compares each payment that counts.
            let archived = search.await.map_err(disk_failed)?.unwrap_or_default();
            for (invoices, more) in found.iter_mut().zip(archived) {
                invoices.extend(more);
            }
        }
        found.retain(|invoices| !invoices.contains(&news.invoice));
        let mut others = found.concat();
        others.sort_unstable();
        others.dedup();
        Ok(others)
    }
}

/// Returns the payment's id and its reference, as the index has them.
fn names_in(news: &ReportPayment) -> impl Iterator<Item = Reference> {
    let reference = news.reference.as_ref().and_then(|text| {
        let name = match IdempotencyKey::parse(text.as_str()) {
            Ok(key) => key.reference(),
            Err(_) => text.as_str().to_ascii_uppercase(),
        };
        Reference::new(&name).ok()
    });
    [news.payment.clone()].into_iter().chain(reference)
}
