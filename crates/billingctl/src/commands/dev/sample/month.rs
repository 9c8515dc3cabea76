//! The invoices of the sample: a month of a coffee roastery. Pure, and the same at each start. All
//! names are invented.

use std::ops::RangeInclusive;

use Story::{
    Card, Checkout, CreditNote, Debit, Declined, Disputed, NewCard, Overpaid, PartTransfer,
    Refunded, Transfer, Upcoming,
};

const NUMBERS: RangeInclusive<i64> = 1001..=1300;
/// This invoice and the later ones are not due yet.
const FIRST_UPCOMING: i64 = 1289;
const DAYS: i64 = 30;

/// What happens to an invoice. Amounts are in minor units.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Story {
    /// The worker charges a card.
    Card,
    /// The customer has paid by card on the shop's page, on the due date.
    Checkout,
    /// It is due in a few days.
    Upcoming,
    /// The customer has paid all of it by bank transfer.
    Transfer,
    /// The customer has transferred this much, and the worker charges the rest.
    PartTransfer(i64),
    /// A credit note takes off this much, and the worker charges the rest.
    CreditNote(i64),
    /// The bank declines this test card of Stripe.
    Declined(&'static str),
    /// A bank debit is running, and does not end by itself.
    Debit,
    /// After a decline the customer transfers this much, and another card pays the rest.
    NewCard(i64),
    /// The customer has transferred this much, which is too much. The customer must have no other
    /// open invoice: the ledger would hold it for review, since the excess may be meant for it.
    Overpaid(i64),
    /// After the charge the bank takes the payment back.
    Disputed,
    /// After the charge the merchant refunds this much at the provider.
    Refunded(i64),
}

/// An invoice of the sample.
pub struct Sale {
    pub id: String,
    /// The customer's name, as in a CSV file.
    pub customer: String,
    pub amount_minor: i64,
    pub currency: &'static str,
    /// Negative: days ago.
    pub due_in_days: i64,
    pub story: Story,
}

const NO_FUNDS: &str = "pm_card_chargeDeclinedInsufficientFunds";
const NO_REASON: &str = "pm_card_chargeDeclined";
const EXPIRED: &str = "pm_card_chargeDeclinedExpiredCard";
const NEEDS_3D_SECURE: &str = "pm_card_authenticationRequired";
const ENDLESS_DEBIT: &str = "pm_usBankAccount_processing";

impl Story {
    /// The payment method of the first attempt. `None`: the worker's test card, which pays.
    pub fn first_method(self) -> Option<&'static str> {
        match self {
            Declined(card) => Some(card),
            NewCard(_) => Some(NO_FUNDS),
            Debit => Some(ENDLESS_DEBIT),
            Card | Checkout | Upcoming | Transfer | PartTransfer(_) | CreditNote(_)
            | Overpaid(_) | Disputed | Refunded(_) => None,
        }
    }
}

/// The invoices that are not simply charged: number, customer, amount, currency and story.
/// `make pictures` shows 1187 and 1204. With a [`Story::first_method`], the name is also the
/// customer's id at the sandbox, so it has only ASCII letters and hyphens.
const STORIES: [(i64, &str, i64, &str, Story); 15] = [
    (1024, "Hotel Drei Möwen", 128_520, "EUR", Transfer),
    (1058, "Théo Marchand", 8_960, "EUR", Disputed),
    (1093, "Pell & Varga LLP", 43_200, "USD", Refunded(5_400)),
    (1116, "Bäckerei Rosenthal", 61_880, "EUR", CreditNote(4_760)),
    (1142, "Kantine Nordufer", 94_010, "EUR", Transfer),
    (
        1165,
        "Brasserie Léonie",
        71_400,
        "EUR",
        PartTransfer(30_000),
    ),
    (1187, "Fjellkaffe", 83_300, "EUR", NewCard(25_000)),
    (1204, "Café Morgenröte", 35_700, "EUR", Overpaid(53_700)),
    (1231, "Kettlewick", 26_400, "USD", Declined(EXPIRED)),
    (1252, "Tazzaverde", 47_600, "EUR", Declined(NEEDS_3D_SECURE)),
    (1266, "Brightfern", 118_800, "USD", Debit),
    (1271, "Bohnenwerk", 21_420, "EUR", Declined(NO_FUNDS)),
    (1277, "Larkspool", 16_200, "USD", Declined(NO_REASON)),
    (1283, "Koffiekade", 30_940, "EUR", Declined(NO_FUNDS)),
    (1286, "Hotel Drei Möwen", 57_120, "EUR", Transfer),
];

const COMPANIES: [(&str, &str); 24] = [
    ("Hotel Drei Möwen", "EUR"),
    ("Bäckerei Rosenthal", "EUR"),
    ("Kantine Nordufer", "EUR"),
    ("Brasserie Léonie", "EUR"),
    ("Café Zugvogel", "EUR"),
    ("Albrecht & Söhne GmbH", "EUR"),
    ("Librería El Farol", "EUR"),
    ("Studio Vermeulen B.V.", "EUR"),
    ("Pâtisserie Aubépine", "EUR"),
    ("Osteria del Faggio", "EUR"),
    ("Kahvila Pihlaja Oy", "EUR"),
    ("O'Dwyer's Deli", "EUR"),
    ("Pastelaria São Brás", "EUR"),
    ("Lindqvist & Berg AB", "EUR"),
    ("Weingut Talblick", "EUR"),
    ("Atelier Quatre Vents", "EUR"),
    ("Praxis Dr. Özdemir", "EUR"),
    ("Pell & Varga LLP", "USD"),
    ("Alder Street Books", "USD"),
    ("Copper Heron Diner", "USD"),
    ("Tidewater Cowork, Inc.", "USD"),
    ("Juniper & Rye", "USD"),
    ("Cantina La Peña", "USD"),
    ("Northgate Cycles LLC", "USD"),
];
const FIRST_NAMES: [&str; 16] = [
    "Amara", "Björn", "Chloé", "Daniel", "Elif", "Femi", "Greta", "Hiro", "Inês", "Jonas", "Leila",
    "Mateo", "Noor", "Priya", "Ruth", "Zoë",
];
const LAST_NAMES: [(&str, &str); 16] = [
    ("Achterberg", "EUR"),
    ("Bellandi", "EUR"),
    ("Calloway", "USD"),
    ("Dufresne", "EUR"),
    ("Eklund", "EUR"),
    ("Figueiredo", "EUR"),
    ("Grünewald", "EUR"),
    ("Hartigan", "USD"),
    ("Ibáñez", "EUR"),
    ("Kovačič", "EUR"),
    ("Lindgren", "EUR"),
    ("Moreau", "EUR"),
    ("Nakamura", "USD"),
    ("Okafor", "USD"),
    ("Reinholt", "EUR"),
    ("van Dalen", "EUR"),
];
/// In minor units. A person buys up to three bags, and a company up to eight boxes.
const BAG_PRICES: [i64; 4] = [1_490, 1_850, 2_240, 2_900];
const BOX_PRICES: [i64; 4] = [5_950, 7_140, 8_925, 11_305];

/// Returns all invoices, by number. A later number is never due earlier.
pub fn sales() -> Vec<Sale> {
    NUMBERS.map(sale).collect()
}

fn sale(number: i64) -> Sale {
    let usual = usual_sale(number);
    match STORIES.iter().find(|(listed, ..)| *listed == number) {
        Some(&(_, customer, amount_minor, currency, story)) => Sale {
            customer: customer.to_owned(),
            amount_minor,
            currency,
            story,
            ..usual
        },
        None => usual,
    }
}

/// Draws the customer and the amount from the hash of the invoice's id.
fn usual_sale(number: i64) -> Sale {
    let id = format!("AR-{number}");
    let [kind, first, last, price, quantity, ..] = *blake3::hash(id.as_bytes()).as_bytes();
    let (customer, currency, amount_minor) = if kind % 5 < 2 {
        let (name, currency) = pick(&COMPANIES, first);
        let boxes = i64::from(1 + quantity % 8);
        (name.to_owned(), currency, boxes * pick(&BOX_PRICES, price))
    } else {
        let (last_name, currency) = pick(&LAST_NAMES, last);
        let name = format!("{} {last_name}", pick(&FIRST_NAMES, first));
        let bags = i64::from(1 + quantity % 3);
        (name, currency, bags * pick(&BAG_PRICES, price))
    };
    let (story, due_in_days) = if number < FIRST_UPCOMING {
        let due_invoices = FIRST_UPCOMING - NUMBERS.start();
        let days = (number + 1 - FIRST_UPCOMING) * DAYS / due_invoices;
        (if days < 0 { Checkout } else { Card }, days)
    } else {
        // Not tomorrow, which may begin in a minute.
        (Upcoming, 2 + (number - FIRST_UPCOMING) / 3)
    };
    Sale {
        id,
        customer,
        amount_minor,
        currency,
        due_in_days,
        story,
    }
}

fn pick<T: Copy>(choices: &[T], draw: u8) -> T {
    choices[usize::from(draw) % choices.len()]
}
