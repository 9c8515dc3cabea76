// `fetch` speaks HTTP/2 to a provider that offers it, and HTTP/2 has further ways to lose a reply.
// None of them may make the README's example send a charge again.

import assert from "node:assert/strict";
import { once } from "node:events";
import { readFileSync, writeFileSync } from "node:fs";
import { constants, createSecureServer } from "node:http2";
import { join } from "node:path";
import { json } from "node:stream/consumers";
import { test } from "node:test";
import { startNode } from "billingd/testing";
import { env, exampleIn, install } from "./application.mjs";
import { billingctl, PATIENCE_MS, run, temporaryFolder } from "./support.mjs";

/** @import { ServerHttp2Stream } from "node:http2" */
/** @import { Socket } from "node:net" */

const FIRST_STREAM_ID = 1;

/** @type {Record<string, (stream: ServerHttp2Stream, socket: Socket) => void>} */
const FAULTS = {
  "resets the connection": (_, socket) => socket.resetAndDestroy(),
  "ends the session": (stream) => stream.session?.destroy(),
  "resets the stream": (stream) => stream.close(constants.NGHTTP2_INTERNAL_ERROR),
  // These two claim that the provider has not processed the request. `fetch` then repeats a request
  // without a body.
  "refuses the stream": (stream) => stream.close(constants.NGHTTP2_REFUSED_STREAM),
  "sends a GOAWAY that leaves the stream out": (stream) =>
    stream.session?.goaway(constants.NGHTTP2_NO_ERROR, FIRST_STREAM_ID),
};

const tls = temporaryFolder();
await billingctl("cluster", "init-tls", `--dir=${tls}`, "--node=1=127.0.0.1");
const cert = readFileSync(join(tls, "node-1.crt"));
const key = readFileSync(join(tls, "node-1.key"));

const cwd = await install("folder");
// With one handler at a time, both charges use one connection.
const example = exampleIn("README.md")
  .replace('["inv-61"]', '["inv-60", "inv-61"]')
  .replace("readInvoice(id))));", "readInvoice(id))), { maxHandlers: 1 });");
assert.match(example, /maxHandlers/);
writeFileSync(join(cwd, "charge.mjs"), example);

for (const [name, loseReply] of Object.entries(FAULTS)) {
  test(`a provider that takes the money and ${name} gets one request`, async (t) => {
    /** @type {{ id: string, invoice_id: string, reference: string }[]} */
    const books = [];
    /** @type {Socket[]} */
    const connections = [];
    const provider = createSecureServer({ cert, key }, async (request, response) => {
      if (request.method === "GET") {
        const payments = books.filter(({ invoice_id }) => request.url.endsWith(`=${invoice_id}`));
        return response.end(JSON.stringify({ payments }));
      }
      const charge = Object(await json(request));
      books.push({ ...charge, id: `pay_${books.length}`, status: "succeeded" });
      if (books.length !== 2) return response.end(JSON.stringify(books.at(-1)));
      const [connection, ...others] = connections;
      assert(connection && others.length === 0, "a fresh connection");
      return loseReply(request.stream, connection);
    });
    provider.on("connection", (socket) => connections.push(socket));
    await once(provider.listen(0, "127.0.0.1"), "listening");
    t.after(() => provider.close());
    const node = await startNode();
    t.after(node.close);

    const variables = {
      BILLINGD_URLS: node.endpoint,
      BILLINGD_LEDGER: node.ledger,
      PROVIDER_URL: `https://127.0.0.1:${Object(provider.address()).port}`,
      NODE_EXTRA_CA_CERTS: join(tls, "ca.crt"),
    };
    const options = { cwd, env: { ...env, ...variables }, timeout: PATIENCE_MS };
    const { stdout, stderr } = await run(process.execPath, ["charge.mjs"], options);

    const charged = books.map((payment) => payment.invoice_id);
    assert.deepEqual(charged.sort(), ["inv-60", "inv-61"]);
    assert.equal(stderr, "");
    assert.equal(stdout, "true paid\n".repeat(2));
  });
}
