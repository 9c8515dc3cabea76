// A clerk answers the questions about invoices that their application charges itself.

const assert = require("node:assert/strict");
const { test } = require("node:test");
const {
  open, sees, follow, choose, get, fill, poster, confirm, checkAccessible,
} = require("./browser");

async function openInvoice(t, id) {
  const page = await open(t, `/invoice?id=${id}`);
  assert.doesNotMatch(await page.locator("main").textContent(), /worker|Stripe|webhook/);
  return page;
}

test("not charged needs the word that the holder has stopped", async (t) => {
  const page = await openInvoice(t, "lost");
  await sees(page, '"app/1" was permitted to charge under the key local.1.lost');
  await checkAccessible(page);
  await follow(page, "Resolve as not charged");
  await sees(page, "must have stopped at least 1s before");
  await fill(page, { reason: "searched the dashboard" });
  const unconfirmed = await (await poster(page))({});
  assert.match(await unconfirmed.text(), /tick its box/);
  assert.equal(get("lost").status, "REVIEW");
  await page.check("[name=confirmed]");
  await confirm(page);
  assert.equal(get("lost").status, "PENDING");
});

test("a second id is voided or refunded, and cannot be confirmed", async (t) => {
  const page = await openInvoice(t, "twice");
  await sees(page, "only repeats");
  const buttons = await page.locator("#next-actions a").allTextContents();
  assert.deepEqual(buttons, ["Void an entry", "Record a refund", "Enter the invoice amount"]);
  await follow(page, "Record a refund");
  await fill(page, { reference: "back-1" });
  await confirm(page);
  assert.equal(get("twice").status, "PAID");
});

test("a retry lets the application charge a failed invoice", async (t) => {
  const page = await openInvoice(t, "failed");
  await choose(page, "Retry now");
  await fill(page, { reason: "new card" });
  await confirm(page);
  await sees(page, "Its application charges it");
});
