// A clerk's day: ends each kind of REVIEW, records money and finds invoices. mod.rs has the ledger.

const assert = require("node:assert/strict");
const { test } = require("node:test");
const {
  open, billingctl, sees, choose, ids, get, fill, poster, press, preview, confirm, search,
  checkAccessible,
} = require("./browser.js");

const offered = (page) => page.locator("#next-actions a").allTextContents();
const status = async (response) => (await response).status();

// Opens the form from the invoice's page, and fills it until it shows the new balance.
async function begin(page, id, action, fields) {
  await page.goto(`/invoice?id=${id}`);
  assert.doesNotMatch(await page.innerText("main"), /billingctl|billing-worker/);
  await choose(page, action);
  await fill(page, fields);
  if (fields.amount) await press(page, "Show the new balance");
}

test("the overview has the money and then the work, and each count is that of its list", async (t) => {
  const page = await open(t, "/");
  const headings = await page.locator("h2").allTextContents();
  const below = ["Collected by day", "Unpaid by age", "Charge run"];
  assert.deepEqual(headings, ["Money", "Needs a person 14", ...below]);
  await checkAccessible(page);
  const links = await page.$$eval("main a[href^='/invoices?']:not(.invoices a)", (all) =>
    all.map((link) => [link.href, Number(link.textContent.match(/\d+/g).pop())]),
  );
  assert.equal(links.length, 7);
  for (const [href, count] of links) {
    await page.goto(href);
    assert.equal((await ids(page)).length, count, href);
  }
});

test("an excess is kept by picking its payment, and a typed one is refused", async (t) => {
  const page = await open(t, "/invoice?id=keep");
  assert.deepEqual(await offered(page), ["Record a refund", "Keep the overpayment"]);
  await checkAccessible(page);
  await begin(page, "keep", "Split the payment", { other_invoice: "secure", amount: "20.00" });
  assert((await preview(page)).includes("Paid 0.00 20.00"), "another customer can get the excess");
  await begin(page, "keep", "Keep the overpayment", { reason: "a tip" });
  const expected = ["Owed 150.00 170.00", "Paid 170.00 170.00", "To refund 20.00 0.00"];
  assert.deepEqual(await preview(page), ["Status Review Paid", ...expected]);
  await checkAccessible(page);
  assert.equal(await status((await poster(page))({ reference: "4715" })), 400);
  await confirm(page);
  assert.equal(get("keep").balance.paid_minor, 17_000);

  for (const [amount, reference] of [["17.00", "4715"], ["170.00", "Kiosk, December"]]) {
    await begin(page, "keep", "Record a transfer", { amount, reference });
    await press(page, `Record a transfer: keep, ${amount} EUR`);
    await sees(page, '"transfer 4715" is recorded already, with 170.00 EUR');
  }
  await checkAccessible(page);
  assert.equal(get("keep").balance.paid_minor, 17_000);
});

test("a transfer on top of a charge is refunded once, however often the form is sent", async (t) => {
  const page = await open(t, "/invoice?id=twice");
  await page.getByText("Technical details").click();
  await sees(page, /^Charge attempts1$/);
  const said = [await page.innerText("main"), get("twice").note];
  said.push(billingctl("invoice explain twice"), billingctl("invoice history twice"));
  assert.doesNotMatch(said.join(), /second time|other charges/);
  await begin(page, "twice", "Record a refund", { reference: "back" });
  assert.match(await page.inputValue(":checked"), /^pi_/, "a card's refund rules out its dispute");
  await page.getByLabel("transfer 4716").check();
  await press(page, "Show the new balance");
  assert((await preview(page)).includes("Refunded 0.00 20.00"));
  await checkAccessible(page);
  const post = await poster(page);
  assert.equal(await status(post({ amount: "2.00" })), 409, "the form has not shown that balance");
  assert.equal(await status(post({ amount: "20.01" })), 400);
  const codes = await Promise.all([..."abcd"].map((it) => status(post({ reference: `to ${it}` }))));
  assert.deepEqual(codes.sort(), [303, 409, 409, 409]);
  await press(page, "Record a refund");
  await sees(page, "has changed since you saw it");
  const { refunded_minor, entries } = get("twice").balance;
  assert.deepEqual([get("twice").status, refunded_minor, entries.length], ["PAID", 2_000, 3]);

  await begin(page, "twice", "Record a refund", { amount: "5.00", reference: "goodwill" });
  await press(page, "Record a refund");
  await sees(page, "A refund there counts twice");
});

test("a payment is split, and the form shows both invoices", async (t) => {
  const page = await open(t, "/invoice?id=january");
  assert.deepEqual(await offered(page), ["Split the payment"]);
  await begin(page, "february", "Record a transfer", { amount: "50.00", reference: "4717" });
  await press(page, "Record a transfer");
  await sees(page, "split that payment instead");
  await begin(page, "february", "Split the payment", { amount: "50.00" });
  const paid = (await preview(page)).filter((row) => row.startsWith("Paid"));
  assert.deepEqual(paid, ["Paid 130.00 80.00", "Paid 0.00 50.00"]);
  await checkAccessible(page);
  await confirm(page);
  assert.deepEqual([get("january").status, get("february").status], ["PAID", "PAID"]);
});

test("no step is offered that would guess a sum or charge it again", async (t) => {
  const page = await open(t, "/");
  for (const [id, steps] of [
    // The row's 50 may be what the payment of 50 has left.
    ["half", ["Void an entry", "Enter the total", "The payment is already deducted"]],
    ["unknown", ["Enter the invoice amount"]],
  ]) {
    await page.goto(`/invoice?id=${id}`);
    assert.deepEqual(await offered(page), steps);
  }
  await page.goto("/invoice?id=row");
  await choose(page, "Record a transfer");
  assert.equal(await page.inputValue("[name=amount]"), "");
  await begin(page, "other-sum", "Confirm the entry", {});
  await sees(page, "This gives up 10.00 EUR.");
  await checkAccessible(page);

  // No sum of the invoice shows this refund, so the button must.
  await begin(page, "dollars", "Record a refund", { amount: "8.00", reference: "re_1" });
  await sees(page, "Record a refund: dollars, 8.00 USD");
  const other = await (await poster(page))({ amount: "80.00", insist: "re_1" });
  assert.match(await other.text(), /Check the new balance/);
});

test("a reference stays text, and a refund is advised in the invoice's currency", async (t) => {
  const page = await open(t, "/");
  await begin(page, "mixed", "Confirm the entry", { reason: "agreed" });
  await confirm(page);
  const odd = '"><i>x</i>\u202e';
  billingctl("invoice paid mixed --amount 20.00 --reference less");
  billingctl("invoice paid mixed --amount 30.00 --reference", odd);
  await page.goto("/invoice?id=mixed");
  await sees(page, 'Pay 30.00 EUR of "\\"><i>x</i>\\u{202e}" back');
  for (const reference of ["first", "second"]) {
    await begin(page, "mixed", "Record a refund", { reference });
    assert.equal(await page.locator("main i").count(), 0);
    await confirm(page);
  }
  assert.equal(get("mixed").balance.refunded_minor, 5_000);
});

test("the other steps end their reviews as the form has shown", async (t) => {
  const page = await open(t, "/");
  for (const [id, action, fields, row, status] of [
    ["other-sum", "Confirm the entry", { reason: "agreed" }, "Owed in question 70.00", "PAID"],
    ["dollars", "Void an entry", { reason: "not ours" }, "Open in question 80.00", "FAILED"],
    ["row", "The payment is already deducted", {}, "Open in question 50.00", "PENDING"],
    ["half", "The payment is already deducted", {}, "Open 0.00 50.00", "PENDING"],
    ["short", "Record a transfer", { amount: "20.00", reference: "lost" }, "Paid 60.00 80.00", "PAID"],
    ["above", "Enter the invoice amount", { amount: "85.00" }, "Owed 80.00 85.00", "PAID"],
    ["unknown", "Enter the invoice amount", { amount: "40.00", customer: "Ana" }, "Owed 0.00 40.00", "REVIEW"],
    ["unknown", "Confirm the entry", { reason: "hers" }, "Paid 40.00 40.00", "PAID"],
  ]) {
    await begin(page, id, action, fields);
    const shown = await preview(page);
    assert(shown.includes(row) && shown[0].toUpperCase().endsWith(status), `${id}: ${shown}`);
    await confirm(page);
    assert.equal(get(id).status, status, id);
  }
  assert.doesNotMatch(billingctl("charge list --review"), /REVIEW/);
});

test("a part payment and a credit note are recorded with their dates", async (t) => {
  const [page, id] = [await open(t, "/", { timezoneId: "Asia/Tokyo" }), "INV-2026-2001"];
  const part = { amount: "100,00", reference: "Ü 17", date: "2020-02-03" };
  await begin(page, id, "Record a transfer", part);
  assert((await preview(page)).includes("Open 249.00 149.00"));
  await checkAccessible(page);
  assert.equal(await status((await poster(page))({ date: "2999-01-01" })), 400);
  const backButton = await poster(page);
  await page.getByRole("button", { name: "Record a transfer" }).dblclick();
  await sees(page, "Your change is saved");
  assert.match(await (await backButton({ preview: "1" })).text(), /has changed since you saw it/);

  await begin(page, id, "Record a credit note", { amount: "150.00", reference: "CN-1" });
  await sees(page, "only 149.00 EUR are open");
  await fill(page, { amount: "49.00", date: "2020-03-01" });
  await press(page, "Show the new balance");
  await confirm(page);
  const { due_minor, entries } = get(id).balance;
  const dates = entries.map(({ at }) => at);
  assert.deepEqual([due_minor, dates], [10_000, ["2020-02-02T15:00:00Z", "2020-02-29T15:00:00Z"]]);
});

test("invoices are found by words and dates, and a customer has totals", async (t) => {
  const page = await open(t, "/", { timezoneId: "Asia/Tokyo" });
  for (const text of ["MÜLLER 2001", "muller 249.00", "inv-2026-2001", "ü 17 bäck"]) {
    await search(page, text);
    await sees(page, `Search for ${text}`);
    assert.deepEqual(await ids(page), ["INV-2026-2001"], text);
  }
  await search(page, "müller");
  await sees(page, "Search for müller");
  await page.getByRole("link", { name: "Bäckerei Müller" }).first().click();
  const totals = () => page.locator("#totals dl div").allTextContents();
  await sees(page, "Totals");
  const sums = ["Owed280.00 EUR", "Credited49.00 EUR", "Paid100.00 EUR", "Open180.00 EUR"];
  assert.deepEqual(await totals(), sums);
  await checkAccessible(page);
  for (const [date, from, to, listed] of [
    ["due", "2020-01-01", "", ["INV-2026-2001", "secure"]],
    ["due", "", "2020-01-01", []],
    ["paid", "2020-02-04", "", []],
    ["paid", "2020-02-03", "2020-02-03", ["INV-2026-2001"]],
  ]) {
    await page.selectOption("[name=date]", date);
    await fill(page, { from, to });
    await press(page, "Filter");
    assert.deepEqual(await ids(page), listed, `${date} ${from} ${to}`);
  }
  assert.equal((await totals())[0], "Owed200.00 EUR");
});
