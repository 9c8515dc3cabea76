// What the scripts share: Chromium, billingctl, and the check for accessibility.

const assert = require("node:assert/strict");
const { execFileSync, execSync } = require("node:child_process");
const { after } = require("node:test");
const axe = require("axe-core");
const { chromium } = require("playwright-core");

const executablePath = execSync("command -v chromium", { encoding: "utf8" }).trim();
const browser = chromium.launch({ executablePath, args: ["--disable-gpu", "--disable-quic"] });
const errors = [];
after(async () => {
  await (await browser).close();
  assert.deepEqual(errors, []);
});

// With a sign-in, the page's script fetches the content after the page has loaded.
async function loaded(page) {
  await page.waitForLoadState();
  await page.locator("#loader").waitFor({ state: "detached" });
}

async function visit(page, path) {
  await page.goto(path);
  await loaded(page);
}

// Opens a page with cookies of its own, for the time of the test `t`.
async function open(t, path, options = {}) {
  const baseURL = `http://${process.env.PAGE_ADDRESS}`;
  const page = await (await browser).newPage({ baseURL, ...options });
  t.after(() => page.close());
  page.on("pageerror", (error) => errors.push(error.message));
  page.on("console", (line) => /Content Security/.test(line.text()) && errors.push(line.text()));
  await page.goto(path);
  return page;
}

function billingctl(words, ...more) {
  const all = ["--timeout=60s", ...words.split(" "), ...more];
  return execFileSync(process.env.BILLINGCTL, all, { encoding: "utf8", stdio: "pipe" });
}

const sees = (page, text) => page.getByText(text).first().waitFor();
const ids = (page) => page.locator("tbody th").allTextContents();
const get = (id) => JSON.parse(billingctl("invoice get -o json", id));

// A click returns before the new page is read to its end.
async function follow(page, name) {
  await page.getByRole("link", { name, exact: true }).click();
  await loaded(page);
}

const showMore = (page) => page.getByText("More actions", { exact: true }).click();

// Follows a button of an invoice's page, which may be folded under "More actions".
async function choose(page, name) {
  await loaded(page);
  const folded = page.locator("#more:not([open])").getByText(name, { exact: true });
  if (await folded.count()) await showMore(page);
  await follow(page, name);
}

// Returns what `read` finds on this page of a list, and on each later one.
async function readPages(page, read) {
  const pages = [await read(page)];
  while (await page.locator("#next").count()) {
    await page.goto(await page.locator("#next").getAttribute("href"));
    pages.push(await read(page));
  }
  return pages;
}

async function fill(page, fields) {
  for (const [name, text] of Object.entries(fields)) await page.fill(`[name=${name}]`, text);
}

// A node answers 503, and changes nothing, while a busy machine has left the cluster without a leader.
async function withLeader(send) {
  for (let tries = 1; ; tries++) {
    const response = await send();
    if (response.status() !== 503 || tries === 10) return response;
  }
}

// Returns a function that posts the form as the page has it now, by default to the page's node.
async function poster(page) {
  const shown = await page.$eval("form.dialog", (it) => Object.fromEntries(new FormData(it)));
  const own = new URL(page.url());
  return (changed, host = own.host) => {
    const url = Object.assign(new URL(own), { host });
    const [headers, form] = [{ origin: url.origin }, { ...shown, ...changed }];
    return withLeader(() => page.request.post(url.href, { headers, form, maxRedirects: 0 }));
  };
}

async function press(page, name) {
  await Promise.all([page.waitForEvent("load"), page.getByRole("button", { name }).click()]);
  await loaded(page);
}

// The rows of the form's table, such as `Paid 170.00 150.00`.
async function preview(page) {
  await page.locator(".preview").first().waitFor();
  const rows = await page.locator(".preview tbody tr").allInnerTexts();
  return rows.map((row) => row.replaceAll(" EUR", "").replace(/\s+/g, " ").trim());
}

async function confirm(page) {
  await page.click("button.primary");
  await sees(page, "Your change is saved");
}

async function search(page, text) {
  await page.getByRole("searchbox").fill(text);
  await page.keyboard.press("Enter");
}

async function checkAccessible(page) {
  await loaded(page); // Also for the style sheet.
  await page.evaluate(axe.source);
  for (const [colorScheme, width] of [["light", 1280], ["dark", 360]]) {
    await page.emulateMedia({ colorScheme });
    await page.setViewportSize({ width, height: 800 });
    const found = await page.evaluate(async () => {
      const { violations } = await axe.run({ preload: false, resultTypes: ["violations"] });
      const scrolls = document.documentElement.scrollWidth > innerWidth;
      return { scrolls, violations: violations.map(({ id, nodes }) => `${id}: ${nodes[0].html}`) };
    });
    const where = `${page.url()} ${colorScheme}`;
    assert.deepEqual({ where, ...found }, { where, scrolls: false, violations: [] });
  }
}

module.exports = {
  open, billingctl, sees, follow, ids, get, fill, withLeader, poster, press, preview, confirm,
  search, showMore, choose, readPages, checkAccessible, loaded, visit,
};
