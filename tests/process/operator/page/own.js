// A clerk answers the questions about invoices that their application charges itself.

const assert = require("node:assert/strict");
const { test } = require("node:test");
const {
  open, sees, follow, choose, get, fill, poster, press, confirm, checkAccessible,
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

test("not charged needs no such word after the holder's function has ended", async (t) => {
  const page = await openInvoice(t, "ended");
  await sees(page, "can send nothing more");
  await follow(page, "Resolve as not charged");
  assert.equal(await page.locator("[name=confirmed]").count(), 0);
  await fill(page, { reason: "searched the dashboard" });
  await confirm(page);
  assert.equal(get("ended").status, "PENDING");
});

async function markRunning(t, id, reference) {
  const page = await openInvoice(t, id);
  await choose(page, "Mark as still running");
  await fill(page, { reference, reason: "the dashboard says submitted" });
  await checkAccessible(page);
  await confirm(page);
  await sees(page, `Payment "${reference}" has been pending since`);
  const buttons = await page.locator("main a.button").allTextContents();
  assert.deepEqual(buttons.filter((name) => /Retry|Resolve|Reopen/.test(name)), []);
  return page;
}

test("a running debit waits, and is then marked as succeeded", async (t) => {
  const page = await markRunning(t, "debit-paid", "dd_1");
  assert.equal(get("debit-paid").status, "WAITING");
  await choose(page, "Mark as succeeded");
  await fill(page, { date: "2025-12-31", reason: "the dashboard says paid out" });
  await checkAccessible(page);
  await confirm(page);
  assert.deepEqual(get("debit-paid").charge_references, ["dd_1"]);
  assert.equal(get("debit-paid").status, "PAID");
  assert.equal(get("debit-paid").balance.entries[0].day, "2025-12-31");
});

test("a running debit is marked as failed, and the application may charge again", async (t) => {
  const page = await markRunning(t, "debit-failed", "dd_2");
  await choose(page, "Mark as failed");
  await fill(page, { reason: "the dashboard says failed" });
  await confirm(page);
  await sees(page, "The pending payment failed");
  assert.equal(get("debit-failed").status, "PENDING");
});

test("a returned debit that is presented again gets no retry", async (t) => {
  await sees(await openInvoice(t, "returned"), "may present a debit again by itself. If you have won the dispute");
  const page = await markRunning(t, "returned", "pay_0");
  await sees(page, "has not failed or been returned since");
  await follow(page, "Mark as succeeded");
  await fill(page, { reason: "collected on the second try" });
  await confirm(page);
  assert.equal(get("returned").status, "PAID");
});

test("a second id that is a further payment is refunded", async (t) => {
  const page = await openInvoice(t, "twice");
  await sees(page, "may be a second id of a recorded payment");
  const buttons = await page.locator("#next-actions a").allTextContents();
  assert.deepEqual(buttons, ["It is the same payment", "Void an entry", "It is a further payment"]);
  await follow(page, "It is a further payment");
  await confirm(page);
  await follow(page, "Record a refund");
  await fill(page, { reference: "back-1" });
  await confirm(page);
  assert.equal(get("twice").status, "PAID");
});

test("a second id is joined to its payment, and that is undone", async (t) => {
  const page = await openInvoice(t, "renamed");
  await follow(page, "It is the same payment");
  await checkAccessible(page);
  await confirm(page);
  await sees(page, "a second id of pi_renamed");
  assert.equal(get("renamed").status, "PAID");
  await follow(page, 'Undo the answer that "ch_1" is the same payment as "pi_renamed"');
  await fill(page, { reason: "the wrong invoice" });
  await confirm(page);
  assert.equal(get("renamed").status, "REVIEW");
});

for (const [id, button, status] of [
  ["won", "It is reversed", "PAID"],
  ["lost-again", "It stands", "FAILED"],
]) {
  test(`an unclear reversal is answered: ${button}`, async (t) => {
    const page = await openInvoice(t, id);
    await sees(page, "may have been reversed");
    await follow(page, button);
    await confirm(page);
    assert.equal(get(id).status, status);
  });
}

test("a return that billingd could not record is typed in, and its news checked", async (t) => {
  const page = await openInvoice(t, "unrecorded");
  await sees(page, "billingd could not record the return");
  await follow(page, "Record a return");
  await fill(page, { amount: "80.00", reference: "dp_3" });
  await press(page, "Show the new balance");
  await checkAccessible(page);
  await confirm(page);
  await follow(page, "Mark the news as checked");
  await confirm(page);
  assert.equal(get("unrecorded").collection.reason, "MONEY_RETURNED");
});

async function sumLines(page) {
  const rows = await page.locator("#sum tr").allInnerTexts();
  return rows.map((row) => row.replace(" EUR", "").replace(/\s+/g, " ").trim());
}

test("a fee on a paid invoice is shown in its sum, and made due", async (t) => {
  const page = await openInvoice(t, "fee-owed");
  assert.deepEqual(await sumLines(page), ["Total 85.00", "Payments -80.00", "Open 5.00"]);
  await checkAccessible(page);
  await follow(page, "Reopen for 5.00 EUR");
  await fill(page, { reason: "the late fee is owed" });
  await checkAccessible(page);
  await confirm(page);
  assert.deepEqual([get("fee-owed").status, get("fee-owed").balance.due_minor], ["PENDING", 500]);
});

test("a fee on a paid invoice is given up, and that is undone", async (t) => {
  const page = await openInvoice(t, "fee-waived");
  await follow(page, "Give up 5.00 EUR");
  await confirm(page);
  const waived = ["Total 85.00", "Given up -5.00", "Payments -80.00", "Open 0.00"];
  assert.deepEqual(await sumLines(page), waived);
  assert.equal(get("fee-waived").collection.reason, null);
  await follow(page, "Undo the decision to give up 5.00 EUR");
  await fill(page, { reason: "the wrong invoice" });
  await confirm(page);
  assert.equal(get("fee-waived").collection.reason, "INVOICE_CHANGED");
});

test("a payment stays with its customer after a version with another one", async (t) => {
  const page = await openInvoice(t, "moved");
  await sees(page, "customer cus-2 owes 80.00 EUR");
  await follow(page, "Leave the money where it is");
  await fill(page, { reason: "the same company under a new id" });
  await confirm(page);
  assert.equal(get("moved").collection.reason, null);
});

test("a retry lets the application charge a failed invoice", async (t) => {
  const page = await openInvoice(t, "failed");
  await choose(page, "Retry now");
  await fill(page, { reason: "new card" });
  await confirm(page);
  await sees(page, "Its application charges it");
});
