// What a clerk reads, in a ledger with five currencies and every status. mod.rs has the ledger.

const assert = require("node:assert/strict");
const { test } = require("node:test");
const {
  open, billingctl, sees, follow, showMore, ids, fill, press, checkAccessible,
} = require("./browser.js");

const SCREEN = { viewport: { width: 1280, height: 800 } };
const TECHNICAL =
  /\b(workers?|attempts?|cluster|leases?|revision|story|struck|strike|billingctl)\b|\s--\w/i;
const ENCODED = /%[0-9A-F]{2}/;

billingctl("invoice paid voided --reference mistake-1");
billingctl("charge strike voided --reference mistake-1 --evidence typo");
billingctl("invoice cancel cancelled --reason duplicate");
billingctl("invoice paid retry_EUR --amount 100.00 --reference", "Überweisung 47/11");

test("the overview fits two screens, and has the money on the first", async (t) => {
  const page = await open(t, "/", SCREEN);
  const height = await page.evaluate(() => document.documentElement.scrollHeight);
  t.diagnostic(`the overview is ${height} px high`);
  assert(height <= 1600);
  const money = await page.locator("#money").boundingBox();
  assert(money.y + money.height <= 800);
});

test("the overview shows each sum and each reason, and no zero", async (t) => {
  const page = await open(t, "/", SCREEN);
  const currencies = await page.$$eval(".money tbody tr", (rows) => rows.map((r) => r.dataset.key));
  assert.deepEqual(currencies, ["EUR", "CHF", "GBP", "JPY", "USD"]);
  const figures = await page.locator("main :is(strong, dd, .count)").allTextContents();
  assert.deepEqual(figures.filter((text) => /^0(\.0+)?( [A-Z]{3})?$/.test(text)), []);
  const lines = await page.$$eval("#money strong", (all) => all.map((s) => s.getClientRects().length));
  assert.deepEqual(lines, Array(5 * 5 + 1).fill(1));
  assert(await page.$eval("#money", (card) => card.scrollWidth <= card.clientWidth));
  const reasons = await page.$$eval("#needs li", (all) => all.map((line) => line.dataset.key));
  assert.deepEqual(reasons, ["question", "money_returned", "held", "no_worker", "failed"]);
  await sees(page, "Waits for the customer");
  const waiting = page.locator("#for-customer [data-key=failed] .oldest > *");
  const named = (await waiting.allTextContents()).slice(0, 3);
  assert.deepEqual(named, ["failed_CHF", "Bäckerei Müller", "249.00 CHF"]);
  await checkAccessible(page);
  await follow(page, "Money returned 2");
  assert.deepEqual(await ids(page), ["voided", "chargeback"]);
  await sees(page, "Retry only if it is still owed");
  await checkAccessible(page);
});

test("an id that is only leased is in no list and no count", async (t) => {
  const page = await open(t, "/invoices");
  assert.match(billingctl("lease list"), /nightly-job/);
  const listed = await ids(page);
  assert(!listed.includes("nightly-job"));
  await sees(page, new RegExp(`^All ${listed.length}$`));
  await page.selectOption("[name=status]", "PROCESSING");
  await press(page, "Filter");
  await sees(page, "No invoice has this status.");
});

test("each of the four tabs lists what it counts, the newest first", async (t) => {
  const page = await open(t, "/invoices");
  const tabs = page.getByRole("navigation", { name: "Lists" });
  const labels = await tabs.getByRole("link").allTextContents();
  const names = labels.map((label) => label.replace(/ \d+$/, ""));
  assert.deepEqual(names, ["Needs a person", "Unpaid", "Paid", "All"]);
  const all = await ids(page);
  const paid = ["paid_USD", "paid_JPY", "paid_GBP", "paid_EUR", "paid_CHF"];
  const lists = {};
  for (const [nth, name] of names.entries()) {
    await page.goto(await tabs.getByRole("link").nth(nth).getAttribute("href"));
    const listed = await ids(page);
    assert.equal(await tabs.locator("[aria-current]").textContent(), `${name} ${listed.length}`);
    assert.deepEqual(listed, all.filter((id) => listed.includes(id)), name);
    lists[name] = listed;
  }
  // Money that waits for its invoice has no submission, and comes last.
  assert.deepEqual([all[0], ...all.slice(-2)], ["cancelled", "paid_CHF", "early"]);
  assert.deepEqual(lists.Paid, paid);
  assert.deepEqual(lists.Unpaid, all.filter((id) => !paid.includes(id) && id !== "cancelled"));

  await page.selectOption("[name=status]", "WAITING");
  await press(page, "Filter");
  assert.deepEqual(await ids(page), ["debit", "form", "early"]);
});

test("a phone shows the step, the list and then its filters", async (t) => {
  const page = await open(t, "/invoices?needs=failed", SCREEN);
  const top = async (selector) => (await page.locator(selector).boundingBox()).y;
  assert((await top(".filter")) < (await top(".invoices")));
  await page.setViewportSize({ width: 360, height: 740 });
  const list = await top(".invoices");
  assert((await top("#step")) < list && list < 740);
  for (const filter of [".filter", "[aria-label=Reason]"]) assert(list < (await top(filter)), filter);
});

test("an invoice without a question shows one main button", async (t) => {
  const page = await open(t, "/");
  for (const [id, name] of [
    ["open_EUR", "Record a transfer"],
    ["failed_EUR", "Record a transfer"],
    ["retry_USD", "Retry now"],
  ]) {
    await page.goto(`/invoice?id=${id}`);
    assert.deepEqual(await page.locator("a.button:visible").allTextContents(), [name], id);
    assert.deepEqual(await page.locator(".primary").allTextContents(), [name], id);
  }
});

test("the search finds an invoice by each value of its row", async (t) => {
  const page = await open(t, "/invoices");
  const values = "th a, td a, .number, .number small, .badge, .day, .need, .reason, .payment";
  const shown = await page.$$eval("tbody tr", (rows, values) => {
    const texts = (row) => [...row.querySelectorAll(values)].map((cell) => cell.innerText);
    return rows.flatMap((row) => texts(row).map((text) => [text, row.dataset.key]));
  }, values);
  for (const text of ["pi_secure", "pi_debit", "Überweisung 47/11", "Bäckerei Müller"]) {
    assert(shown.some(([value]) => value === text), text);
  }
  // These references no longer count, but the bank and the provider still show them.
  shown.push(["mistake-1", "voided"], ["pi_chargeback", "chargeback"]);
  const answers = new Map();
  for (const [q, id] of shown.filter(([text]) => text)) {
    if (!answers.has(q)) {
      let html = await (await page.request.get("/search", { params: { q } })).text();
      // If an id or customer has the word, as with "Failed", a link leads to the other matches.
      const wider = html.match(/href="([^"]+)">Also search/);
      if (wider) html = await (await page.request.get(wider[1].replaceAll("&amp;", "&"))).text();
      answers.set(q, html);
    }
    const found = [`<tr data-key="${id}"`, `<h1>${id} `];
    assert(found.some((html) => answers.get(q).includes(html)), `${q} does not find ${id}`);
  }
});

test("each invoice's page has a clerk's words, and one name and count", async (t) => {
  const page = await open(t, "/invoices", SCREEN);
  const statuses = await page.locator("tbody .badge").allTextContents();
  const listed = await ids(page);
  assert.equal(new Set(statuses).size, 8, "all but Processing");
  for (const path of ["/invoices", "/", "/invoices?needs=no_worker"]) {
    await page.goto(path);
    assert.doesNotMatch(await page.innerText("body"), TECHNICAL, path);
    assert.doesNotMatch(await page.innerText("body"), ENCODED, path);
  }
  for (const [row, id] of listed.entries()) {
    // The other currencies repeat the states of EUR.
    if (/_(?!EUR)/.test(id)) continue;
    await page.goto(`/invoice?id=${id}`);
    await showMore(page);
    assert.doesNotMatch(await page.innerText("body"), TECHNICAL, id);
    assert.doesNotMatch(await page.textContent("html"), ENCODED, id);
    assert.equal(await page.textContent("h1 .badge"), statuses[row]);
    assert((await page.locator(".button.primary").count()) <= 1, id);
    const attempts = await page.textContent('[data-key="Charge attempts"] dd');
    assert.match(billingctl("invoice get", id), new RegExp(`^attempts +${attempts}$`, "m"), id);
  }
  await page.goto("/invoice?id=blocked");
  await page.getByText("Technical details").click();
  await sees(page, "--skip-search");
  await follow(page, "Bäckerei Müller");
  assert.doesNotMatch(await page.textContent("html"), ENCODED);
});

test("a payment form is not called a payment", async (t) => {
  const page = await open(t, "/invoices?status=WAITING");
  await sees(page.locator("[data-key=debit]"), "The provider is processing the payment");
  const said = [await page.innerText("[data-key=form]"), billingctl("invoice explain form")];
  await follow(page, "form");
  for (const text of [...said, await page.innerText("main")]) {
    assert.match(text, /has a payment form/);
    assert.doesNotMatch(text, /debit|processing/i);
  }
});

test("no button offers what cannot work", async (t) => {
  const page = await open(t, "/");
  const aboutCharges = /Retry|Resolve|Reopen|release/;
  for (const [id, expected] of [
    ["voided", ["Retry now"]],
    ["no-card", ["Retry now"]],
    ["cancelled", ["Reopen"]],
    // A request may still succeed, so the ledger refuses "not charged".
    ["doubt_EUR", ["Resolve as charged"]],
    ...["secure", "failed_EUR", "form", "debit", "held", "paid_EUR", "open_EUR"].map((id) => [id, []]),
  ]) {
    await page.goto(`/invoice?id=${id}`);
    await showMore(page);
    const buttons = await page.locator("a.button:visible").allTextContents();
    // The wait of an invoice in doubt ends during this test, and its "Retry now" with it.
    const steady = buttons.filter((name) => id !== "doubt_EUR" || name !== "Retry now");
    assert.deepEqual(steady.filter((name) => aboutCharges.test(name)), expected, id);
    const forms = await page.$$eval("a[href^='/action']", (all) => all.map((link) => link.href));
    assert(id !== "secure" || !forms.join().includes("retry"));
    for (const form of forms.filter((href) => id !== "doubt_EUR" || !href.includes("retry"))) {
      assert.equal((await page.request.get(form)).status(), 200, form);
    }
  }
});

test("Back after a recorded transfer leads to a new form", async (t) => {
  const page = await open(t, "/action?do=transfer&id=open_EUR");
  await fill(page, { amount: "10.00", reference: "4711" });
  await page.getByRole("button", { name: "Show the new balance" }).click();
  await sees(page, /^After$/);
  await page.waitForLoadState();
  await page.getByRole("button", { name: "Record a transfer" }).click();
  await sees(page, "Your change is saved");
  assert.doesNotMatch(await page.innerText("body"), TECHNICAL);
  await page.goBack();
  await page.getByRole("button", { name: "Show the new balance" }).waitFor();
  assert.equal(billingctl("invoice get open_EUR").match(/^transfer /gm).length, 1);
});
