// The page of a cluster without roles. The arguments are the process ids of its two nodes.

const assert = require("node:assert/strict");
const fs = require("node:fs");
const { test } = require("node:test");
const {
  open, billingctl, sees, follow, choose, showMore, get, fill, press, withLeader, search,
  checkAccessible,
} = require("./browser.js");

const [ownNode, otherNode] = process.argv.slice(2).map(Number);
const ODD_ID = "../<img/src=x>?a=1&b#%2e".padEnd(128, "W");

async function confirm(page, fields = { reason: "checked" }) {
  await fill(page, fields);
  await withLeader(async () => {
    const [response] = await Promise.all([page.waitForNavigation(), page.click("button.primary")]);
    return response;
  });
}

test("markup stays text, and every view is accessible and fits a phone", async (t) => {
  const header = "invoice_id,customer_id,amount_minor,currency";
  fs.writeFileSync("odd.csv", `${header}\n${ODD_ID},<i>cus,1000000000000,EUR\n`);
  billingctl("invoice submit odd.csv");
  billingctl("invoice cancel", ODD_ID, "--reason", "<i>late</i>\u202e");
  const page = await open(t, "/", { timezoneId: "Asia/Tokyo" });
  await sees(page, "answer its question");
  await sees(page, /Read at .* (JST|\+09)/);
  await sees(page, "The outcome of the charge is unknown");
  await checkAccessible(page);
  await search(page, "Müller GmbH");
  await sees(page, "Nothing found");
  await search(page, "<i>cus");
  await sees(page, "10,000,000,000.00 EUR");
  await checkAccessible(page);
  await follow(page, ODD_ID);
  await sees(page, "<i>late</i>\\u{202e}");
  assert.equal(await page.locator("main img, main i").count(), 0);
  await checkAccessible(page);
  await choose(page, "Record a transfer");
  await fill(page, { amount: "10000000000.00" });
  await press(page, "Show the new balance");
  await sees(page, `Record a transfer: ${ODD_ID}, 10,000,000,000.00 EUR`);
  await checkAccessible(page);
  await page.goto("/cluster");
  await sees(page, "worker-1");
  await checkAccessible(page);
});

test("an update keeps focus, selection, scroll position and typed text", async (t) => {
  const page = await open(t, "/invoice?id=inv-1", { viewport: { width: 800, height: 300 } });
  await page.getByRole("searchbox").fill("half an id");
  await showMore(page);
  await page.getByRole("link", { name: "Cancel invoice" }).focus();
  await page.getByText("It is not paid").evaluate((p) => getSelection().selectAllChildren(p));
  const use = () => [document.activeElement.href, `${getSelection()}`, scrollY > 0];
  // A button above the link goes away, so the link stays in place only if the browser scrolls.
  const place = () => document.activeElement.getBoundingClientRect().top;
  const top = await page.evaluate(place);
  const before = await page.evaluate(use);
  assert(before.every(Boolean));
  billingctl("invoice paid inv-1 --reference transfer-1");
  await sees(page, "closed as paid");
  assert.deepEqual(await page.evaluate(use), before);
  assert(Math.abs((await page.evaluate(place)) - top) <= 1);
  assert.equal(await page.getByRole("searchbox").inputValue(), "half an id");

  await page.evaluate(() => getSelection().empty());
  await sees(page, "It is paid");
  const refresh = await page.waitForResponse(/invoice/);
  assert.doesNotMatch(await refresh.text(), /closed as paid/, "the history is read only once");
  await sees(page, "closed as paid");
});

test("an update leaves More actions open, and changes its buttons", async (t) => {
  const page = await open(t, "/invoice?id=inv-3");
  const button = (name) => page.locator("#more").getByRole("link", { name });
  assert(await button("Cancel invoice").isHidden());
  await showMore(page);
  await button("Cancel invoice").waitFor();
  // An update would keep the element with the focus in any case.
  await page.getByRole("searchbox").focus();
  billingctl("invoice paid inv-3 --reference transfer-3");
  await button("Record a refund").waitFor();
  assert(await button("Cancel invoice").isHidden());
  await checkAccessible(page);
});

test("progress follows new invoices, and updates can be paused", async (t) => {
  const page = await open(t, "/");
  await page.clock.install();
  await page.reload();
  await page.getByRole("button", { name: "Pause updates" }).click();
  await page.evaluate(() => {
    const original = fetch;
    window.fetches = 0;
    window.fetch = (...all) => (fetches++, original(...all));
  });
  await page.clock.runFor(10_000);
  assert.equal(await page.evaluate("fetches"), 0);
  billingctl("invoice generate 1000 --prefix new- --submit");
  await page.getByRole("button", { name: "Resume updates" }).click();
  await sees(page, /\d of 1,06\d invoices processed/);
  await sees(page, "when the run began");
});

test("lists and actions work without JavaScript", async (t) => {
  const page = await open(t, "/invoices?customer=cus-1", { javaScriptEnabled: false });
  await follow(page, "Next page");
  await follow(page, "inv-9");
  for (const [id, action, after] of [
    ["inv-9", "Cancel invoice", "CANCELLED"],
    ["inv-9", "Reopen", "PENDING"],
    ["declined", "Retry with the new method", "PENDING"],
    ["unanswered", "Resolve as not charged", "FAILED"],
    ["twice", "Void an entry", "PAID"],
    ["held", "Force release", "IN_DOUBT"],
    ["held", "Cancel invoice", "IN_DOUBT"],
  ]) {
    await page.goto(`/search?q=${id}`);
    for (const folded of await page.locator("summary").all()) await folded.click();
    await follow(page, action);
    if (id === "twice") {
      await page.getByLabel("pi_again").check();
      await page.getByRole("button", { name: "Show the new balance" }).click();
      await sees(page, /^After$/);
    }
    await confirm(page);
    await sees(page, "Your change is saved");
    assert.equal(get(id).status, after, action);
  }
  await sees(page, "not cancelled yet");
});

test("an operator's mistakes are refused", async (t) => {
  const page = await open(t, "/action?do=not-charged&id=doubt");
  await confirm(page);
  await sees(page, /Nothing was changed. The provider may still complete/);
  await page.goto("/action?do=charged&id=doubt");
  await confirm(page, { reference: "pi_twice", reason: "dashboard" });
  await sees(page, "is the payment of invoice twice");
  // The second confirmation counts only for the reference that it names.
  await page.getByRole("checkbox").check();
  await confirm(page, { reference: "pi_other" });
  await sees(page, "pays through pi_doubt");
  await page.getByRole("checkbox").check();
  await confirm(page, {});
  await sees(page, "A person confirmed payment pi_other");
  assert.equal(await page.getByText("The provider confirmed").count(), 0);
  assert.match(billingctl("invoice explain twice"), /The provider confirmed payment pi_twice/);

  // The invoice is FAILED again, but after a later payment and its refund.
  await page.goto("/action?do=retry&id=unanswered");
  billingctl("invoice paid unanswered --reference transfer-2");
  billingctl("charge strike unanswered --reference transfer-2 --evidence refunded");
  await confirm(page);
  await sees(page, "has changed since you saw it");
  assert.equal(get("unanswered").status, "FAILED");
});

test("other origins, other host names and large forms are refused", async (t) => {
  const page = await open(t, "/");
  const { origin } = new URL(page.url());
  const cancel = async (headers, reason = "x") =>
    (await page.request.post("/action?do=cancel&id=inv-2", { headers, form: { reason } })).status();
  assert.equal(await cancel({ origin }), 409);
  assert.equal(await cancel({ origin: "http://other.example" }), 403);
  assert.equal(await cancel({ origin: "http://other.example", host: "other.example" }), 403);
  assert.equal(await cancel({ origin }, "x".repeat(17_000)), 413);
  const headers = (await page.reload()).headers();
  assert.match(headers["content-security-policy"], /default-src 'none'.*frame-ancestors 'none'/);
  assert.equal(headers["cache-control"], "no-store");
});

test("the page says when its data is old, and recovers", async (t) => {
  const page = await open(t, "/");
  await page.clock.install();
  process.kill(otherNode, "SIGSTOP");
  await sees(page, "No majority of the nodes answers");
  process.kill(ownNode, "SIGSTOP");
  await page.clock.runFor(10_000);
  await sees(page, "the node does not answer");
  for (const node of [ownNode, otherNode]) process.kill(node, "SIGCONT");
  await sees(page, /^Up to date$/);
  assert.equal(await page.getByText("No majority of the nodes answers").count(), 0);
});
