// The README's example charges nobody on Deno and Bun. `npm run test:runtimes` runs this.

import assert from "node:assert/strict";
import { cpSync } from "node:fs";
import { join } from "node:path";
import { test } from "node:test";
import { env, install, PACKAGE, readmeCharges } from "../application.mjs";
import { run, temporaryFolder } from "../support.mjs";

const runtimes = temporaryFolder();
cpSync(join(PACKAGE, "tests/runtimes"), runtimes, { recursive: true });
await run("npm", ["ci", "--no-audit"], { cwd: runtimes, env });
const cwd = await install("packed file");

for (const [name, flags] of Object.entries({ Deno: ["run", "--allow-all"], Bun: ["run"] })) {
  test(`the client refuses to start on ${name}, and says why`, async () => {
    const program = join(runtimes, "node_modules/.bin", name.toLowerCase());
    const { stderr, charges } = await readmeCharges(cwd, [program, ...flags], true);
    assert.deepEqual(charges, []);
    assert.match(stderr, new RegExp(`needs Node: on the runtime ${name}, .* twice`));
  });
}
