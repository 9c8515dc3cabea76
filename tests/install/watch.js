// Keeps a node's page open in Chromium for run.py. Reads one step a line from stdin, and answers
// each with one line. Ends when stdin is closed or a step fails.

const assert = require("node:assert");
const fs = require("node:fs");
const readline = require("node:readline");
const { chromium } = require("playwright-core");

const [executablePath, baseURL, tokenFile, out] = process.argv.slice(2);
const DESKTOP = { width: 1280, height: 800 };
const PHONE = { width: 390, height: 844 };

async function watch(browser) {
  const context = await browser.newContext({ baseURL, viewport: DESKTOP });
  context.setDefaultTimeout(120_000);
  const overview = await context.newPage();
  const progress = overview.getByText("invoices processed");
  let reloads = 0;

  const shoot = (page, name) => page.screenshot({ path: `${out}/${name}.png`, fullPage: true });

  async function visit(url, words, name) {
    const page = await context.newPage();
    await page.goto(url);
    await page.getByRole("main").getByText(words).first().waitFor();
    await shoot(page, name);
    await page.close();
    return `${url} shows ${words}`;
  }

  const steps = {
    async signIn() {
      await overview.goto("/");
      await overview.getByLabel("Token").fill(fs.readFileSync(tokenFile, "utf8").trim());
      await overview.keyboard.press("Enter");
      await overview.getByRole("heading", { name: "Charge run" }).waitFor();
      await overview.waitForLoadState();
      overview.on("load", () => reloads++);
      return `signed in at ${baseURL}, whose certificate Chromium accepts`;
    },
    async running() {
      await progress.waitFor();
      await shoot(overview, "desktop-light");
      await overview.emulateMedia({ colorScheme: "dark" });
      await shoot(overview, "desktop-dark");
      await overview.emulateMedia({ colorScheme: "light" });
      await overview.setViewportSize(PHONE);
      await shoot(overview, "phone");
      await overview.setViewportSize(DESKTOP);
      return progress.textContent();
    },
    async finished(sum) {
      const collected = overview.locator("#money td[data-key=COLLECTED]");
      await collected.getByText(sum).waitFor({ timeout: 600_000 });
      // The run includes the first live charge only if the node had taken a sample before it.
      await progress.filter({ hasText: /(?<![\d,])([\d,]+) of \1 / }).waitFor();
      assert.equal(reloads, 0);
      await shoot(overview, "finished");
      return `${await progress.textContent()}, without a reload`;
    },
    nodes: (address) => visit("/cluster", address, "nodes"),
    invoice: (id) => visit(`/invoice?id=${id}`, "Paid", "invoice"),
  };
  for await (const line of readline.createInterface({ input: process.stdin })) {
    const [step, ...words] = line.split(" ");
    console.log(await steps[step](...words));
  }
}

chromium
  .launch({ executablePath, args: ["--disable-gpu", "--disable-quic"] })
  .then((browser) => watch(browser).finally(() => browser.close()));
