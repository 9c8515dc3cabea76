//! Keeps a clerk's news about money from counting as `checked`, which is newer than all other news.
//!
//! The node that receives the request does this, because the ledger knows no roles.

use billing_access::Role;
use billing_core::{Command, PaymentStatus, ReportPayment, ReportPaymentOfDay, TimeRange};

use super::caller::Caller;

impl Caller {
    /// Makes checked news about money ordinary news, unless this caller is an operator. Call it
    /// after the check of roles, which refuses checked news from all but operators and clerks.
    pub fn limit_checked_news(&self, command: Command) -> Command {
        let is_operator = self
            .principal()
            .is_none_or(|principal| principal.roles().contains(&Role::Operator));
        match command {
            Command::ReportPayment(news) if news.is_checked && !is_operator => {
                news_of_clerk(*news, None)
            }
            Command::ReportPaymentOfDay(report) if report.news.is_checked && !is_operator => {
                news_of_clerk(report.news, Some(report.day))
            }
            // It is always a refund.
            Command::ReportNews(mut report) if !is_operator => {
                report.news.is_checked = false;
                Command::ReportNews(report)
            }
            other => other,
        }
    }
}

/// Returns the command for news that a clerk has sent as checked. It is not refused, because
/// released programs send it.
fn news_of_clerk(mut news: ReportPayment, mut day: Option<TimeRange>) -> Command {
    match news.status {
        // These are a person's answers about a running debit, as "not charged" is about an attempt.
        // Ordinary news cannot answer, because unclear dates are why the ledger asks.
        PaymentStatus::Pending { .. } | PaymentStatus::Failed(_) => {}
        PaymentStatus::Returned(_) | PaymentStatus::Refunded(_) => news.is_checked = false,
        // With a date before a return, the ledger would ignore that the money is back, and a retry
        // would charge it again. Without a date, the ledger asks a person.
        PaymentStatus::Succeeded { .. } | PaymentStatus::Reversed(_) => {
            news.is_checked = false;
            news.at = None;
            day = None;
        }
    }
    match day {
        Some(day) => Command::ReportPaymentOfDay(Box::new(ReportPaymentOfDay { news, day })),
        None => Command::ReportPayment(Box::new(news)),
    }
}
