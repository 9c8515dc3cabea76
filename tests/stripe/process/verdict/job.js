// A charge job without a lock that crashes on the first error. A file marks an invoice as paid.

const fs = require('node:fs');
const Stripe = require('stripe');

const {STRIPE_API_KEY: key, STRIPE_API_PORT: port} = process.env;
const stripe = new Stripe(key, {host: '127.0.0.1', port, protocol: 'http'});

async function main() {
  for (const invoiceId of ['inv-1', 'inv-2', 'inv-3', 'inv-4']) {
    if (fs.existsSync(invoiceId)) continue;
    const customer = 'cus_NffrFeUfNV2Hib';
    const cards = await stripe.paymentMethods.list({customer, type: 'card'});
    const owed = {amount: 1500, currency: 'eur', customer, metadata: {invoiceId}};
    const {id} = await stripe.paymentIntents.create(owed);
    const confirm = {payment_method: cards.data[0].id, expand: ['latest_charge']};
    await stripe.paymentIntents.confirm(id, confirm);
    fs.writeFileSync(invoiceId, id);
  }
}

main();
