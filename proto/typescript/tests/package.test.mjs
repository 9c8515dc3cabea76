// The installed package: the manual's examples, bundles, types and the test node.

import assert from "node:assert/strict";
import { existsSync, mkdirSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { dirname, join } from "node:path";
import { test } from "node:test";
import * as billingd from "billingd";
import { startNode } from "billingd/testing";
import { build } from "esbuild";
import { env, exampleIn, install, PACKAGE, read, readmeCharges } from "./application.mjs";
import { billingctl, run, serve, temporaryFolder, until } from "./support.mjs";

/**
 * Writes a program that only exits with this code, and returns its path.
 * @param {string} path
 * @param {number} code
 */
function exitingProgram(path, code) {
  mkdirSync(dirname(path), { recursive: true });
  writeFileSync(path, `#!/bin/sh\nexit ${code}\n`, { mode: 0o755 });
  return path;
}

for (const source of ["folder", "packed file"]) {
  test(`the installed ${source}`, async (t) => {
    const cwd = await install(source);
    /**
     * @param {string} file
     * @param {string} code
     */
    const output = async (file, code) => {
      writeFileSync(join(cwd, file), code);
      return (await run(process.execPath, [file], { cwd, env })).stdout;
    };

    await t.test("charges once with the README's example", async () => {
      const losesReply = source === "folder";
      const { stdout, stderr, charges } = await readmeCharges(cwd, [process.execPath], losesReply);
      assert.equal(stdout, "true paid\n".repeat(4));
      assert.equal(stderr, "");
      assert.deepEqual(charges, ["inv-60: 4900", "inv-61: 4900"]);
    });

    for (const [format, bundle] of /** @type {const} */ ([
      ["esm", "bundle.mjs"],
      ["cjs", "bundle.cjs"],
    ])) {
      await t.test(`charges in a bundle of the format ${format}`, async () => {
        writeFileSync(
          join(cwd, "app.mjs"),
          `import { Charged, Client } from "billingd";
          import { startNode } from "billingd/testing";
          const invoice = { totalMinor: 4900, currency: "EUR", customerId: "cus_42" };
          startNode()
            .then(({ endpoint, ledger }) => new Client(endpoint, { ledger }))
            .then((client) => client.chargeOnce("inv-1", { ...invoice, send: () => Charged() }))
            .then(({ isPaid }) => console.log(isPaid));`,
        );
        // The bundle's folder has no node_modules.
        const outfile = join(temporaryFolder(), bundle);
        await build({
          entryPoints: [join(cwd, "app.mjs")],
          bundle: true,
          platform: "node",
          format,
          outfile,
        });
        assert.equal((await run(process.execPath, [outfile])).stdout, "true\n");
      });
    }

    await t.test("reports a rate limit as not sent with the README's example", async (t) => {
      const node = await startNode();
      t.after(node.close);
      let isLimited = false;
      const provider = await serve((request, response) => {
        isLimited ||= request.method === "POST";
        response.writeHead(request.method === "POST" ? 429 : 200).end('{"payments": []}');
      });
      writeFileSync(join(cwd, "limited.mjs"), exampleIn("README.md"));
      const cluster = { BILLINGD_URLS: node.endpoint, BILLINGD_LEDGER: node.ledger };
      const options = { cwd, env: { ...env, ...cluster, PROVIDER_URL: provider } };
      const example = run(process.execPath, ["limited.mjs"], options);
      try {
        await until(() => isLimited);
        await until(async () => {
          const { state } = await node.client.getOwnInvoice("inv-61");
          if (state.reason === "held") return false;
          // A decline would wait for a day.
          assert(state.reason === "not_before" && state.waitMs <= 10_000, state.message);
          return true;
        });
      } finally {
        example.child.kill();
      }
      assert.equal((await example).stderr, "");
    });

    await t.test("holds a lease with the reference's example", async () => {
      const code = exampleIn("../../docs/reference/typescript.md");
      assert.equal(await output("lease.mjs", code), "undefined\n");
    });

    await t.test("prefers BILLINGD_PROGRAM to billingd-bin, and that to the PATH", async () => {
      const named = exitingProgram(join(temporaryFolder(), "billingd"), 11);
      const packaged = exitingProgram(join(cwd, "node_modules/billingd-bin/bin/billingd"), 12);
      const PATH = dirname(exitingProgram(join(temporaryFolder(), "billingd"), 13));
      const code = 'require("billingd/testing").startNode()';
      const script = join(cwd, "start.cjs");
      writeFileSync(script, code);
      /** @param {string[]} args */
      const start = (args, folder = cwd, BILLINGD_PROGRAM = "") =>
        run(process.execPath, args, { cwd: folder, env: { PATH, BILLINGD_PROGRAM } });

      await assert.rejects(start([script], cwd, named), /code 11/);
      await assert.rejects(start([script], temporaryFolder()), /code 12/);
      await assert.rejects(start(["-e", code]), /code 12/);
      rmSync(packaged);
      await assert.rejects(start([script]), /code 13/);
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
      const flags = "--strict --noEmit --skipLibCheck --module nodenext --types node".split(" ");
      const args = [...flags, "--typeRoots", join(tools, "@types"), "charge.mts", "wrong.cts"];
      // The example is JavaScript, whose parameters have no types.
      await run(join(tools, ".bin/tsc"), [...args, "--noImplicitAny", "false"], { cwd });
    });
  });
}

test("the package exports what index.d.ts declares", () => {
  const declared = read("index.d.ts").match(/(?<=^export (class|function) )\w+/gm);
  const exported = Object.keys(billingd).filter((name) => /^[A-Z]/.test(name));
  assert.deepEqual(exported, declared?.sort());
});

test("a test node tells the name of its ledger", async (t) => {
  const node = await startNode("--ledger-id=shop");
  t.after(node.close);
  const status = await billingctl(`--endpoints=${node.grpcEndpoint}`, "cluster", "status");
  assert.equal(node.ledger, status.match(/^ledger name +(shop\S+)/m)?.[1]);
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
    /release.*npm install --no-save \.\/billingd-bin-.*CI.*set BILLINGD_PROGRAM/,
  );
  const log = (await run(process.execPath, args, { cwd: PACKAGE })).stdout.trim();
  assert(log.endsWith("node.log") && !existsSync(log));
});
