// What a clerk meets in the first days with an application's invoices. mod.rs has the ledger.

const assert = require("node:assert/strict");
const { test } = require("node:test");
const {
  open, billingctl, sees, follow, choose, fill, press, confirm, search, checkAccessible,
} = require("./browser");

const text = (page, selector = "main") => page.locator(selector).innerText();

test("a second id says nothing false about the customer's other invoice", async (t) => {
  const checkOther = async () => {
    const other = await text(await open(t, "/invoice?id=unknown"));
    assert.match(other, /outcome of its application's charge is unknown/);
    assert.doesNotMatch(other, /amount (has )?changed|changed amount/);
    assert.doesNotMatch(billingctl("invoice get unknown"), /amount has changed/);
  };
  await checkOther();
  assert.doesNotMatch(await text(await open(t, "/"), "#money"), /To refund/);
  const page = await open(t, "/invoice?id=named-twice");
  await follow(page, "It is the same payment");
  await confirm(page);
  assert.match(await text(page, ".history"), /Entry ch_1 is the same payment as pi_1/);
  await checkOther();
});

test("a typed return counts at the provider, and its steps are on show", async (t) => {
  const page = await open(t, "/invoice?id=back");
  await choose(page, "Record a return");
  await fill(page, { amount: "0", reference: "dp_1" });
  await press(page, "Show the new balance");
  await sees(page, "must be above zero");
  await fill(page, { amount: "49.00" });
  await press(page, "Show the new balance");
  await confirm(page);
  const steps = await page.locator("#next-actions a").allTextContents();
  assert.deepEqual(steps, ["It is reversed", "Mark as still running", "Retry now"]);
  assert.equal(await page.locator("a.primary").count(), 0);
  assert.match(await text(page, "#balance tr[data-key=pi_back]"), /returned in full/);
  assert.equal(await page.locator("#balance .outdated").count(), 0);

  await page.reload();
  assert(await page.getByText("Your change is saved").isHidden());

  await page.goto("/movements?month=all");
  assert.equal(await text(page, "[data-label='Net at the provider']"), "147.00 EUR");
  assert.doesNotMatch(await text(page, "#totals"), /Net by transfer/);
});

test("the search finds a payment that has failed before another one paid", async (t) => {
  const page = await open(t, "/");
  await search(page, "tr_1");
  await page.waitForURL(/invoice\?id=later/);
  assert.match(await text(page, ".history"), /declined the charge.*tr_1/);
});

test("a plain lease has its history, and is released by force", async (t) => {
  const page = await open(t, "/cluster");
  await follow(page, "report-1");
  await sees(page, '"ana" got the lease');
  await page.getByText("Technical details").click();
  await follow(page, "Force release");
  await fill(page, { reason: "ana has left" });
  await checkAccessible(page);
  await confirm(page);
  assert.equal(new URL(page.url()).pathname, "/cluster");
  assert.doesNotMatch(await text(page), /report-1/);
  assert.match(billingctl("invoice history report-1"), /ana has left/);
});

test("a deferral that is too far is refused in the form's words", async (t) => {
  const page = await open(t, "/action?do=defer&id=declined");
  await fill(page, { date: `${new Date().getFullYear() + 3}-01-01`, reason: "will pay" });
  await press(page, "Defer the charge");
  await sees(page, "The day must be after today, and at most a year ahead");
});

test("the history calls a clerk a person", async (t) => {
  const page = await open(t, "/invoice?id=declined");
  await choose(page, "Record a transfer");
  await fill(page, { amount: "5.00", reference: "bank 1" });
  await press(page, "Show the new balance");
  await confirm(page);
  await page.locator("#changes").getByRole("link", { name: /^Undo/ }).click();
  await fill(page, { reason: "a slip" });
  await confirm(page);
  assert.match(await text(page, ".history"), /A person undid the transfer/);
});

// At any time, one of these zones has another day than UTC.
for (const timezoneId of ["Etc/GMT+12", "Etc/GMT-14"]) {
  test(`a browser's first form is dated today in ${timezoneId}`, async (t) => {
    const page = await open(t, "/action?do=refund&id=long", { timezoneId });
    const today = new Date().toLocaleDateString("sv", { timeZone: timezoneId });
    assert.equal(await page.inputValue("[name=date]"), today);
    assert.equal(await page.getAttribute("[name=date]", "max"), today);
  });
}

test("on a phone, a long payment id leaves the date its room", async (t) => {
  const page = await open(t, "/invoice?id=long", { viewport: { width: 360, height: 800 } });
  const lines = await page.locator("#balance td.date").evaluate((cell) => {
    const range = new Range();
    range.selectNodeContents(cell);
    return range.getClientRects().length;
  });
  assert(lines <= 2, `${lines} lines`);
  await checkAccessible(page);
});
