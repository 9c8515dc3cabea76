// A person states the total of an invoice from a table.

const assert = require("node:assert/strict");
const { test } = require("node:test");
const {
  open, sees, follow, choose, get, fill, press, confirm, checkAccessible,
} = require("../../../../process/operator/page/browser");

async function previewTotal(page, amount, other_money, outcome) {
  await fill(page, { amount, other_money });
  await press(page, "Show the new balance");
  await sees(page, outcome);
}

test("the form shows both books and the refund, and its answer can be undone", async (t) => {
  const page = await open(t, "/invoice?id=twice");
  await sees(page, "really came twice");
  await checkAccessible(page);
  await follow(page, "Enter the total");
  const books = await page.locator("#books tbody tr").allInnerTexts();
  assert.equal(books[2].replace(/\s+/g, " ").trim(), "Other money 80.00 EUR 80.00 EUR");
  await previewTotal(page, "80.00", "80.00", "80.00 EUR are to be refunded");
  await checkAccessible(page);
  await previewTotal(page, "80.00", "0", "nothing is due");
  assert.equal(get("twice").status, "REVIEW");
  await confirm(page);
  assert.equal(get("twice").status, "PAID");

  await follow(page, "Undo the statement of 80.00 EUR as the total");
  await fill(page, { reason: "it came twice after all" });
  await confirm(page);
  assert.equal(get("twice").next_step.kind, "STATE_TOTAL");
});

test("an unasked total shows the charge that follows", async (t) => {
  const page = await open(t, "/invoice?id=open");
  assert.deepEqual(await page.locator("#next-actions a").allTextContents(), []);
  await choose(page, "Enter the total");
  await previewTotal(page, "80.00", "10.00", "70.00 EUR are due");
  await sees(page, "although your database asks for only 50.00 EUR");
  await sees(page, "Nothing is charged for an hour");
  await confirm(page);
  assert.equal(get("open").balance.due_minor, 7000);
});
