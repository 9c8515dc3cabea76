// The page of a follower in a cluster of three, after 6 payments and 4 declines. The arguments are
// the node id, the process id and the HTTP address of the other follower.

const assert = require("node:assert/strict");
const fs = require("node:fs");
const { test } = require("node:test");
const { open, billingctl, sees, get, fill, poster, checkAccessible } = require("./browser.js");

const [follower, pid] = process.argv.slice(2).map(Number);

test("a run is complete when only retries, a later invoice and a lock are left", async (t) => {
  const header = "invoice_id,customer_id,amount_minor,currency,due_at";
  fs.writeFileSync("later.csv", `${header}\nlater,cus-1,5000,EUR,2099-01-01\n`);
  billingctl("invoice submit later.csv");
  billingctl("lease acquire nightly-job --ttl 5m");
  const page = await open(t, "/");
  const part = (hasText) => page.locator(".legend div", { hasText }).waitFor();
  await sees(page, /100% (\d+) of \1 invoices processed/);
  await part(/^Pending4$/);
  await sees(page, "Nothing is left to charge now. 1 invoice is not due yet.");
  fs.writeFileSync("due.csv", `${header}\ndue,cus-1,5000,EUR,2020-01-01\n`);
  billingctl("invoice submit due.csv");
  await page.getByText("Nothing is left to charge now").waitFor({ state: "detached" });
  assert.equal(await page.getByText("100%").count(), 0);
});

test("an earlier decline does not hide a refund", async (t) => {
  billingctl("invoice paid inv-2 --reference transfer");
  billingctl("charge strike inv-2 --reference transfer --evidence refunded");
  const page = await open(t, "/invoices?needs=money_returned");
  await sees(page.getByRole("row", { name: "inv-2" }), "may have been refunded");
});

test("of two forms on two nodes, only one counts", async (t) => {
  const page = await open(t, "/");
  for (const id of ["inv-5", "inv-6", "inv-7"]) {
    await page.goto(`/action?do=transfer&id=${id}`);
    await fill(page, { amount: "0.01" });
    await page.getByRole("button", { name: "Show the new balance" }).click();
    await sees(page, /^After$/);
    const post = await poster(page);
    const both = await Promise.all([
      post({ reference: `${id} here` }),
      post({ reference: `${id} there` }, process.argv[4]),
    ]);
    const texts = (await Promise.all(both.map((it) => it.text()))).join();
    assert.equal(get(id).balance.to_refund_minor, 1, id);
    assert.match(texts, /has changed since you saw it|may have been made/);
  }
});

test("a follower says when it does not reach another follower", async (t) => {
  const page = await open(t, "/cluster");
  const row = page.getByRole("row", { name: `Node ${follower} ` });
  await sees(row, /^Reachable/);
  process.kill(pid, "SIGSTOP");
  await sees(row, "Unreachable");
  process.kill(pid, "SIGCONT");
  await page.getByText("does not reach").waitFor({ state: "detached" });
  await sees(row, /^Reachable/);

  process.kill(pid, "SIGKILL");
  await sees(row, "Unreachable");
  await checkAccessible(page);
  await page.goto("/");
  await sees(page, `This node does not reach node ${follower}. It reaches 2 of 3 voters`);
  await sees(page, "Restart no other node");
});
