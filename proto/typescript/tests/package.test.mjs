// Installs the package outside the checkout, and runs the manual's examples there.

import assert from "node:assert/strict";
import { cpSync, existsSync, readFileSync, writeFileSync } from "node:fs";
import { basename, join } from "node:path";
import { json } from "node:stream/consumers";
import { test } from "node:test";
import { fileURLToPath } from "node:url";
import * as billingd from "billingd";
import { startNode } from "billingd/testing";
import { run, serve, temporaryFolder } from "./support.mjs";

const PACKAGE = fileURLToPath(new URL("..", import.meta.url));
// `npm test` names this package's folder in variables that the inner npm would read.
const env = Object.fromEntries(Object.entries(process.env).filter(([name]) => !/^npm_/.test(name)));

/** @param {string} path */
const read = (path) => readFileSync(join(PACKAGE, path), "utf8");
/** @param {string} page */
const exampleIn = (page) => read(page).match(/```js\n(.*?)```/s)?.[1] ?? assert.fail("no example");

/**
 * Returns the folder of a new application.
 * @param {string} source
 */
async function install(source) {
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

for (const source of ["folder", "packed file"]) {
  test(`the installed ${source}`, async (t) => {
    const cwd = await install(source);
    /**
     * @param {string} file
     * @param {string} code
     */
    const output = async (file, code, variables = {}) => {
      writeFileSync(join(cwd, file), code);
      return (await run(process.execPath, [file], { cwd, env: { ...env, ...variables } })).stdout;
    };

    await t.test("charges once with the README's example", async (t) => {
      const node = await startNode();
      t.after(node.close);
      const losesReply = source === "folder";
      /** @type {{ reference: string, amount_minor: number }[]} */
      const books = [];
      const provider = await serve(async (request, response) => {
        if (request.method === "GET") {
          const payments = books.filter(({ reference }) => request.url?.endsWith(`=${reference}`));
          return response.end(JSON.stringify({ payments }));
        }
        books.push({ ...Object(await json(request)), id: "pay_1", status: "succeeded" });
        return losesReply ? response.destroy() : response.end(JSON.stringify(books.at(-1)));
      });
      const { headers } = await fetch(`http://${node.endpoint}/v1/charges`);
      const variables = {
        BILLINGD_URLS: node.endpoint,
        BILLINGD_LEDGER: headers.get("billing-ledger"),
        PROVIDER_URL: provider,
      };
      const charge = () => output("charge.mjs", exampleIn("README.md"), variables);
      if (losesReply) await assert.rejects(charge(), /fetch failed/);
      assert.deepEqual([await charge(), await charge()], ["true paid\n", "true paid\n"]);
      assert.deepEqual(
        books.map((payment) => payment.amount_minor),
        [4900],
      );
    });

    await t.test("holds a lease with the reference's example", async () => {
      const code = exampleIn("../../docs/reference/typescript.md");
      assert.equal(await output("lease.mjs", code), "undefined\n");
    });

    await t.test("has the project's licences", () => {
      for (const name of ["LICENSE-APACHE", "LICENSE-MIT"]) {
        const installed = readFileSync(join(cwd, "node_modules/billingd", name), "utf8");
        assert.equal(installed, read(`../../${name}`));
      }
    });

    await t.test("gives import and require the same classes", async () => {
      const code = `require("billingd/testing");
        const { Refused } = require("billingd");
        import("billingd").then((imported) => console.log(imported.Refused === Refused));`;
      assert.equal(await output("both.cjs", code), "true\n");
    });

    await t.test("has types for import and require", async () => {
      writeFileSync(join(cwd, "charge.mts"), exampleIn("README.md"));
      writeFileSync(
        join(cwd, "wrong.cts"),
        `import { NoPayment, type Outcome } from "billingd";
        export { startNode } from "billingd/testing";
        // @ts-expect-error
        export const outcome: Outcome = NoPayment();`,
      );
      const tools = join(PACKAGE, "node_modules");
      const flags = "--strict --noEmit --skipLibCheck --module node16 --types node".split(" ");
      const args = [...flags, "--typeRoots", join(tools, "@types"), "charge.mts", "wrong.cts"];
      await run(join(tools, ".bin/tsc"), args, { cwd });
    });
  });
}

test("the package exports what index.d.ts declares", () => {
  const declared = read("index.d.ts").match(/(?<=^export (class|function) )\w+/gm);
  const exported = Object.keys(billingd).filter((name) => /^[A-Z]/.test(name));
  assert.deepEqual(exported, declared?.sort());
});

test("a test node says why it has not started, and leaves no folder", async () => {
  await assert.rejects(startNode("--no-such-flag"), /NodeNotStarted.*code 2.*no-such-flag/s);
  const args = [
    "-e",
    'require("billingd/testing").startNode().then(({ log }) => console.log(log))',
  ];
  const missing = { ...env, BILLINGD_PROGRAM: join(temporaryFolder(), "missing") };
  await assert.rejects(
    run(process.execPath, args, { cwd: PACKAGE, env: missing }),
    /set BILLINGD_PROGRAM/,
  );
  const log = (await run(process.execPath, args, { cwd: PACKAGE })).stdout.trim();
  assert(log.endsWith("node.log") && !existsSync(log));
});
