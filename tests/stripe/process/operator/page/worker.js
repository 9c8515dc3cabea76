// The page of a ledger in test mode. A worker has charged `paid`. The provider has declined
// `secure` and `expired` for good, and `poor` until its retry.

const assert = require("node:assert/strict");
const { test } = require("node:test");
const { open, billingctl, sees, ids, checkAccessible } = require("../../../../process/operator/page/browser.js");

test("a retry that is due opens the run again", async (t) => {
  const page = await open(t, "/");
  const waiting = page.locator(".legend div", { hasText: /^Pending1$/ });
  await sees(page, /100% (\d+) of \1 invoices processed/);
  await waiting.waitFor();
  billingctl("invoice retry poor");
  await waiting.waitFor({ state: "detached" });
  assert.equal(await page.getByText("100%").count(), 0);
});

test("every view says that workers move no real money", async (t) => {
  const page = await open(t, "/invoices?status=PAID");
  const stripe = await page.getByRole("link", { name: "at Stripe" }).getAttribute("href");
  assert.match(stripe, /^https:\/\/dashboard\.stripe\.com\/(acct_\w+\/)?test\/payments\/pi_\w+$/);
  for (const path of "/ /invoices /invoice?id=paid /cluster /action?do=pause /search?q=x /x".split(" ")) {
    await page.goto(path);
    await sees(page, "Test mode. Workers move no real money.");
    assert.doesNotMatch(await page.innerText("body"), /\bLive\b/, path);
  }
});

test("a decline is told to the clerk, with a step that can work", async (t) => {
  const page = await open(t, "/invoice?id=secure");
  await sees(page, "Ask the customer to pay on your site");
  const offered = await page.locator("#next-actions a").allTextContents();
  assert.deepEqual(offered, ["Record a transfer"]);
  await checkAccessible(page);
  for (const path of ["/invoice?id=secure", "/invoice?id=expired", "/invoices?needs=failed"]) {
    await page.goto(path);
    assert.doesNotMatch(await page.innerText("main"), /your card/i, path);
  }
  await sees(page, "The card has expired (expired_card). Ask for another payment method.");
  await sees(page, "(authentication_required). Ask the customer to pay.");
});

test("test money has a row of its own in the movements", async (t) => {
  billingctl("invoice paid expired --amount 100.00 --date 2020-02-03 --reference t1");
  const page = await open(t, "/");
  await page.locator("#by-day").getByRole("img", { name: "333.33 EUR" }).waitFor();
  await sees(page.locator("[data-key=EUR] [data-key=COLLECTED]"), "333.33 EUR");
  await checkAccessible(page);
  await page.goto("/movements?month=all");
  assert.deepEqual(await ids(page.locator("#totals")), ["EUR", "EUR Test"]);
  const column = (name) => page.locator(`[data-label="${name}"]`).allTextContents();
  assert.deepEqual(await column("Net by transfer"), ["100.00 EUR", ""]);
  assert.deepEqual(await column("Net at the provider"), ["", "333.33 EUR"]);
  await checkAccessible(page);
  await page.setViewportSize({ width: 360, height: 740 });
  assert(await page.evaluate(() => document.documentElement.scrollWidth <= innerWidth));
});
