// A charge job without a lock that creates and confirms each payment with one request. It crashes
// on the first error. A file marks an invoice as paid.

const fs = require('node:fs');
const Stripe = require('stripe');

const {STRIPE_API_KEY: key, STRIPE_API_PORT: port} = process.env;
const stripe = new Stripe(key, {host: '127.0.0.1', port, protocol: 'http'});

async function main() {
  for (const invoice of ['inv-1', 'inv-2', 'inv-3', 'inv-4']) {
    if (fs.existsSync(invoice)) continue;
    const customer = 'cus_NffrFeUfNV2Hib';
    const cards = await stripe.paymentMethods.list({customer, type: 'card'});
    const payment = await stripe.paymentIntents.create({
      amount: 1500,
      currency: 'eur',
      customer,
      payment_method: cards.data[0].id,
      confirm: true,
      off_session: true,
      metadata: {invoice_id: invoice},
      expand: ['latest_charge'],
    });
    if (payment.latest_charge.paid) fs.writeFileSync(invoice, payment.id);
  }
}

main();
