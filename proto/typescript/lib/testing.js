// Starts a real node for an application's tests. testing.d.ts documents it.
"use strict";

const { spawn } = require("./builtins.js").childProcess;
const { closeSync, mkdtempSync, openSync, readFileSync, rmSync } = require("./builtins.js").fs;
const { createRequire } = require("./builtins.js").modules;
const { tmpdir } = require("./builtins.js").os;
const { join, resolve: absolute } = require("./builtins.js").path;
const { http, https } = require("./builtins.js");
const { Client } = require("./client.js");
const { BillingdError } = require("./errors.js");
const { pause } = require("./time.js");

const START_MS_MAX = 60_000;
const READ_LOG_EVERY_MS = 20;
const FLAGS = [
  "--node-id=1",
  "--bootstrap",
  "--no-prior-charges",
  // The kernel picks the ports, so tests can run in parallel. The node logs them.
  "--listen=127.0.0.1:0",
  "--raft-listen=127.0.0.1:0",
  "--http-listen=127.0.0.1:0",
  "--log-format=json",
];
// macOS does not tell a node which Unix user calls.
const INSECURE_ON_MACOS =
  "on macOS, the test node runs with --insecure: every user of this machine can call it";
const HOW_TO_GET_IT =
  "Get billingd-bin's file for your platform from a release of billingd, or from " +
  "`make billingd-bin` in a clone. " +
  `Run \`npm install --no-save ./billingd-bin-VERSION-${process.platform}-${process.arch}.tgz\`, ` +
  "also in CI. Or set BILLINGD_PROGRAM to the path of billingd. See docs/clients/testing.md.";

class NodeNotStarted extends BillingdError {}

/** @type {Set<() => void>} */
const removals = new Set();
process.on("exit", () => {
  for (const remove of removals) remove();
});

/**
 * Returns the last log line with each message.
 * @param {string} printed
 * @returns {Map<string, Record<string, string>>}
 */
function eventsIn(printed) {
  const wholeLines = printed.split("\n").slice(0, -1);
  const events = wholeLines.filter((line) => line.startsWith("{")).map((line) => JSON.parse(line));
  return new Map(events.map((event) => [event.message, event]));
}

/**
 * Returns the ledger's whole name, of which the log has only the first part.
 * @param {string} endpoint
 * @param {boolean} hasTls
 * @returns {Promise<string>}
 */
function ledgerAt(endpoint, hasTls) {
  const url = `${hasTls ? "https" : "http"}://${endpoint}/v1/charges`;
  // The node is our own child, and gets no secret, so its certificate needs no check.
  const options = {
    agent: false,
    rejectUnauthorized: false,
    signal: AbortSignal.timeout(START_MS_MAX),
  };
  return new Promise((resolve) => {
    (hasTls ? https : http)
      .get(url, options, (response) =>
        resolve(`${response.resume().headers["billing-ledger"] ?? ""}`),
      )
      .on("error", () => resolve(""));
  });
}

/**
 * Returns the node of the package billingd-bin, if that is installed. This file can be outside the
 * application, in a linked folder or a bundle, so the search also starts from the main script and
 * from the working directory.
 * @returns {string | undefined}
 */
function packagedProgram() {
  const thisFile = typeof __filename === "string" ? __filename : undefined;
  for (const origin of [thisFile, process.argv[1], "package.json"]) {
    if (!origin) continue;
    try {
      return createRequire(absolute(origin)).resolve("billingd-bin/bin/billingd");
    } catch {
      // It is not installed there.
    }
  }
  return undefined;
}

/** @type {typeof import("../testing.js").startNode} */
async function startNode(...flags) {
  const program = process.env.BILLINGD_PROGRAM || packagedProgram() || "billingd";
  // The settings of a real node, such as BILLINGD_PEERS, must not reach this one.
  const variables = Object.entries(process.env).filter(([name]) => !name.startsWith("BILLINGD_"));
  if (process.platform === "darwin") {
    variables.push(["BILLINGD_INSECURE", "true"]);
    process.emitWarning(`billingd: ${INSECURE_ON_MACOS}`);
  }
  const folder = mkdtempSync(join(tmpdir(), "billingd-"));
  const log = join(folder, "node.log");
  const output = openSync(log, "w");
  const child = spawn(program, [`--data-dir=${join(folder, "data")}`, ...FLAGS, ...flags], {
    env: Object.fromEntries(variables),
    stdio: ["ignore", output, output],
  });
  closeSync(output);
  child.unref();
  let failure = "";
  child.on("error", ({ message }) => {
    failure = `${message}. ${HOW_TO_GET_IT}`;
  });
  child.on("exit", (code, signal) => {
    failure = `billingd has exited with ${signal ?? `code ${code}`}`;
  });
  const exited = new Promise((resolve) => child.on("close", resolve));
  const remove = () => {
    removals.delete(remove);
    child.kill("SIGKILL");
    rmSync(folder, { recursive: true, force: true, maxRetries: 3 });
  };
  removals.add(remove);
  const close = async () => {
    child.ref();
    child.kill("SIGKILL");
    await exited;
    remove();
  };

  const until = performance.now() + START_MS_MAX;
  while (!failure && performance.now() < until) {
    const events = eventsIn(readFileSync(log, "utf8"));
    const endpoint = events.get("serving HTTP")?.http_listen;
    const grpcEndpoint = events.get("started")?.listen;
    if (endpoint && grpcEndpoint && events.get("health")?.serving) {
      const ledger = await ledgerAt(endpoint, Boolean(events.get("started")?.tls));
      return { endpoint, grpcEndpoint, ledger, client: new Client(endpoint), log, close };
    }
    await pause(READ_LOG_EVERY_MS);
  }
  const why = failure || `billingd does not serve after ${START_MS_MAX} ms`;
  const error = new NodeNotStarted(`${why}\n${readFileSync(log, "utf8")}`.trim());
  await close();
  throw error;
}

module.exports = { NodeNotStarted, startNode };
