//! The releases of billingd, and the formats that each one has added.
//!
//! A release gets a number if it adds something that older nodes cannot read: a command, a variant
//! or a field of an extension. Nodes use the addition once all of them run that release.
//!
//! A node stops at a log entry that starts a release which it does not know.

/// The newest formats of one release.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Formats {
    /// Of a log entry with a command of this release.
    pub log_entry: u8,
    /// Of a snapshot or backup, once a command of this release was applied.
    pub ledger: u16,
}

/// Release 1 first. Lower format numbers were never released. The formats and rules of releases
/// 1 to 8 are frozen: a change needs a new entry.
const RELEASES: &[Formats] = &[
    // 1: version 0.1.
    Formats {
        log_entry: 4,
        ledger: 5,
    },
    // 2: version 0.2. Corrections, notes on invoices, the pause of all charges, the archive.
    Formats {
        log_entry: 5,
        ledger: 6,
    },
    // 3: version 0.3. Balances, invoices that belong to a table, the ledger's mode.
    Formats {
        log_entry: 6,
        ledger: 7,
    },
    // 4: version 0.4. Owners and corrections of debts, money before its debt, shared payments.
    Formats {
        log_entry: 7,
        ledger: 8,
    },
    // 5: version 0.5. The journal, with undos, corrections and open disputes.
    Formats {
        log_entry: 8,
        ledger: 9,
    },
    // 6: version 0.6. Own charges, and rows with a total.
    Formats {
        log_entry: 9,
        ledger: 10,
    },
    // 7: version 0.7. Own payments that are pending, are returned, or are looked up.
    Formats {
        log_entry: 10,
        ledger: 11,
    },
    // 8: version 0.8. Reversals, second ids, news before its invoice, and one sum for own invoices.
    Formats {
        log_entry: 11,
        ledger: 12,
    },
    // 9: version 0.9.
    Formats {
        log_entry: 12,
        ledger: 13,
    },
];

/// The first release in which an invoice has a balance.
pub const BALANCES: u32 = 3;

/// The first release in which a debt has an owner.
pub const DEBTS: u32 = 4;

/// The first release in which an invoice's money is a journal.
pub const JOURNAL: u32 = 5;

/// The first release whose nodes compress the audit records in their archive.
pub const COMPRESSED_ARCHIVE: u32 = 5;

/// The first release in which a row can state its total.
pub const TOTALS: u32 = 6;

/// The first release in which an own payment can be pending.
pub const OWN_PAYMENTS: u32 = 7;

/// The first release in which the ledger keeps the payment lines of a row.
pub const PAYMENT_LINES: u32 = 7;

/// The first release whose nodes write the index of their archive in sorted runs.
pub const SORTED_RUNS: u32 = 7;

/// The first release in which the ledger asks whether a payment without an id is one that it knows
/// by its id.
pub const UNNAMED_PAYMENTS: u32 = 8;

/// The first release in which every form of the web UI raises its invoice's version.
pub const FORM_VERSIONS: u32 = 9;

/// The first release in which an invoice keeps the id of a payment that has failed at once.
pub const FAILED_IDS: u32 = 9;

/// The first release in which a decline can name its payment, and a state says when to call again.
pub const NEXT_CALLS: u32 = 8;

/// The first release with reversals, second ids, and news that comes before its invoice.
pub const LATER_NEWS: u32 = 8;

/// The first release in which one sum says what an own invoice is owed.
pub const ONE_SUM: u32 = 8;

/// The first release in which a refund never changes what an own invoice is owed.
pub const PLAIN_SUM: u32 = 9;

/// The first release that asks for a look-up before each attempt, and demands its proof.
pub const PROVEN_LOOK_UPS: u32 = 9;

/// The first release in which an application submits its invoices, and asks which are due.
pub const DUE_INVOICES: u32 = 9;
/// The release in which a command that only reads an archived invoice leaves it in the archive.
pub const CARRIED_RECORDS: u32 = 9;

/// The first release in which a Begin names its provider, and a refused one counts as a call.
pub const OUTAGES: u32 = 8;

/// The first release in which every change of an own invoice has an audit record.
pub const EVENTS: u32 = 8;

/// The oldest release that this program works with. A node refuses older nodes, and serves a ledger
/// of an older release only once it has upgraded it.
pub const OLDEST_SERVED: u32 = 8;

/// The newest release that this program understands.
pub const RELEASE: u32 = RELEASES.len() as u32;

impl Formats {
    pub const OLDEST: Self = RELEASES[0];
    pub const NEWEST: Self = RELEASES[RELEASES.len() - 1];

    /// The formats of `release`, or of the nearest release that this program knows.
    #[must_use]
    pub fn of(release: u32) -> Self {
        RELEASES[release.clamp(1, RELEASE) as usize - 1]
    }
}
