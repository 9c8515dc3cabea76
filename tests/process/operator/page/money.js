// The page of a ledger with own charges. Of the EUR invoices, `paid` was charged, and `small` and
// `large` were declined. A transfer has paid a part of `large`.

const assert = require("node:assert/strict");
const fs = require("node:fs");
const { test } = require("node:test");
const { open, billingctl, sees, ids, search, readPages, checkAccessible } = require("./browser.js");

fs.writeFileSync(
  "names.csv",
  `Invoice,Client,Total,Currency
named,Käthe Brandt,10.00,EUR
other,Käthe Kollwitz,20.00,EUR
formula,=SUM(1) x,500,JPY
`,
);
const columns = "invoice_id=Invoice,customer_id=Client,amount=Total,currency=Currency";
billingctl(`invoice submit names.csv --amounts decimal --columns ${columns}`);
billingctl("invoice generate 1100 --currency USD --submit");

async function download(page) {
  const started = page.waitForEvent("download");
  await page.getByRole("link", { name: "Download CSV" }).click();
  return fs.readFileSync(await (await started).path(), "utf8").trimEnd().split("\n");
}

test("each sum counts part payments, and links to its invoices", async (t) => {
  const page = await open(t, "/");
  // The declined invoices wait for their retry. The others are due, and no worker runs.
  assert.deepEqual(await page.locator("#needs .label").allTextContents(), [
    "Charging is not running 1,103",
  ]);
  await checkAccessible(page);
  // The transfer belongs to an earlier month.
  await page.locator("[data-key=EUR] [data-key=COLLECTED]").getByText("333.33 EUR").click();
  await sees(page, "Download CSV");
  await page.waitForLoadState();
  assert.deepEqual(await ids(page.locator("#movements")), ["paid"]);
  for (const [group, sum, listed] of [
    ["OPEN", "880.00 EUR", ["other", "named", "large", "small"]],
    ["DECLINED", "850.00 EUR", ["large", "small"]],
  ]) {
    await page.goto("/");
    const tile = page.locator(`[data-key=EUR] [data-key=${group}]`);
    assert.equal(await tile.locator("strong").textContent(), sum);
    await tile.getByRole("link", { name: `${listed.length} invoices` }).click();
    await sees(page, "Download CSV");
    assert.deepEqual(await ids(page), listed);
  }
  await sees(page, "open of 900.00 EUR");
  await sees(page, "Payment 2020-02-03");
  await checkAccessible(page);
});

test("the search finds names as typed, and payments", async (t) => {
  const page = await open(t, "/");
  await search(page, "käthe");
  await page.locator("#customers").getByRole("link", { name: "Käthe Kollwitz" }).waitFor();
  await checkAccessible(page);
  await search(page, "Käthe Brandt");
  await sees(page, "Search for Käthe Brandt");
  await page.getByRole("link", { name: "named" }).click();
  await sees(page, /^CustomerKäthe Brandt$/);
  assert.doesNotMatch(await page.innerText("main"), /%C3/);
  await search(page, "Ü 4711");
  await sees(page.locator("#balance"), /^Open800.00 EUR$/);
  await checkAccessible(page);
});

test("a search has full pages, and neither skips nor repeats an invoice", async (t) => {
  const listed = (await download(await open(t, "/invoices"))).map((line) => line.split(",")[0]);
  const expected = listed.filter((id) => id.includes("10"));
  assert(expected.length > 100);
  // The download is in order of id, and the newest invoice has the highest number.
  expected.sort((one, other) => other.localeCompare(one, "en", { numeric: true }));
  for (const field of ["name", "q"]) {
    const pages = await readPages(await open(t, `/invoices?${field}=10&status=PENDING`), ids);
    for (const full of pages.slice(0, -1)) assert.equal(full.length, 50, field);
    assert.deepEqual(pages.flat().filter((id) => id.includes("10")), expected, field);
  }
});

test("a download has all pages, and no formula", async (t) => {
  const page = await open(t, "/invoices");
  const lines = await download(page);
  assert.equal(lines.length, 1 + 1106);
  assert.match(lines[0], /^\ufeffinvoice_id,customer,status,currency,amount,paid,refunded,open,/);
  assert(lines.some((line) => line.startsWith("formula,'=SUM(1) x,PENDING,JPY,500,0,0,500,")));
  await page.goto("/invoices?group=DECLINED&currency=EUR");
  const [, large, ...others] = await download(page);
  assert.match(large, /^large,ben,PENDING,EUR,900.00,100.00,0.00,800.00,.*,2020-02-03T12:00:00Z,/);
  assert.equal(others.length, 1);
});

test("a clerk chooses a month, and downloads its movements", async (t) => {
  const page = await open(t, "/");
  await page.locator("#by-day").getByRole("img", { name: "333.33 EUR" }).waitFor();
  await sees(page.locator("#by-age"), "500 JPY");
  await page.goto("/movements");
  await page.fill("[name=month]", "2020-02");
  await page.getByRole("button", { name: "Show month" }).click();
  await sees(page, "Movements in February 2020");
  assert.deepEqual(await page.locator("#totals strong").allTextContents(), ["100.00 EUR"]);
  await checkAccessible(page);
  const [, transfer, ...others] = await download(page);
  assert.match(transfer, /^2020-02-0[34],100.00,10000,EUR,false,TRANSFER,false,large,ben,/);
  assert.deepEqual(others, []);
  await page.getByRole("link", { name: "Next month" }).click();
  await sees(page, "No money has moved in this period.");
  await page.goto("/movements?month=all");
  assert.deepEqual(await ids(page.locator("#totals")), ["EUR"]);
  await page.setViewportSize({ width: 360, height: 740 });
  assert(await page.evaluate(() => document.documentElement.scrollWidth <= innerWidth));
});

test("no view of an application's real money speaks of a test mode", async (t) => {
  const page = await open(t, "/invoices?status=PAID");
  assert.equal(await page.getByRole("link", { name: "at Stripe" }).count(), 0);
  for (const path of ["/", "/invoices", "/invoice?id=paid", "/cluster"]) {
    await page.goto(path);
    assert.doesNotMatch(await page.innerText("body"), /Test mode/, path);
  }
});

test("movements are in order of date across pages, and each page has both subtotals", async (t) => {
  // Neither the ids nor the order of recording follow the dates. The first page ends within a day.
  const transfers = Array.from({ length: 60 }, (_, n) => [`2021-03-${28 - (n % 15)}`, `m-${n}`]);
  const bills = transfers.map(([, id]) => `${id},${id},100,EUR\n`).join("");
  fs.writeFileSync("march.csv", `invoice_id,customer_id,amount_minor,currency\n${bills}`);
  billingctl("invoice submit march.csv");
  const lines = transfers.map(([day, id]) => `${id},for ${id},1.00,${day}\n`).join("");
  fs.writeFileSync("bank.csv", `invoice_id,reference,amount,date\n${lines}`);
  billingctl("invoice paid --file bank.csv --time-zone UTC --yes");

  const page = await open(t, "/movements?month=all");
  const column = (name) => page.locator(`[data-label="${name}"]`).allTextContents();
  const pages = await readPages(page, async () => {
    assert.deepEqual(await column("Net by transfer"), ["160.00 EUR"]);
    assert.deepEqual(await column("Net at the provider"), ["333.33 EUR"]);
    const days = await column("Date");
    return (await ids(page.locator("#movements"))).map((id, row) => [days[row], id]);
  });
  assert.deepEqual(pages.map((rows) => rows.length), [50, 12]);
  const rows = pages.flat();
  assert.deepEqual([rows[0][1], rows.at(-1)[1]], ["large", "paid"]);
  assert.deepEqual(rows.slice(1, -1), transfers.sort());
  await checkAccessible(page);
});
