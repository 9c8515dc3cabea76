//! Creates the customers and cards that a request names, because a copy of a real database has the
//! ids of a real account.

use crate::form::Params;
use crate::operations::{self, Call, Operation};
use crate::request::ReceivedRequest;

/// Letters and digits after the prefix of a real id, as in `cus_NffrFeUfNV2Hib`.
const STRIPE_ID_LENGTH_MIN: usize = 14;
const DEFAULT_CARD: &str =
    "&payment_method=pm_card_visa&invoice_settings[default_payment_method]=pm_card_visa";

/// Which unknown customers and payment methods the sandbox creates. Their charges succeed.
#[derive(Clone, Copy, Debug, PartialEq, Eq, clap::ValueEnum)]
pub enum CreatePayers {
    /// Refuse all unknown ids, as Stripe does.
    None,
    /// Ids of Stripe's form, such as cus_NffrFeUfNV2Hib.
    StripeIds,
    /// Ids of any form.
    All,
}

impl CreatePayers {
    /// Returns the calls that create the customers and payment methods that the request names, as
    /// far as this setting allows. A new customer gets a default card. The calls fail for an id
    /// that exists already, and for the name of a test card.
    pub(crate) fn imports(self, request: &ReceivedRequest) -> Vec<(Call, Params)> {
        let mut segments = request.path.split('/').skip(2).map(Into::into);
        let in_path = segments.next().zip(segments.next());
        let in_query = form_urlencoded::parse(request.query.as_bytes());
        let in_body = form_urlencoded::parse(&request.body);
        in_body
            .chain(in_query)
            .chain(in_path)
            .filter_map(|(name, id)| self.import(&name, &id))
            .collect()
    }

    fn import(self, parameter: &str, id: &str) -> Option<(Call, Params)> {
        let (operation, path, prefixes, rest): (Operation, _, &[&str], _) = match parameter {
            "customer" | "customers" => (
                operations::import_customer,
                "customers",
                &["cus_"],
                DEFAULT_CARD,
            ),
            "payment_method" | "payment_methods" | "source" => (
                operations::import_method,
                "payment_methods",
                &["pm_", "card_", "src_", "ba_"],
                "",
            ),
            _ => return None,
        };
        let wanted = match self {
            CreatePayers::None => false,
            CreatePayers::StripeIds => prefixes.iter().any(|prefix| is_stripe_id(id, prefix)),
            CreatePayers::All => true,
        };
        if !wanted {
            return None;
        }
        let id: String = form_urlencoded::byte_serialize(id.as_bytes()).collect();
        let params = Params::parse(format!("id={id}{rest}").as_bytes()).ok()?;
        let call = Call {
            operation: Ok(operation),
            id: String::new(),
            request: format!("POST /_config/{path}"),
        };
        Some((call, params))
    }
}

fn is_stripe_id(id: &str, prefix: &str) -> bool {
    id.strip_prefix(prefix).is_some_and(|rest| {
        rest.len() >= STRIPE_ID_LENGTH_MIN && rest.bytes().all(|byte| byte.is_ascii_alphanumeric())
    })
}
