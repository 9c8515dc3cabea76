// Draws the manual's pictures from the month of `billingctl dev --sample`. `make pictures` runs it.
// Usage: node pictures.js BILLINGCTL FOLDER

const assert = require("node:assert/strict");
const { execSync, spawn } = require("node:child_process");
const { once } = require("node:events");
const fs = require("node:fs");
const os = require("node:os");
const path = require("node:path");
const readline = require("node:readline");
const { chromium } = require("playwright-core");

// A picture shows the top of its page, `heightMax` pixels at most. `needs` selects an element
// without which the picture would be wrong. The invoices are in billingctl's dev/sample/month.rs.
const PICTURES = [
  { name: "overview", url: "/", width: 1200, heightMax: 790, needs: 'a[href*="AR-1204"]' },
  { name: "invoice", url: "/invoice?id=AR-1187", width: 1200, heightMax: 1700, needs: "text=583.00" },
  { name: "form", url: "/action?do=refund&id=AR-1204", width: 900, heightMax: 1300, needs: "text=180.00" },
];

// Returns the address of the web UI, once the month is complete.
async function webUi(dev) {
  for await (const line of readline.createInterface({ input: dev.stdout })) {
    return JSON.parse(line).web_ui;
  }
  throw new Error("billingctl dev did not start");
}

async function draw(browser, baseURL, { url, width, heightMax, needs }) {
  // The page is at least as high as the window, so the window starts low.
  const viewport = { width, height: 400 };
  const options = { baseURL, viewport, colorScheme: "light", locale: "en-GB", timezoneId: "UTC" };
  const page = await browser.newPage({ ...options, bypassCSP: true });
  const response = await page.goto(url);
  assert.equal(response.status(), 200, url);
  await page.locator(needs).first().waitFor({ state: "attached" });
  // Only a worker causes this banner, and the guides with these pictures have none.
  await page.addStyleTag({ content: "#test-mode { display: none }" });
  const height = await page.evaluate(() => document.documentElement.scrollHeight);
  await page.setViewportSize({ width, height: Math.min(height, heightMax) });
  return page.screenshot({ animations: "disabled" });
}

async function drawAll(baseURL, folder) {
  const executablePath = execSync("command -v chromium", { encoding: "utf8" }).trim();
  // Text without coloured edges scales better, and makes smaller files.
  const args = ["--disable-gpu", "--disable-lcd-text"];
  const browser = await chromium.launch({ executablePath, args });
  try {
    fs.mkdirSync(folder, { recursive: true });
    for (const picture of PICTURES) {
      const png = await draw(browser, baseURL, picture);
      const file = path.join(folder, `${picture.name}.png`);
      fs.writeFileSync(file, png);
      console.log(`${file}: ${Math.round(png.length / 1000)} kB`);
    }
  } finally {
    await browser.close();
  }
}

async function main([billingctl, folder]) {
  assert(folder, "usage: node pictures.js BILLINGCTL FOLDER");
  const data = fs.mkdtempSync(path.join(os.tmpdir(), "billingd-pictures-"));
  const flags = ["--sample", "--nodes", "3", "--free-ports", "--exit-with-parent", "-o", "jsonl"];
  const dev = spawn(billingctl, ["dev", ...flags, "--data", data], { stdio: ["ignore", "pipe", "inherit"] });
  const ended = once(dev, "exit");
  try {
    await drawAll(await webUi(dev), folder);
  } finally {
    dev.kill();
    await ended.finally(() => fs.rmSync(data, { recursive: true }));
  }
}

main(process.argv.slice(2)).catch((error) => {
  console.error(error);
  process.exitCode = 1;
});
