//! Finds news whose payment id or reference belongs to another invoice than the one that it names,
//! and has the ledger list both. `apply` cannot do that, because it reads no archive.

use std::sync::Arc;

use billing_core::release::PLAIN_SUM;
use billing_core::{
    Actor, ArchivedInvoice, Command, IdempotencyKey, InvoiceId, Ledger, LedgerId, Listing,
    NoteCrossedNews, PaymentStatus, Reference, ReportPayment,
};
use tonic::Status;

use super::backend::Backend;
use super::failures::disk_failed;

/// One name seldom has more invoices, and one of them is enough to tell a person.
const INVOICES_PER_NAME_MAX: usize = 4;

/// The invoice that news names.
struct NamedInvoice {
    ledger_id: LedgerId,
    /// Empty for an unknown invoice.
    listing: Arc<Listing>,
    is_archived: bool,
}

impl Backend {
    /// Lists the invoices of crossed news. Call it before the news is recorded: the named invoice
    /// then has the payment's id too, and a repeat would find nothing.
    pub(super) async fn note_crossed_news(&self, news: &ReportPayment) -> Result<(), Status> {
        let Some(named) = self.named_invoice(&news.invoice).await? else {
            return Ok(());
        };
        // The usual webhook names what its invoice has, and needs no index.
        let unknown: Vec<_> = names_in(news)
            .filter(|name| {
                !named
                    .listing
                    .has_name(&named.ledger_id, &news.invoice, name)
            })
            .collect();
        if unknown.is_empty() {
            return Ok(());
        }
        // The ledger asks about such a success itself, unless that waits for its invoice. An archived
        // invoice may have had the payment first, without its id, and then only the other is asked.
        let is_asked = matches!(news.status, PaymentStatus::Succeeded { .. })
            && named.listing.customer().is_some()
            && !named.is_archived;
        for other in self.other_invoices_with(unknown, &news.invoice).await? {
            self.note(&other, news, &news.invoice).await?;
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

    /// Reads the invoice from the memory or the archive. None: the ledger cannot note crossed news
    /// yet.
    async fn named_invoice(&self, id: &InvoiceId) -> Result<Option<NamedInvoice>, Status> {
        let look = |ledger: &Ledger| {
            let is_upgraded = ledger.release_in_use() >= PLAIN_SUM;
            let ledger_id = ledger.ledger_id().filter(|_| is_upgraded)?.clone();
            Some((ledger_id, ledger.listing(id), ledger.archived_number(id)))
        };
        let Some((ledger_id, mut listing, archived)) = self.read(true, look).await?.value else {
            return Ok(None);
        };
        if let Some(number) = archived {
            let records = self.node.peer_archives().records([number].into()).await;
            for found in records.map_err(disk_failed)? {
                listing = ArchivedInvoice::listing(&found.record).map(|(.., found)| found.into());
            }
        }
        Ok(Some(NamedInvoice {
            ledger_id,
            listing: listing.unwrap_or_default(),
            is_archived: archived.is_some(),
        }))
    }

    /// Returns the invoices that have one of these names in place of the `named` one.
    async fn other_invoices_with(
        &self,
        names: Vec<Reference>,
        named: &InvoiceId,
    ) -> Result<Vec<InvoiceId>, Status> {
        let archivist = self.node.archivist();
        let search = |ledger: &Ledger| {
            archivist.follow_release(ledger);
            let search = |name| ledger.invoices_with_name(name, INVOICES_PER_NAME_MAX);
            let found: Vec<_> = names.iter().map(search).collect();
            (found, ledger.archive_last())
        };
        let (mut found, last) = self.read(true, search).await?.value;
        if last > 0 {
            let search = archivist.invoices_with_names(names, last, INVOICES_PER_NAME_MAX);
            // News must not wait for an index. The leader still compares each payment that counts.
            let archived = search.await.map_err(disk_failed)?.unwrap_or_default();
            for (invoices, more) in found.iter_mut().zip(archived) {
                invoices.extend(more);
            }
        }
        found.retain(|invoices| !invoices.contains(named));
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
