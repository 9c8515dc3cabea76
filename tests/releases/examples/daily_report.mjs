// An earlier manual's program for lease.mjs.
import { setTimeout as sleep } from "node:timers/promises";
import { withLease } from "./lease.mjs";

await withLease("reports/daily", async ({ token, signal, check }) => {
  for (const page of [1, 2, 3]) {
    check();
    console.log(`page ${page} under token ${token}`);
    await sleep(100, null, { signal });
  }
});
