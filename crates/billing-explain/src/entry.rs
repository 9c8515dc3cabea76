//! Turns an entry that an operator has typed into a request, for `billingctl` and the web UI.
//! Refuses what the ledger would ignore, cut down, or refuse in terms of its API.

use std::fmt;

use billing_proto::v1::{CorrectAction, EntryKind, RecordAction, RecordEntryRequest};
use billing_types::{Currency, OutOfBounds, Reference};
use jiff::{Timestamp, ZonedDateTime, tz::TimeZone};

use crate::balance::entry_amount;
use crate::facts::InvoiceFacts;
use crate::slips::may_have_come_on;
use crate::typed::{BadTime, TimeArg, typed_amount};

/// An entry as the operator has typed it.
pub struct TypedEntry<'a> {
    pub kind: EntryKind,
    pub reference: &'a str,
    /// None: all that is open.
    pub amount: Option<&'a str>,
    /// None: now.
    pub date: Option<TimeArg>,
    /// For a refund or a return: the payment's reference.
    pub payment: &'a str,
}

/// Why a typed entry or amount is refused.
#[derive(Debug)]
pub enum Mistake {
    Reference(OutOfBounds),
    /// Neither the invoice nor the amount names a currency.
    NoCurrency,
    Amount(String),
    Date(BadTime),
    FutureDate(Timestamp),
    /// The entry was struck or undone. Only a confirmed correction brings it back.
    Struck {
        reference: String,
    },
    Recorded {
        reference: String,
        amount: String,
    },
    /// A transfer with this reference and amount has come on another day.
    OtherDay {
        reference: String,
    },
    CreditAboveOpen {
        credit: String,
        open: String,
    },
    RefundAboveKept {
        payment: String,
    },
}

impl fmt::Display for Mistake {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Reference(error) => write!(f, "reference must be {}", error.bound),
            Self::NoCurrency => f.write_str("the currency of the invoice is not known yet"),
            Self::Amount(what) => f.write_str(what),
            Self::Date(error) => write!(f, "date: {error}"),
            Self::FutureDate(at) => write!(
                f,
                "date is in the future: {}",
                crate::text::date(&at.to_string())
            ),
            Self::Struck { reference } => write!(f, "{reference} was struck or undone"),
            Self::Recorded { reference, amount } => {
                write!(f, "{reference} is recorded already, with {amount}")
            }
            Self::OtherDay { reference } => {
                write!(f, "{reference} is recorded already, for another day")
            }
            Self::CreditAboveOpen { credit, open } if open.is_empty() => {
                write!(f, "the credit note is for {credit}, and nothing is open")
            }
            Self::CreditAboveOpen { credit, open } => {
                write!(
                    f,
                    "the credit note is for {credit}, and only {open} are open"
                )
            }
            Self::RefundAboveKept { payment } => {
                write!(f, "the refund is more than is left of payment {payment}")
            }
        }
    }
}

impl TypedEntry<'_> {
    /// Builds the action that records this entry. Refuses a malformed value, a date in the future,
    /// and one that fails [`check_day`]. `now` has the time zone of the date. Pass the action to
    /// [`check_against_balance`].
    pub fn parse(
        &self,
        state: &InvoiceFacts,
        now: &ZonedDateTime,
    ) -> Result<RecordAction, Mistake> {
        Reference::new(self.reference).map_err(Mistake::Reference)?;
        let mut request = RecordEntryRequest::new(state.invoice_id(), self.reference, self.kind);
        self.payment.clone_into(&mut request.payment_id);
        request.awaited = state.awaits_debt().then(Default::default);
        if let Some(text) = self.amount {
            let refunded = state
                .receipts()
                .find(|receipt| receipt.id.as_str() == self.payment);
            let code = currency_of(
                text,
                refunded.map_or(state.currency_code(), |receipt| receipt.currency_code()),
            );
            request.amount_minor = minor_units(text, code)?;
            // A correction may have changed the invoice's currency since it was read.
            code.clone_into(&mut request.currency);
        }
        let date = self.date.map(|date| typed_date(date, now)).transpose()?;
        request.at = date.as_ref().map(|date| date.at);
        check_day(state, &request, now.time_zone())?;
        let mut action = RecordAction::new(request);
        action.day = date.map(|date| date.day).unwrap_or_default();
        Ok(action)
    }
}

/// Refuses a transfer that repeats a recorded one in all but its day, because the ledger would take
/// it for a repeat. For example, a standing order brings 20 as "rent" each month.
pub fn check_day(
    state: &InvoiceFacts,
    new: &RecordEntryRequest,
    zone: &TimeZone,
) -> Result<(), Mistake> {
    let known = state.entry(&new.entry_id).filter(|known| {
        known.kind == EntryKind::Transfer
            && !known.struck
            && known.amount == new.amount_minor.unsigned_abs()
    });
    let at = new
        .at
        .and_then(|at| Timestamp::from_second(at.seconds).ok());
    if let Some((known, at)) = known.zip(at)
        && !may_have_come_on(known, zone.to_datetime(at).date(), zone)
    {
        let reference = new.entry_id.clone();
        return Err(Mistake::OtherDay { reference });
    }
    Ok(())
}

/// Builds the action that gives a recorded entry another amount or date. `None` leaves that value
/// as it is. `now` has the time zone of the date.
pub fn correction(
    state: &InvoiceFacts,
    reference: &str,
    amount: Option<&str>,
    date: Option<TimeArg>,
    now: &ZonedDateTime,
) -> Result<CorrectAction, Mistake> {
    Reference::new(reference).map_err(Mistake::Reference)?;
    let mut action = CorrectAction::new(state.invoice_id(), reference);
    if let Some(text) = amount {
        let entry = state.entry(reference);
        let code = entry.map_or(state.currency_code(), |entry| entry.currency_code());
        action.amount_minor = minor_units(text, currency_of(text, code))?;
    }
    if let Some(date) = date {
        let date = typed_date(date, now)?;
        action.at = Some(date.at);
        action.day = date.day;
    }
    Ok(action)
}

/// The date of an entry, as a request has it.
pub struct TypedDate {
    pub at: prost_types::Timestamp,
    /// Such as `2026-12-01`. Empty if the operator has named an instant, such as `now`, whose day
    /// depends on the reader's time zone.
    pub day: String,
}

/// Reads the date of an entry in the time zone of `now`. Refuses a date in the future.
pub fn typed_date(date: TimeArg, now: &ZonedDateTime) -> Result<TypedDate, Mistake> {
    let at = date.start(now).map_err(Mistake::Date)?;
    if at > now.timestamp() {
        return Err(Mistake::FutureDate(at));
    }
    let day = at.to_zoned_datetime(now.time_zone().clone()).date();
    Ok(TypedDate {
        at: prost_types::Timestamp {
            seconds: at.as_second(),
            nanos: at.subsec_nanosecond(),
        },
        day: if date.depends_on_zone() {
            day.to_string()
        } else {
            String::new()
        },
    })
}

/// Returns `known`. If that is empty, returns the currency that the operator typed in `amount`.
pub fn currency_of<'a>(amount: &'a str, known: &'a str) -> &'a str {
    match known {
        "" => amount.trim_matches(|letter: char| !letter.is_ascii_alphabetic()),
        code => code,
    }
}

/// Parses an amount above zero, such as `40.00`, into minor units of `currency`.
pub fn minor_units(text: &str, currency: &str) -> Result<i64, Mistake> {
    let currency = Currency::new(currency).map_err(|_| Mistake::NoCurrency)?;
    let minor = typed_amount(text, currency).map_err(Mistake::Amount)?;
    Ok(i64::try_from(minor).unwrap_or(i64::MAX))
}

/// As [`minor_units`], for an amount that may be zero, such as a share or a row's other money.
pub fn minor_or_zero(text: &str, currency: &str) -> Result<i64, Mistake> {
    let number = text.trim_suffix(currency).trim();
    let (whole, decimals) = number.split_once(['.', ',']).unwrap_or((number, ""));
    if whole == "0" && decimals.bytes().all(|digit| digit == b'0') {
        Ok(0)
    } else {
        minor_units(text, currency)
    }
}

/// Refuses a reference that is struck or is recorded with other values, a credit note above the
/// open amount unless it has `even_if_paid`, and a refund above the remainder of its payment.
/// `state` is the invoice as it was just read.
pub fn check_against_balance(state: &InvoiceFacts, action: &RecordAction) -> Result<(), Mistake> {
    let Some(new) = &action.entry else {
        return Ok(());
    };
    let reference = new.entry_id.clone();
    let known = state.entry(&reference);
    if known.is_some_and(|entry| entry.struck) || state.has_struck_payment(&reference) {
        return Err(Mistake::Struck { reference });
    }
    if let Some(known) = known {
        let is_repeat = match new.amount_minor {
            0 => state.open_minor() == 0,
            minor => {
                let payment = known.payment.as_ref().map_or("", Reference::as_str);
                minor == known.amount.cast_signed() && new.payment_id == payment
            }
        };
        if is_repeat {
            return Ok(());
        }
        let amount = entry_amount(known);
        return Err(Mistake::Recorded { reference, amount });
    }
    if new.kind() == EntryKind::CreditNote && !action.even_if_paid {
        check_credit(state, new.amount_minor)?;
    }
    let refunded = state
        .receipts()
        .find(|receipt| receipt.id.as_str() == new.payment_id);
    // A bank can return money that was refunded too.
    if new.kind() == EntryKind::Refund
        && refunded.is_some_and(|payment| state.kept_minor(payment) < new.amount_minor)
    {
        let payment = new.payment_id.clone();
        return Err(Mistake::RefundAboveKept { payment });
    }
    Ok(())
}

/// Refuses to lower a stated debt by more than is open, because money would then have to go back.
/// With one sum, a credit note may also stand for goodwill, or for money that the merchant gave up.
pub fn check_credit(state: &InvoiceFacts, credit_minor: i64) -> Result<(), Mistake> {
    let uncovered = match state.own_sum() {
        Some(sum) => (sum.open_minor + state.given_up_minor() + sum.goodwill_minor).max(0),
        None => state.uncovered_minor(),
    };
    if state.is_submitted() && credit_minor > uncovered {
        let credit = state.amount_text(credit_minor);
        let open = state.amount_text(uncovered);
        return Err(Mistake::CreditAboveOpen { credit, open });
    }
    Ok(())
}
