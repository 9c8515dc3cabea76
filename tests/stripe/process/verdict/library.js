// Uses the sandbox at the address in the first argument through Stripe's Node library.

const assert = require('node:assert/strict');
const Stripe = require('stripe');

const [host, port] = process.argv[2].split(':');
const api = new Stripe('sk_test_node', {host, port, protocol: 'http'});
const intents = api.paymentIntents;
const ids = async (list) => (await list.autoPagingToArray({limit: 9})).map((item) => item.id);

async function main() {
  const {id: customer} = await api.customers.create({name: 'Zoë & Co'});
  assert.equal((await api.customers.retrieve(customer)).name, 'Zoë & Co');
  const {id: card} = await api.paymentMethods.attach('pm_card_visa', {customer});
  assert.deepEqual(await ids(api.customers.listPaymentMethods(customer)), [card]);

  const owed = {amount: 1500, currency: 'eur', customer};
  const payment = {...owed, payment_method: card, confirm: true, metadata: {invoice_id: 'inv-1'}};
  const key = {idempotencyKey: 'inv-1'};
  const paid = await intents.create(payment, key);
  assert.equal(paid.status, 'succeeded');
  assert.equal((await intents.create(payment, key)).id, paid.id);
  await assert.rejects(intents.create(owed, key), {type: 'StripeIdempotencyError'});
  assert((await intents.retrieve(paid.id, {expand: ['latest_charge']})).latest_charge.paid);
  assert.deepEqual(await ids(intents.search({query: "metadata['invoice_id']:'inv-1'"})), [paid.id]);

  const {id: unpaid} = await intents.create(owed);
  await assert.rejects(intents.confirm(unpaid, {payment_method: 'pm_card_chargeDeclined'}), {
    type: 'StripeCardError',
    decline_code: 'generic_decline',
  });
  assert.equal((await intents.cancel(unpaid)).status, 'canceled');
  assert.deepEqual(await ids(intents.list({customer, limit: 1})), [unpaid, paid.id]);

  const charge = await api.charges.create({...owed, source: card});
  assert.equal((await api.refunds.create({charge: charge.id})).amount, 1500);
  await assert.rejects(api.charges.retrieve('ch_unknown'), {type: 'StripeInvalidRequestError'});
}

main();
