// A clerk undoes and corrects slips, splits payments, and answers questions about refunds. mod.rs
// has the invoices with payments at the provider.

const assert = require("node:assert/strict");
const fs = require("node:fs");
const { test } = require("node:test");
const {
  open, billingctl, sees, follow, get, fill, poster, press, preview, confirm, choose, showMore,
  checkAccessible,
} = require("./browser.js");

const BERLIN = { timezoneId: "Europe/Berlin" };
const TECHNICAL = /\b(workers?|attempts?|ledger|struck|strike|billingctl)\b|_minor/i;
const DAY_MS = 86_400_000;
const SHOW = "Show the new balance";

// Each bill is the id, the customer and the amount in cents.
function submit(bills, due = "2020-01-01") {
  const lines = bills.map((bill) => `${bill},EUR,${due}\n`).join("");
  fs.writeFileSync("bills.csv", `invoice_id,customer_id,amount_minor,currency,due_at\n${lines}`);
  billingctl("invoice submit bills.csv");
}

const statuses = (...ids) => ids.map((id) => get(id).status);
const offered = (page) => page.locator("#next-actions a").allTextContents();
const forms = (page) => page.$$eval("a[href^='/action']", (all) => all.map((link) => link.search));

// Follows a button of the invoice's page, and fills its form until it shows the new balance.
async function begin(page, id, button, fields = {}) {
  await page.goto(`/invoice?id=${id}`);
  assert.doesNotMatch(await page.innerText("main"), TECHNICAL);
  await choose(page, button);
  await fill(page, fields);
  if (await page.getByRole("button", { name: SHOW }).count()) await press(page, SHOW);
  assert.doesNotMatch(await page.innerText("main"), TECHNICAL);
}

async function act(page, id, button, fields) {
  await begin(page, id, button, fields);
  await confirm(page);
}

async function shows(page, ...rows) {
  const shown = await preview(page);
  for (const row of rows) assert(shown.includes(row), `${row} is not in ${shown}`);
}

test("each action is undone, and the preview names the hour without a charge", async (t) => {
  const page = await open(t, "/");
  const transfer = { amount: "30.00", reference: "t1" };
  for (const [id, button, fields, undo, row] of [
    ["u-part", "Record a transfer", transfer, 'transfer "t1" of 30.00 EUR', "Open 50.00 80.00"],
    ["u-paid", "Record a transfer", { amount: "80.00", reference: "t2" }, 'transfer "t2" of 80.00 EUR', "Status Paid Pending"],
    ["u-note", "Record a credit note", { amount: "80.00", reference: "CN" }, 'credit note "CN" of 80.00 EUR', "Open 0.00 80.00"],
    ["u-gone", "Cancel invoice", { reason: "no" }, "cancellation", "Status Cancelled Pending"],
  ]) {
    submit([[id, id, 8000]]);
    await act(page, id, button, fields);
    await begin(page, id, `Undo the ${undo}`, { reason: "slip" });
    await shows(page, row);
    await sees(page, "Nothing is charged for an hour");
    const again = await poster(page);
    await confirm(page);
    assert.equal((await again({})).status(), 409);
    assert.deepEqual([get(id).status, get(id).balance.due_minor], ["PENDING", 8000], id);
    assert.equal(await page.locator("#changes").count(), 0);
    assert.doesNotMatch(await page.innerText("main"), TECHNICAL);
  }
});

test("an undo asks first if money has moved since", async (t) => {
  submit([["kept", "kim", 8000]]);
  const page = await open(t, "/");
  await act(page, "kept", "Record a transfer", { amount: "90.00", reference: "t3" });
  await act(page, "kept", "Keep the overpayment", { reason: "a tip" });
  await act(page, "kept", "Record a refund", { amount: "4.00", reference: "back" });
  await begin(page, "kept", "Undo the decision to keep what was paid", { reason: "no tip" });
  await sees(page, "Money was charged, refunded or marked as paid");
  await checkAccessible(page);
  assert.equal((await (await poster(page))({})).status(), 409);
  assert.equal(get("kept").status, "PAID");
  await page.getByRole("checkbox").check();
  await confirm(page);
  await act(page, "kept", 'Undo the refund "back" of 4.00 EUR', { reason: "never sent" });
  assert.equal(get("kept").balance.to_refund_minor, 1000);
});

test("a voided slip leaves the invoice scheduled, and any other void can be undone", async (t) => {
  submit([["wrong", "wim", 8000]], "2099-01-01");
  const page = await open(t, "/");
  await act(page, "wrong", "Record a transfer", { amount: "80.00", reference: "t4" });
  await act(page, "wrong", "Void an entry", { reason: "wrong invoice" });
  assert.equal(get("wrong").status, "PENDING");
  await sees(page, /The next charge follows in .*2099-01-01/);

  await act(page, "wrong", "Record a transfer", { amount: "80.00", reference: "other" });
  await begin(page, "wrong", "Void an entry", { reason: "sent back" });
  await page.getByLabel("Only void it").check();
  await press(page, SHOW);
  await shows(page, "Status Paid Failed");
  await checkAccessible(page);
  await confirm(page);
  await act(page, "wrong", "Undo the void", { reason: "it was right" });
  assert.equal(get("wrong").status, "PAID");
});

test("an amount and a date are corrected under the bank's reference", async (t) => {
  submit([["typo", "tom", 59381], ["anew", "ann", 59381]]);
  const page = await open(t, "/", BERLIN);
  const slip = { amount: "539.81", reference: "KA 88/3", date: "2020-12-02" };
  await act(page, "typo", "Record a transfer", slip);
  await begin(page, "typo", 'Correct the transfer "KA 88/3" of 539.81 EUR', {
    amount: "593.81", date: "2020-12-01", reason: "swapped digits",
  });
  await shows(page, "Status Pending Paid");
  await checkAccessible(page);
  await confirm(page);
  assert.deepEqual(get("typo").balance.entries.map((entry) => entry.amount_minor), [59381]);
  // Midnight in Berlin is 30 November there.
  const west = await open(t, "/invoice?id=typo", { timezoneId: "America/Los_Angeles" });
  await west.reload();
  await sees(west.locator("#balance"), /^2020-12-01$/);
  await west.goto("/invoices?customer=tom");
  await sees(west, "Paid 2020-12-01");

  const reference = "KA 88/4";
  await act(page, "anew", "Record a transfer", { ...slip, reference });
  await act(page, "anew", "Void an entry", { reason: "typo" });
  await begin(page, "anew", "Record a transfer", { amount: "593.81", reference });
  await press(page, "Record a transfer");
  await sees(page, "This entry replaces it");
  assert.equal(get("anew").status, "PENDING");
  await page.getByRole("checkbox").check();
  await confirm(page);
  assert.equal(get("anew").status, "PAID");
});

test("a credit note after the payment asks first, and the page says why to refund", async (t) => {
  submit([["late-note", "nia", 8000]]);
  const page = await open(t, "/");
  await act(page, "late-note", "Record a transfer", { amount: "80.00", reference: "t5" });
  await begin(page, "late-note", "Record a credit note", { amount: "81.00", reference: "CN" });
  await sees(page, "at most 80.00 EUR");
  await begin(page, "late-note", "Record a credit note", { amount: "15.00", reference: "CN" });
  await shows(page, "To refund 0.00 15.00");
  assert.equal((await (await poster(page))({})).status(), 409);
  await page.getByRole("checkbox").check();
  await confirm(page);
  await sees(page, /credit notes? .*15\.00 EUR/i);
  await sees(page, 'Pay 15.00 EUR of "t5" back');
});

test("one form proposes the parts for all stopped invoices, and a part is corrected", async (t) => {
  submit([["s1", "sue", 8000], ["s2", "sue", 5000], ["s3", "sue", 2000]]);
  const page = await open(t, "/");
  await act(page, "s1", "Record a transfer", { amount: "150.00", reference: "t6" });
  await begin(page, "s3", "Split the payment");
  const part = (id) => page.getByLabel(`Amount for ${id}`);
  assert.deepEqual([await part("s2").inputValue(), await part("s3").inputValue()], ["50.00", "20.00"]);
  await sees(page, "80.00 EUR of the payment stay on invoice s1");
  await checkAccessible(page);
  await part("s2").fill("50.01");
  await press(page, SHOW);
  await sees(page, "Invoice s2 lacks only 50.00 EUR");
  await part("s2").fill("5.00");
  await press(page, SHOW);
  await confirm(page);
  assert.deepEqual(statuses("s1", "s2", "s3"), ["REVIEW", "PENDING", "PAID"]);
  await page.goto("/invoice?id=s1");
  await checkAccessible(page);

  await begin(page, "s1", 'Correct the split that gave 5.00 EUR of transfer "t6" to invoice s2', { amount: "50.00" });
  await shows(page, "To refund 45.00 0.00", "Open 45.00 0.00");
  await confirm(page);
  assert.deepEqual(statuses("s1", "s2", "s3"), ["PAID", "PAID", "PAID"]);
  await begin(page, "s1", 'Undo the split that gave 20.00 EUR of transfer "t6" to invoice s3', { reason: "slip" });
  await shows(page, "Paid 80.00 100.00", "Paid 20.00 0.00");
});

test("an overpayment waits for the next invoice", async (t) => {
  submit([["jan", "mira", 8000]]);
  const page = await open(t, "/");
  await act(page, "jan", "Record a transfer", { amount: "85.95", reference: "t7" });
  await begin(page, "jan", "Split the payment", { other_invoice: "feb" });
  await sees(page, "billingd has no invoice feb yet");
  await checkAccessible(page);
  assert.equal((await (await poster(page))({})).status(), 409);
  await page.getByRole("checkbox").check();
  await confirm(page);
  submit([["feb", "mira", 5710]]);
  assert.deepEqual([...statuses("jan", "feb"), get("feb").balance.due_minor], ["PAID", "PENDING", 5115]);
});

test("a stale form says what has changed", async (t) => {
  submit([["stale", "sam", 8000]]);
  const page = await open(t, "/");
  await begin(page, "stale", "Record a transfer", { amount: "30.00", reference: "mine" });
  billingctl("invoice paid stale --amount 25.00 --reference colleague");
  await press(page, "Record a transfer");
  await sees(page, "has changed since you saw it");
  const news = await page.innerText(".history");
  assert.match(news, /"colleague" is 25\.00 EUR/);
  assert.doesNotMatch(news, /was submitted/);
  await shows(page, "Open 55.00");
  await checkAccessible(page);
});

test("an open dispute is shown, and no refund is offered or advised", async (t) => {
  const page = await open(t, "/");
  for (const id of ["disputed", "disputed-twice"]) {
    await page.goto(`/invoice?id=${id}`);
    await sees(page.locator(".banner"), `disputes 80.00 EUR of payment pi_${id}`);
    await showMore(page);
    const buttons = await page.locator("a.button:visible").allTextContents();
    assert.deepEqual(buttons.filter((name) => /refund|keep/i.test(name)), []);
    assert.doesNotMatch(await page.innerText("main"), /Refund \d|Pay \d|To refund/);
    await checkAccessible(page);
  }
  await page.getByText("Has money gone back to the customer already?").click();
  await follow(page, "Enter that refund");
  await sees(page, "Refund nothing");
  assert.equal(await page.inputValue("[name=amount]"), "");
  await page.getByLabel("bank 1").check();
  await fill(page, { amount: "80.00", reference: "sent yesterday" });
  await press(page, SHOW);
  await confirm(page);
  assert.equal(get("disputed-twice").balance.refunded_minor, 8000);
});

test("the safest payment is refunded, and a debit gets a warning", async (t) => {
  const page = await open(t, "/invoice?id=debited");
  await sees(page, 'Pay 80.00 EUR of "bank 2" back');
  await sees(page, /"pi_debited" is a bank debit/);
  await begin(page, "debited", "Record a refund");
  assert(await page.getByLabel("bank 2").isChecked());
  await page.getByLabel("pi_debited").check();
  await press(page, SHOW);
  await sees(page, "even after its refund");
});

test("a running debit cannot be recorded as paid, by any form", async (t) => {
  const page = await open(t, "/invoice?id=running");
  assert(!(await forms(page)).join().includes("charged"));
  await begin(page, "running", "Record a transfer", { amount: "80.00" });
  const version = await page.inputValue("[name=version]");
  const byTransfer = await (await poster(page))({ reference: "pi_running", insist: "pi_running" });
  const url = new URL("/action?do=charged&id=running", page.url());
  const form = { version, reference: "pi_running", reason: "Stripe shows it" };
  const posted = await page.request.post(url.href, { headers: { origin: url.origin }, form });
  for (const response of [byTransfer, posted, await page.request.get(url.href)]) {
    assert.equal(response.status(), 409);
    assert.match(await response.text(), /bank debit is still running/);
  }
  assert.equal(get("running").status, "WAITING");
});

test("a clerk says what a refund was for", async (t) => {
  const page = await open(t, "/");
  await begin(page, "refunded", 'Undo the transfer "bank 3" of 80.00 EUR', { reason: "not hers" });
  await page.getByRole("checkbox").check();
  await confirm(page);
  assert.deepEqual(await offered(page), ["Explain the refund"]);
  for (const [answer, status, due] of [["A gift", "PAID", 0], ["It returned", "PENDING", 8000]]) {
    await page.goto("/invoice?id=refunded");
    await follow(page, "Explain the refund");
    assert.equal(await page.locator(":checked").count(), 0);
    await page.getByLabel(answer).check();
    await press(page, SHOW);
    await checkAccessible(page);
    await confirm(page);
    assert.deepEqual([get("refunded").status, get("refunded").balance.due_minor], [status, due]);
    await act(page, "refunded", 'Undo the answer about refund "re_1"', { reason: "asked again" });
    assert.equal(get("refunded").status, "REVIEW");
  }
});

test("a payment from before a cancellation is kept or refunded", async (t) => {
  submit([["closed", "cleo", 8000]]);
  const page = await open(t, "/");
  await act(page, "closed", "Cancel invoice", { reason: "given up" });
  await act(page, "closed", "Record a transfer", { amount: "30.00", reference: "t8", date: "2020-05-05" });
  assert.deepEqual(await offered(page), ["It was owed", "Record a refund"]);
  await begin(page, "closed", "Record a refund");
  await shows(page, "Refunded 0.00 30.00");
  await act(page, "closed", "It was owed", { reason: "owed then" });
  assert.deepEqual([get("closed").status, get("closed").balance.to_refund_minor], ["CANCELLED", 0]);
});

test("a transfer after a cancellation has two equal answers", async (t) => {
  submit([["given-up", "gus", 8000]]);
  const page = await open(t, "/");
  await act(page, "given-up", "Cancel invoice", { reason: "will transfer it" });
  await act(page, "given-up", "Record a transfer", { amount: "80.00", reference: "t9" });
  assert.deepEqual(await offered(page), ["It was owed", "Record a refund"]);
  assert.equal(await page.locator("main .primary").count(), 0);
  await act(page, "given-up", "It was owed", { reason: "as agreed" });
  const { balance, next_step } = get("given-up");
  assert.deepEqual([balance.paid_minor, balance.to_refund_minor, next_step], [8000, 0, null]);
});

test("a charge is deferred with its debt open, and the deferral is lifted", async (t) => {
  submit([["deferred", "dana", 8000]]);
  const page = await open(t, "/", BERLIN);
  const date = new Date(Date.now() + 20 * DAY_MS).toISOString().slice(0, 10);
  await begin(page, "deferred", "Defer the charge", { date, reason: "will transfer it" });
  await checkAccessible(page);
  assert.equal((await (await poster(page))({ date: "soon" })).status(), 400);
  await confirm(page);
  await sees(page, `No new charge begins before ${date}: will transfer it.`);
  assert.deepEqual([get("deferred").status, get("deferred").balance.due_minor], ["PENDING", 8000]);
  assert.deepEqual(await offered(page), ["Record a transfer"]);
  assert.doesNotMatch((await forms(page)).join(), /retry/);
  await page.goto("/invoices?unpaid=1&customer=dana");
  await sees(page, `Deferred until ${date}: will transfer it`);

  await begin(page, "deferred", "Lift the deferral");
  await sees(page, "may be charged at once");
  await confirm(page);
  assert.doesNotMatch((await forms(page)).join(), /lift/);
  assert.doesNotMatch(await page.innerText(".outlook"), /No new charge/);
  assert.deepEqual([get("deferred").status, get("deferred").balance.due_minor], ["PENDING", 8000]);
});

test("a failed refund needs a person until a clerk has checked it", async (t) => {
  const page = await open(t, "/invoices?needs=refund_failed");
  await follow(page, "gift");
  assert.deepEqual(await offered(page), ["Mark the failure as checked"]);
  await act(page, "gift", "Mark the failure as checked");
  assert.deepEqual([get("gift").status, get("gift").balance.refunded_minor], ["PAID", 0]);
  await page.goto("/invoices?needs=refund_failed");
  await sees(page, "No invoice is on this list.");
});

test("a return after a cancellation needs a person until a clerk gives it up", async (t) => {
  const page = await open(t, "/invoices?needs=late_return");
  await follow(page, "returned");
  assert.deepEqual(await offered(page), ["Give up the returned money"]);
  await begin(page, "returned", "Reopen");
  await sees(page, "and the part that was cancelled");
  await act(page, "returned", "Give up the returned money");
  assert.deepEqual([get("returned").status, get("returned").balance.due_minor], ["CANCELLED", 0]);
  await page.goto("/invoices?needs=late_return");
  await sees(page, "No invoice is on this list.");
});

test("a clerk checks a job's calls with other metadata", async (t) => {
  const page = await open(t, "/invoice?id=repeated");
  assert.match(await page.innerText("main"), /other values of "<i>part<\/i>"/);
  assert.deepEqual(await offered(page), ["Mark the calls as checked"]);
  await act(page, "repeated", "Mark the calls as checked");
  assert.deepEqual([get("repeated").status, get("repeated").next_step], ["PAID", null]);
});
