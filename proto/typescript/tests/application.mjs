// Installs the package outside the checkout, and runs the README's example there.

import assert from "node:assert/strict";
import { cpSync, readFileSync, writeFileSync } from "node:fs";
import { basename, join } from "node:path";
import { json } from "node:stream/consumers";
import { startNode } from "billingd/testing";
import { PATIENCE_MS, run, serve, temporaryFolder } from "./support.mjs";

export const PACKAGE = join(import.meta.dirname, "..");
// `npm test` names this package's folder in variables that the inner npm would read.
export const env = Object.fromEntries(
  Object.entries(process.env).filter(([name]) => !/^npm_/.test(name)),
);

/** @param {string} path */
export const read = (path) => readFileSync(join(PACKAGE, path), "utf8");
/** @param {string} page */
export const exampleIn = (page) =>
  read(page).match(/```js\n(.*?)```/s)?.[1] ?? assert.fail("no example");

/**
 * Returns the folder of a new application.
 * @param {string} source
 */
export async function install(source) {
  const clone = temporaryFolder();
  cpSync(PACKAGE, clone, { recursive: true, filter: (path) => basename(path) !== "node_modules" });
  const packed =
    source === "folder"
      ? ""
      : (await run("npm", ["pack", "--offline"], { cwd: clone, env })).stdout;
  const cwd = temporaryFolder();
  writeFileSync(join(cwd, "package.json"), "{}");
  await run("npm", ["install", "--offline", "--no-audit", join(clone, packed.trim())], {
    cwd,
    env,
  });
  return cwd;
}

/**
 * Runs the README's example in one process for inv-60, twice for inv-61, and for an invoice that is
 * paid at the checkout. Returns what it has printed, and each request for a charge.
 * @param {string} cwd
 * @param {[string, ...string[]]} runtime
 * @param {boolean} losesReply Libraries resend only on a reused connection, so the provider takes
 *   the money for inv-61 on such a connection, and then closes it.
 */
export async function readmeCharges(cwd, [program, ...flags], losesReply) {
  /** @type {{ invoice_id: string, reference: string, amount_minor: number }[]} */
  const books = [];
  /** @type {Set<unknown>} */
  const connections = new Set();
  const checkout = {
    id: "pay_web",
    status: "succeeded",
    invoice_id: "web&1",
    customer_id: "cus_42",
    amount_minor: 4900,
    currency: "EUR",
  };
  const provider = await serve(async (request, response) => {
    const isReused = connections.has(request.socket);
    connections.add(request.socket);
    if (request.method === "GET") {
      const id = new URL(`http://provider${request.url}`).searchParams.get("invoice_id");
      const payments = [checkout, ...books].filter(({ invoice_id }) => invoice_id === id);
      // A failure that comes first must not hide the success.
      const failure = { id: `failed_${id}`, status: "failed", code: "no_funds" };
      return response.end(JSON.stringify({ payments: [failure, ...payments] }));
    }
    const payment = { ...Object(await json(request)), status: "succeeded", status_at: new Date() };
    books.push({ ...payment, id: `pay_${books.length}` });
    if (losesReply && books.length === 2) {
      assert(isReused, "a fresh connection");
      return response.destroy();
    }
    return response.end(JSON.stringify(books.at(-1)));
  });
  const example = exampleIn("README.md");
  const files = {
    "1.mjs": example.replace("inv-61", "inv-60"),
    "2.mjs": example,
    "3.mjs": example,
    "4.mjs": example.replace("inv-61", checkout.invoice_id),
  };
  for (const [name, code] of Object.entries(files)) writeFileSync(join(cwd, name), code);
  const imports = Object.keys(files).map((name) => `await import("./${name}");`);
  writeFileSync(join(cwd, "all.mjs"), imports.join("\n"));

  const node = await startNode();
  const variables = {
    BILLINGD_URLS: node.endpoint,
    BILLINGD_LEDGER: node.ledger,
    PROVIDER_URL: provider,
    DENO_NO_UPDATE_CHECK: "1",
    DO_NOT_TRACK: "1",
  };
  const options = { cwd, env: { ...env, ...variables }, timeout: PATIENCE_MS };
  /** @type {{ stdout: string, stderr: string }} */
  const { stdout, stderr } = await run(program, [...flags, "all.mjs"], options).catch(
    (exit) => exit,
  );
  await node.close();
  const charges = books.map((payment) => `${payment.invoice_id}: ${payment.amount_minor}`);
  return { stdout, stderr, charges };
}
