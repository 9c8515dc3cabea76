// TLS, client certificates and tokens, at a node that checks roles.

import assert from "node:assert/strict";
import { copyFileSync, readFileSync, writeFileSync } from "node:fs";
import { test } from "node:test";
import { inspect } from "node:util";
import { Charged, Unavailable } from "billingd";
import { startNode } from "billingd/testing";
import {
  billingctl,
  connect,
  DEBT,
  mustNotSend,
  serve,
  temporaryFolder,
  until,
  wrong,
} from "./support.mjs";

process.chdir(temporaryFolder());
for (const dir of ["--dir=tls", "--dir=other"]) {
  await billingctl("cluster", "init-tls", dir, "--node=1=127.0.0.1");
}
for (const role of ["charger", "reader"]) {
  await billingctl("cluster", "issue-cert", "--dir=tls", `--name=${role}`, `--roles=${role}`);
}
const token = await billingctl("token", "create", "--hashes=hashes", "--name=a", "--roles=charger");
const cacert = "tls/ca.crt";
const { endpoint, ledger } = await startNode(
  `--cacert=${cacert}`,
  "--cert=tls/node-1.crt",
  "--key=tls/node-1.key",
  "--token-hashes=hashes",
);

/**
 * @param {import("billingd").Client} client
 * @param {string} id
 */
const isPaidBy = (client, id) =>
  client.chargeOnce(id, { ...DEBT, send: () => Charged() }).then(
    ({ isPaid }) => isPaid,
    () => false,
  );

test("a new certificate counts once its key has arrived", async () => {
  copyFileSync("tls/reader.crt", "app.crt");
  copyFileSync("tls/reader.key", "app.key");
  let logged = "";
  const logger = {
    warn(message = "") {
      logged += message;
    },
  };
  const client = connect(endpoint, { cacert, cert: "app.crt", key: "app.key", logger });
  await assert.rejects(client.chargeOnce("a", { ...DEBT, send: mustNotSend }), {
    reason: "PERMISSION_DENIED",
  });
  copyFileSync("tls/charger.crt", "app.crt");
  await until(() => client.holder("a").then(() => logged.includes("previous credentials")));
  copyFileSync("tls/charger.key", "app.key");
  await until(() => isPaidBy(client, "a"));
});

test("a token charges, and is not printed with its client", async () => {
  await assert.rejects(connect(endpoint, { cacert }).holder("b"), { reason: "UNAUTHENTICATED" });
  const client = connect(`https://${endpoint}`, { cacert, token, ledger });
  assert(await isPaidBy(client, "b"));
  assert(!inspect(client, { depth: null, showHidden: true }).includes(token.trim()));
});

test("a denied report waits for the new token", async () => {
  writeFileSync("app.token", token);
  const client = connect(endpoint, { cacert, tokenFile: "app.token" });
  const isDenied = () =>
    client.holder("c").then(
      () => false,
      () => true,
    );
  const send = async () => {
    writeFileSync("app.token", "revoked");
    await until(isDenied);
    writeFileSync("app.token", token); // The client reads it a second later.
    return Charged();
  };
  assert((await client.chargeOnce("c", { ...DEBT, send })).isPaid);
});

test("one node that lacks the token fails no call", async (t) => {
  const node = await startNode();
  t.after(node.close);
  const denying = await serve((_, response) =>
    response.writeHead(401).end('{"code":"unauthorized"}'),
  );
  assert(await isPaidBy(connect([denying, node.endpoint]), "d"));
});

test("a node with a certificate of another CA is not used", async () => {
  const client = connect(endpoint, { cacert: "other/ca.crt", token, timeoutMs: 1000 });
  await until(async () => {
    const error = await client.holder("e").catch((error) => error);
    assert(error instanceof Unavailable);
    return error.message.includes("certificate");
  });
});

test("the constructor refuses unsafe settings", () => {
  const cert = "tls/charger.crt";
  assert.throws(() => connect("billing.invalid:8101", { token }), /only to loopback/);
  assert.throws(() => connect(`http://${endpoint}`, { cacert }), /must be https/);
  assert.throws(() => connect(endpoint, { cacert, cert }), /need each other/);
  assert.throws(() => connect(endpoint, { cacert, cert, key: "tls/reader.key" }), /mismatch/);
  const key = readFileSync("tls/charger.key", "utf8");
  assert.throws(() => connect(endpoint, { cacert, cert, key }), /must be paths/);
  assert.throws(() => connect(endpoint, { token: "a\r\nb" }), /wrong character/);
  assert.throws(() => connect(endpoint, { ledger: "" }), /ledger is empty/);
  assert.throws(() => connect(endpoint, wrong({ ledgerName: "shop" })), /unknown option/);
  for (const endpoints of ["", [], `http://${endpoint}/v1`, `http://a:b@${endpoint}`]) {
    assert.throws(() => connect(endpoints), RangeError);
  }
});
