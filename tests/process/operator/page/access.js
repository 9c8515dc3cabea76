// The page of a node with TLS and tokens.

const assert = require("node:assert/strict");
const { once } = require("node:events");
const fs = require("node:fs");
const https = require("node:https");
const { test } = require("node:test");
const {
  open, billingctl, sees, follow, fill, press, confirm, checkAccessible, loaded, visit, search,
} = require("./browser.js");

const origin = `https://${process.env.PAGE_ADDRESS}`;
// The browser does not know the test's authority.
const tls = { baseURL: origin, ignoreHTTPSErrors: true };
const token = (name, role) =>
  billingctl(`token create --hashes tokens --name ${name} --roles ${role}`).trim();
const [ana, ben] = [token("ana", "operator"), token("ben", "reader")];
const dee = token("dee", "clerk");
billingctl("cluster issue-cert --dir tls --name cy --roles operator");
Object.assign(process.env, {
  BILLINGCTL_CACERT: "tls/ca.crt",
  BILLINGCTL_CERT: "tls/cy.crt",
  BILLINGCTL_KEY: "tls/cy.key",
});
fs.writeFileSync("one.csv", "invoice_id,customer_id,amount_minor,currency\ninv-1,cus-1,1250,EUR\n");
billingctl("invoice submit one.csv");

// Moves to the element with Tab, types the text and presses Enter.
async function enter(page, target, text = "") {
  await target.waitFor();
  await loaded(page);
  for (let tabs = 0; !(await target.evaluate((it) => it === document.activeElement)); tabs++) {
    assert(tabs < 30, `Tab does not reach ${target}`);
    await page.keyboard.press("Tab");
  }
  if (text) await page.keyboard.insertText(text);
  await page.keyboard.press("Enter");
}

const secretOf = (page) => page.evaluate(() => localStorage.getItem("page-secret"));

// Posts a form as the page would.
async function post(page, path, fields) {
  const form = { ...fields, "page-secret": await secretOf(page) };
  return page.request.post(path, { headers: { origin }, form, maxRedirects: 0 });
}

test("a certificate signs in by itself", async (t) => {
  const clientCertificates = [{ origin, certPath: "tls/cy.crt", keyPath: "tls/cy.key" }];
  const page = await open(t, "/", { ...tls, clientCertificates });
  await sees(page, "cy operator");
  for (const name of ["Pause charges", "Resume charges"]) {
    await page.getByRole("link", { name }).click();
    await enter(page, page.getByLabel("Reason"), "incident");
    await sees(page, "Your change is saved");
    assert.equal(await page.getByText("All charges are paused").count(), +/Pause/.test(name));
  }
});

test("an operator acts by keyboard alone, and the audit log names her", async (t) => {
  const page = await open(t, "/invoice?id=inv-1", tls);
  await enter(page, page.getByLabel("Token"), "wrong");
  await sees(page, "does not know that token");
  await checkAccessible(page);
  await enter(page, page.getByLabel("Token"), ana);
  await enter(page, page.getByText("More actions"));
  await page.getByRole("link", { name: "Cancel invoice" }).waitFor();
  await page.keyboard.press("Shift+Tab");
  await enter(page, page.getByRole("link", { name: "Record a transfer" }));
  await enter(page, page.getByLabel("Amount"), "12.50");
  await sees(page, "Record a transfer: inv-1, 12.50 EUR");
  await enter(page, page.getByLabel("Payment reference"), "transfer 4711");
  await page.locator("#done:focus").waitFor();
  assert.match(billingctl("invoice history inv-1"), /ana \(127\.0\.0\.1\).*transfer 4711/);

  const cookie = (await page.context().cookies()).find(({ name }) => name.startsWith("__Host-"));
  assert(cookie.httpOnly && cookie.secure && cookie.sameSite === "Strict");
  assert(!ana.includes(cookie.value));
  await enter(page, page.getByRole("button", { name: "Sign out" }));
  await sees(page, "Token");
  await page.context().addCookies([cookie]);
  const headers = { "page-secret": await secretOf(page) };
  assert.equal((await page.request.get("/", { headers })).status(), 401);
});

test("the cookie that another port of the host gets reads and changes nothing", async (t) => {
  const page = await open(t, "/invoices", tls);
  const urls = [];
  page.on("request", (request) => urls.push(request.url()));
  await enter(page, page.getByLabel("Token"), ana);
  await sees(page, "ana operator");
  const secret = await secretOf(page);

  const files = { cert: fs.readFileSync("tls/node-1.crt"), key: fs.readFileSync("tls/node-1.key") };
  const neighbour = https.createServer(files, (_, response) => response.end("hello"));
  await once(neighbour.listen(0, "127.0.0.1"), "listening");
  t.after(() => neighbour.close().closeAllConnections());
  const visited = once(neighbour, "request");
  await page.goto(`https://127.0.0.1:${neighbour.address().port}/`);
  const [{ headers: received }] = await visited;
  assert.match(received.cookie, /__Host-billingd-/);
  assert(!JSON.stringify(received).includes(secret));
  assert.equal(await secretOf(page), null);

  const { request } = await open(t, "/", tls);
  const reads = ["/", "/invoices", "/invoice?id=inv-1", "/search?q=inv-1", "/movements", "/cluster"];
  const downloads = ["/invoices.csv", "/movements.csv"];
  for (const guess of [{}, { "page-secret": "" }, { "page-secret": "0" }]) {
    const headers = { cookie: received.cookie, origin, ...guess };
    const form = { reason: "x", ...guess };
    const responses = await Promise.all([
      ...[...reads, ...downloads, "/action?do=pause"].map((path) => request.get(path, { headers })),
      ...[...downloads, "/action?do=pause"].map((path) => request.post(path, { headers, form })),
      request.head("/", { headers }),
    ]);
    for (const response of responses) {
      assert.equal(response.status(), 401, response.url());
      assert.doesNotMatch(await response.text(), /cus-1|12\.50|Ledger|ana operator/);
    }
    await request.post("/sign-out", { headers, form });
  }

  // The sign-in still holds, for links, searches and downloads.
  await visit(page, "/");
  await sees(page, "ana operator");
  assert.equal(await page.getByText("All charges are paused").count(), 0);
  await search(page, "inv-1");
  await page.waitForURL(/invoice\?id=inv-1/);
  await follow(page, "Invoices");
  for (const begin of [
    () => page.getByRole("link", { name: "Download CSV" }).click(),
    () => page.goto("/invoices.csv", { waitUntil: "commit" }),
  ]) {
    const [download] = await Promise.all([page.waitForEvent("download"), begin()]);
    assert.equal(download.suggestedFilename(), "invoices.csv");
    assert.match(fs.readFileSync(await download.path(), "utf8"), /\ninv-1,/);
  }
  // A link from another site arrives without the cookie.
  await page.goto(`data:text/html,<a href="${origin}/invoice?id=inv-1">Open</a>`);
  await page.getByRole("link").click();
  await sees(page, "ana operator");
  assert(urls.every((url) => !url.includes(secret)));
});

test("a reader cannot act, and a revoked token ends the sign-in", async (t) => {
  const page = await open(t, "/", tls);
  await page.evaluate(() => localStorage.setItem("page-secret", "5ec2e7"));
  const signedIn = await post(page, "/sign-in", { token: ben, next: "//other.example" });
  assert.equal(signedIn.headers().location, "/");
  for (const path of ["/invoice?id=inv-1", "/"]) {
    await page.goto(path);
    await sees(page, "ben read only");
    assert.equal(await page.locator("a[href^='/action']").count(), 0);
  }
  assert.equal((await post(page, "/action?do=pause", { reason: "x" })).status(), 403);
  // The node samples the counts by itself, although roles are on and the cluster is idle.
  await sees(page, "1 of 1 invoices processed");
  billingctl("token revoke --hashes tokens --name ben");
  await sees(page, "your sign-in has ended");
});

test("a clerk records and undoes a transfer, and has none of an operator's buttons", async (t) => {
  const bills = "invoice_id,customer_id,amount_minor,currency\ninv-2,cus-1,900,EUR\n";
  fs.writeFileSync("two.csv", bills);
  billingctl("invoice submit two.csv");
  billingctl("invoice paid early --even-if-unknown --reference deposit --amount", "30.00 EUR");
  const [page, operator] = [await open(t, "/", tls), await open(t, "/", tls)];
  await enter(page, page.getByLabel("Token"), dee);
  await sees(page, "dee clerk");
  await enter(operator, operator.getByLabel("Token"), ana);
  await sees(operator, "ana operator");

  await page.goto("/invoice?id=inv-2");
  await follow(page, "Record a transfer");
  await fill(page, { amount: "9.00", reference: "transfer 4712" });
  await press(page, "Show the new balance");
  await confirm(page);
  await page.getByRole("link", { name: /^Undo / }).click();
  await fill(page, { reason: "wrong invoice" });
  for (const box of await page.getByRole("checkbox").all()) await box.check();
  await confirm(page);
  const history = billingctl("invoice history inv-2");
  assert.match(history, /dee \(127\.0\.0\.1\).*transfer 4712[^]*dee \(127\.0\.0\.1\).*wrong invoice/);

  const actions = async (viewer, path) => {
    await visit(viewer, path);
    const links = viewer.locator("a[href^='/action']");
    return links.evaluateAll((all) => all.map((link) => new URL(link.href).searchParams.get("do")));
  };
  const checkHidden = async (path, hidden) => {
    const all = await actions(operator, path);
    assert(all.includes(hidden), `${path} has ${all}`);
    assert.deepEqual(await actions(page, path), all.filter((name) => name !== hidden));
    const url = `/action?do=${hidden}&${path.split("?")[1] ?? ""}`;
    const posted = await post(page, url, { reason: "x" });
    assert.equal(posted.status(), 403);
  };
  await checkHidden("/", "pause");
  billingctl("cluster pause-charges --reason incident");
  await checkHidden("/", "resume");
  billingctl("cluster resume-charges --reason over");
  billingctl("lease acquire inv-2 --ttl 2m");
  await checkHidden("/invoice?id=inv-2", "force-release");
  await checkHidden("/invoice?id=early", "state-debt");
  await sees(page, 'Only an operator can choose "Enter the invoice amount"');
  assert.equal(await page.locator("#next-actions .primary").count(), 0);
  await checkAccessible(page);
});
