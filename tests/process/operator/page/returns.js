// A person with the role clerk records a return and its reversal. returns.rs has the ledger.

const assert = require("node:assert/strict");
const fs = require("node:fs");
const { test } = require("node:test");
const {
  open, sees, choose, get, fill, poster, press, preview, confirm, search, checkAccessible,
} = require("./browser");

process.env.BILLINGCTL_TOKEN_FILE = "dee.token";

test("a clerk records a return once, finds its payment again, and reverses it", async (t) => {
  const page = await open(t, "/invoice?id=inv-0");
  await page.getByLabel("Token").fill(fs.readFileSync("dee.token", "utf8"));
  await press(page, "Sign in");
  await sees(page, "dee clerk");
  await choose(page, "Record a return");
  await fill(page, { amount: "80.00", reference: "<b>dp_1</b>", date: "2026-01-15" });
  await press(page, "Show the new balance");
  assert.match((await preview(page)).join("\n"), /Returned.* 80\.00/);
  await checkAccessible(page);
  const sendAgain = await poster(page);
  await confirm(page);
  assert.equal((await sendAgain({})).status(), 409);
  const { status, balance } = get("inv-0");
  assert.deepEqual([status, balance.due_minor, balance.entries.length], ["FAILED", 8000, 2]);
  assert.equal(balance.entries[1].day, "2026-01-15");
  const event = page.locator("li", { hasText: "A bank took back 80.00 EUR" });
  assert.match(await event.innerText(), /\(<b>dp_1<\/b>\)[^]*dee/);

  await page.goto("/");
  await search(page, "pay_0");
  await page.waitForURL(/invoice\?id=inv-0/);
  await choose(page, "It is reversed");
  await checkAccessible(page);
  await confirm(page);
  assert.equal(get("inv-0").status, "PAID");
  assert.match(await page.locator("li", { hasText: "is reversed" }).innerText(), /dee/);
});
