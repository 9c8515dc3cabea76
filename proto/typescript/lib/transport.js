// Sends one HTTP request to one node, with the credentials that the client's files have now. Never
// retries, follows no redirect, and uses no proxy.
"use strict";

const { X509Certificate } = require("./builtins.js").crypto;
const { readFileSync } = require("./builtins.js").fs;
const { http, https } = require("./builtins.js");
const { resolve } = require("./builtins.js").path;
const { createSecureContext } = require("./builtins.js").tls;
const check = require("./check.js");

/** @import { IncomingMessage } from "node:http" */
/** @import { Agent } from "node:https" */
/** @import * as api from "../index.js" */
/** @import { Problem } from "./wire.js" */
/**
 * @typedef {object} Reply
 * @property {number} status Zero: no complete response has arrived.
 * @property {string} summary For people.
 * @property {string} [ledger]
 * @property {Problem} [body] The JSON object, if the response has one.
 * @property {boolean} [isFull] The node has changed nothing, and asks the client to back off.
 * @property {boolean} [isUnsent] No connection was made, so the node has not got the request.
 */
/**
 * `silenceMs` ends a request on a connection that may be dead.
 * @typedef {{
 *   ledger?: string, silenceMs: number, signal: AbortSignal, isList?: boolean
 * }} RequestOptions
 */

const READ_FILES_EVERY_MS = 1000;
// A longer response counts as none. A list is a page of events, or the ids of due invoices.
const RESPONSE_LENGTH_MAX = 64 * 1024;
const LIST_LENGTH_MAX = 16 * 1024 * 1024;
// An agent's time-out closes only idle connections.
const POOL = { keepAlive: true, timeout: 4000 };
const FULL_CODES = ["unavailable", "too_many_waits"];
const LOOPBACK = /^(localhost|\[::1\]|127(\.\d+){3})$/;

/**
 * @param {unknown} endpoints
 * @param {string} defaultScheme
 */
function parseEndpoints(endpoints, defaultScheme) {
  const listed = Array.isArray(endpoints)
    ? endpoints
    : check.text("endpoints", endpoints).split(",");
  const origins = listed.map((endpoint) => {
    const text = check.text("an endpoint", endpoint).trim();
    const url = /^[^/]+:\d+$/.test(text) ? `${defaultScheme}://${text}` : text;
    if (/^https?:\/\/[^/\\@?#,\s]+\/?$/.test(url) && URL.canParse(url)) return new URL(url).origin;
    throw new RangeError("each endpoint must be host:port, or a URL without a path or a password");
  });
  if (origins.length === 0) throw new RangeError("endpoints must list the cluster's nodes");
  return [...new Set(origins)];
}

/** @param {string} url */
function isLoopback(url) {
  return LOOPBACK.test(new URL(url).hostname);
}

/**
 * @param {IncomingMessage} response
 * @param {number} lengthMax
 * @returns {Promise<Reply>}
 */
async function readReply(response, lengthMax) {
  let text = "";
  for await (const chunk of response.setEncoding("utf8")) {
    text += chunk;
    if (text.length > lengthMax) throw new Error("the response is too long");
  }
  const status = response.statusCode ?? 0;
  const body = text.startsWith("{") ? JSON.parse(text) : undefined;
  const ledger = response.headers["billing-ledger"]?.toString();
  const summary = body?.detail ?? `status ${status} ${JSON.stringify(text.slice(0, 200))}`;
  const isFull = FULL_CODES.includes(body?.code) && "retry-after" in response.headers;
  return { status, summary, ledger, body, isFull };
}

class Transport {
  #pemFiles;
  #tokenFile;
  #token;
  #warn;
  #plainAgent = new http.Agent(POOL);
  /** @type {Agent | undefined} */
  #tlsAgent;
  #pems = "";
  #readAt = performance.now();
  #warning = "";

  /**
   * @param {unknown} endpoints
   * @param {api.ClientOptions} options
   * @param {(message: string) => void} warn
   */
  constructor(endpoints, { cacert, cert, key, token, tokenFile }, warn) {
    this.endpoints = parseEndpoints(endpoints, cacert ? "https" : "http");
    this.isOnLoopback = this.endpoints.every(isLoopback);
    const plain = this.endpoints.filter((endpoint) => endpoint.startsWith("http:"));
    if (Boolean(cert) !== Boolean(key) || (cert && !cacert)) {
      throw new RangeError("cert and key need each other, and cacert");
    }
    if (cacert && plain.length > 0) throw new RangeError("with cacert, each URL must be https://");
    if (token && tokenFile) throw new RangeError("token and tokenFile exclude each other");
    if ((token || tokenFile) && !plain.every(isLoopback)) {
      throw new RangeError("without TLS, a token is sent only to loopback addresses");
    }
    // Node's own options take the PEM text. The error for a missing file would print that key.
    if ([cacert, cert, key].some((file) => file?.includes("-----BEGIN"))) {
      throw new RangeError("cacert, cert and key must be paths of files, and not their contents");
    }
    // The program may change its working directory.
    this.#pemFiles = [cacert, cert, key].map((file) => file && resolve(file));
    this.#tokenFile = tokenFile && resolve(tokenFile);
    this.#token = token;
    this.#warn = warn;
    this.#readFiles();
  }

  /**
   * Never rejects.
   * @param {string} url
   * @param {object} fields
   * @param {RequestOptions} options
   */
  post(url, fields, options) {
    return this.#send("POST", url, JSON.stringify(fields), options);
  }

  /**
   * Never rejects.
   * @param {string} url
   * @param {object} query
   * @param {RequestOptions} options
   */
  get(url, query, options) {
    return this.#send("GET", `${url}?${new URLSearchParams(Object.entries(query))}`, "", options);
  }

  /**
   * @param {"GET" | "POST"} method
   * @param {string} url
   * @param {string} body
   * @param {RequestOptions} options
   * @returns {Promise<Reply>}
   */
  async #send(method, url, body, { ledger, silenceMs, signal, isList }) {
    this.#reloadFiles();
    const isTls = url.startsWith("https:");
    const agent = isTls ? this.#tlsAgent : this.#plainAgent;
    const request = (isTls ? https : http).request(url, { method, agent });
    const hangUp = () => request.destroy(new Error("no answer"));
    const timer = setTimeout(hangUp, silenceMs);
    signal.addEventListener("abort", hangUp);
    try {
      if (body) request.setHeader("content-type", "application/json");
      if (ledger) request.setHeader("billing-ledger", ledger);
      if (this.#token) request.setHeader("authorization", `Bearer ${this.#token}`);
      const response = await new Promise((resolve, reject) => {
        request.on("response", resolve).on("error", reject).end(body);
      });
      return await readReply(response, isList ? LIST_LENGTH_MAX : RESPONSE_LENGTH_MAX);
    } catch (error) {
      const { code = "", message } = /** @type {NodeJS.ErrnoException} */ (error);
      const hint = code.startsWith("HPE_") ? ": is this the HTTP port, and does it need TLS?" : "";
      return { status: 0, summary: (message || code) + hint, isUnsent: code === "ECONNREFUSED" };
    } finally {
      clearTimeout(timer);
      signal.removeEventListener("abort", hangUp);
    }
  }

  /** Closes the connections. A later request opens a new one. */
  disconnect() {
    this.#plainAgent.destroy();
    this.#tlsAgent?.destroy();
  }

  #readFiles() {
    if (this.#tokenFile) {
      this.#token = check.headerValue("the token", readFileSync(this.#tokenFile, "latin1"));
    }
    const [ca, cert, key] = this.#pemFiles.map((file) => (file ? readFileSync(file) : undefined));
    const pems = [ca, cert, key].join();
    if (pems === this.#pems) return;
    // `createSecureContext` refuses a key that does not fit, but takes any text as a CA.
    if (ca) new X509Certificate(ca);
    const secureContext = ca && createSecureContext({ ca, cert, key });
    // The previous agent's requests go on. No environment variable turns the verification off.
    this.#tlsAgent = new https.Agent({ ...POOL, secureContext, rejectUnauthorized: true });
    this.#pems = pems;
  }

  /** Takes changed files only if they are valid, because an operator replaces them one by one. */
  #reloadFiles() {
    if (performance.now() - this.#readAt < READ_FILES_EVERY_MS) return;
    this.#readAt = performance.now();
    try {
      this.#readFiles();
      this.#warning = "";
    } catch (error) {
      const warning = `the previous credentials stay in use: ${error}`;
      if (warning !== this.#warning) this.#warn(warning);
      this.#warning = warning;
    }
  }
}

// TypeScript takes a class for a type only if it is exported in this form.
exports.Transport = Transport;
