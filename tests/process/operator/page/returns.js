// A person with the role clerk records a return and its reversal. returns.rs has the ledger.

const assert = require("node:assert/strict");
const fs = require("node:fs");
const { test } = require("node:test");
const {
  open, sees, choose, get, fill, poster, press, preview, confirm, search, checkAccessible, visit,
} = require("./browser");

process.env.BILLINGCTL_TOKEN_FILE = "dee.token";

const today = new Date().toISOString().slice(0, 10);

async function openAsClerk(t, path) {
  const page = await open(t, path);
  await page.getByLabel("Token").fill(fs.readFileSync("dee.token", "utf8"));
  await press(page, "Sign in");
  return page;
}

test("a clerk records a return once, finds its payment again, and reverses it", async (t) => {
  const page = await openAsClerk(t, "/invoice?id=inv-0");
  await sees(page, "dee clerk");
  await choose(page, "Record a return");
  await fill(page, { amount: "80.00", reference: "<b>dp_1</b>", date: today });
  await press(page, "Show the new balance");
  assert.match((await preview(page)).join("\n"), /Returned.* 80\.00/);
  await checkAccessible(page);
  const sendAgain = await poster(page);
  await confirm(page);
  assert.equal((await sendAgain({})).status(), 409);
  const { status, balance } = get("inv-0");
  assert.deepEqual([status, balance.due_minor, balance.entries.length], ["FAILED", 8000, 2]);
  assert.equal(balance.entries[1].day, today);
  const event = page.locator("li", { hasText: "A bank took back 80.00 EUR" });
  assert.match(await event.innerText(), /\(<b>dp_1<\/b>\)[^]*dee/);

  await visit(page, "/");
  await search(page, "pay_0");
  await page.waitForURL(/invoice\?id=inv-0/);
  await choose(page, "It is reversed");
  await checkAccessible(page);
  await confirm(page);
  assert.equal(get("inv-0").status, "PAID");
  assert.match(await page.locator("li", { hasText: "is reversed" }).innerText(), /dee/);
});

test("a form that is sent after a sign-out saves nothing, and comes back", async (t) => {
  const page = await open(t, "/action?do=refund&id=inv-1");
  const signIn = async (token) => {
    await page.getByLabel("Token").fill(token);
    await press(page, "Sign in");
  };
  const token = fs.readFileSync("dee.token", "utf8");
  await signIn(token);
  await fill(page, { amount: "9.00", reference: "re_1" });
  await press(page, "Show the new balance");
  await page.context().clearCookies({ name: /^billingd-\d/ });
  await press(page, "Record a refund");
  await sees(page, "Nothing was saved");
  await checkAccessible(page);
  await signIn("wrong");
  await signIn(token);
  const values = ["amount", "reference"].map((name) => page.inputValue(`[name=${name}]`));
  assert.deepEqual(await Promise.all(values), ["9.00", "re_1"]);
  assert.equal(get("inv-1").balance.refunded_minor, 0);
  await confirm(page);
  assert.equal(get("inv-1").balance.refunded_minor, 900);
});


test("a return and its reversal have dates that can be true", async (t) => {
  const page = await openAsClerk(t, "/invoice?id=inv-2");
  await choose(page, "Record a return");
  await fill(page, { amount: "80.00", reference: "dp_2", date: "2026-01-05" });
  await press(page, "Show the new balance");
  await sees(page, /no date before that of pay_2/);
  await fill(page, { date: today });
  await press(page, "Show the new balance");
  await confirm(page);
  await choose(page, "It is reversed");
  assert.equal(await page.inputValue("[name=date]"), today);
  await confirm(page);
  assert.equal(get("inv-2").status, "PAID");
});

test("a clerk undoes a mistyped payment, and resolves the charge again", async (t) => {
  const page = await openAsClerk(t, "/invoice?id=lost");
  const resolve = async (reference) => {
    await choose(page, "Resolve as charged");
    await fill(page, { reference, reason: "dashboard" });
    await confirm(page);
    assert.equal(get("lost").status, "PAID");
  };
  await resolve("typo");
  await choose(page, 'Undo the resolution as charged by payment "typo" of 80.00 EUR');
  await fill(page, { reason: "slip" });
  await checkAccessible(page);
  await confirm(page);
  assert.equal(get("lost").status, "REVIEW");
  // A form is outdated once a search at the provider counts.
  const deadline = Date.now() + 30_000;
  while (get("lost").open_attempt.look_up_in_ms > 0) assert(Date.now() < deadline);
  await resolve("pay_3");
});

