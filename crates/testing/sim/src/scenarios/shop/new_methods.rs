//! Gives a customer a new payment method, or a new id at the provider.

use anyhow::Result;

use super::methods::{Method, NEW_CUSTOMER};
use super::state::Shop;

impl Shop<'_> {
    /// Gives the debt's customer a new method that behaves `like` this. Tells no worker.
    pub fn save_method(&mut self, debt: usize, like: Method) -> Result<()> {
        let id = self.methods.save(&self.world.provider, like)?;
        let method = self.methods.describe(&id);
        let invoice = &self.debts[debt].id;
        self.world
            .note(format_args!("the customer of {invoice} saves {method}"));
        for debt in [debt].into_iter().chain(self.debts[debt].sibling) {
            self.debts[debt].payer.payment_method.clone_from(&id);
            self.debts[debt].methods.push(id.clone());
        }
        Ok(())
    }

    /// Saves a new method, and writes it to the customer's rows or to the payers file. A closed row
    /// stays as it is.
    pub fn replace_method(&mut self, debt: usize, like: Method) -> Result<()> {
        self.save_method(debt, like)?;
        for debt in [debt].into_iter().chain(self.debts[debt].sibling) {
            if self.debts[debt].closed_with.is_none() {
                self.publish(debt)?;
            }
        }
        Ok(())
    }

    /// Gives the customer of a row or a file a new id at the provider, and a card that works.
    pub fn replace_customer(&mut self, nth: usize) -> Result<()> {
        let debt = &mut self.debts[nth];
        let customer = format!("{NEW_CUSTOMER}{nth}_{}", debt.methods.len());
        self.world.provider.add_customer(&customer)?;
        let owner = format!("customer={customer}");
        debt.payer.provider_customer = Some(customer);
        debt.is_customer_deleted = false;
        self.replace_method(nth, Method::Visa)?;
        // The provider then refuses the card for a PaymentIntent of the former customer.
        let card = &self.debts[nth].payer.payment_method;
        let path = format!("/v1/payment_methods/{card}/attach");
        self.world.provider.execute("POST", &path, &owner).map(drop)
    }
}
