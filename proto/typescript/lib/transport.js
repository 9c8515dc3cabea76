// Sends one HTTP request to one node, with the credentials that the client's files have now. Never
// retries, follows no redirect, and uses no proxy.
"use strict";

const { X509Certificate } = require("./builtins.js").crypto;
const { readFileSync } = require("./builtins.js").fs;
const { http, https } = require("./builtins.js");
const { resolve } = require("./builtins.js").path;
const { clearTimeout, setTimeout } = require("./builtins.js").timers;
const { createSecureContext } = require("./builtins.js").tls;
const check = require("./check.js");

/** @import { ClientRequest, IncomingMessage } from "node:http" */
/** @import { Agent } from "node:https" */
/** @import * as api from "../index.js" */
/** @import { Problem } from "./wire.js" */
/**
 * @typedef {object} Reply
 * @property {number} status Zero: no complete response has arrived.
 * @property {string} summary For people.
 * @property {string} [ledger]
 * @property {boolean} [isLeader] A node of version 0.8 does not say it.
 * @property {Problem} [body] The JSON object, if the response has one.
 * @property {boolean} [isFull] The node has changed nothing, and asks the client to back off.
 * @property {boolean} [isUnsent] No connection was made, so the node has not got the request.
 */
/**
 * @typedef {object} RequestOptions
 * @property {string} [ledger]
 * @property {number} silenceMs Ends a request on a connection that may be dead.
 * @property {number} [lengthMax] A longer response counts as none.
 */
/**
 * One request. Its reply never rejects. `hangUp` does nothing once the reply has arrived.
 * @typedef {{ reply: Promise<Reply>, hangUp: () => void }} Exchange
 */

const READ_FILES_EVERY_MS = 1000;
const RESPONSE_LENGTH_MAX = 64 * 1024;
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
 * @param {ClientRequest} request
 * @param {number} lengthMax
 * @returns {Promise<[IncomingMessage, string]>}
 */
function readResponse(request, lengthMax) {
  return new Promise((resolve, reject) => {
    request.on("error", reject).on("response", (response) => {
      let text = "";
      response.setEncoding("utf8").on("error", reject);
      response.on("end", () => resolve([response, text]));
      response.on("data", (chunk) => {
        text += chunk;
        if (text.length <= lengthMax) return;
        reject(new Error("the response is too long"));
        request.destroy();
      });
    });
  });
}

/**
 * @param {number} status
 * @param {Problem | undefined} body
 * @param {boolean} hasRetryAfter
 * @param {Pick<Reply, "ledger" | "isLeader">} node
 * @returns {Reply}
 */
function replyOf(status, body, hasRetryAfter, { ledger, isLeader }) {
  const summary = body?.detail ?? `status ${status}`;
  const isFull = hasRetryAfter && FULL_CODES.includes(body?.code ?? "");
  return { status, summary, ledger, isLeader, body, isFull };
}

/**
 * @param {IncomingMessage} response
 * @param {string} text
 * @returns {Reply}
 */
function parseReply({ statusCode = 0, headers }, text) {
  const body = text.startsWith("{") ? JSON.parse(text) : undefined;
  const ledger = headers["billing-ledger"]?.toString();
  const isLeader =
    "billing-is-leader" in headers ? headers["billing-is-leader"] === "true" : undefined;
  const reply = replyOf(statusCode, body, "retry-after" in headers, { ledger, isLeader });
  if (!body?.detail) reply.summary += ` ${JSON.stringify(text.slice(0, 200))}`;
  return reply;
}

/**
 * @param {unknown} error
 * @returns {Reply}
 */
function failure(error) {
  const { code = "", message } = /** @type {NodeJS.ErrnoException} */ (error);
  const hint = code.startsWith("HPE_") ? ": is this the HTTP port, and does it need TLS?" : "";
  return { status: 0, summary: (message || code) + hint, isUnsent: code === "ECONNREFUSED" };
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
   * @param {string} endpoint
   * @param {string} route
   * @param {string} body
   * @param {RequestOptions} options
   */
  post(endpoint, route, body, options) {
    return this.#send("POST", `${endpoint}/v1/${route}`, body, options);
  }

  /**
   * @param {string} endpoint
   * @param {string} route
   * @param {object} query
   * @param {RequestOptions} options
   */
  get(endpoint, route, query, options) {
    const url = `${endpoint}/v1/${route}?${new URLSearchParams(Object.entries(query))}`;
    return this.#send("GET", url, "", options);
  }

  /**
   * @param {"GET" | "POST"} method
   * @param {string} url
   * @param {string} body
   * @param {RequestOptions} options
   * @returns {Exchange}
   */
  #send(method, url, body, { ledger, silenceMs, lengthMax = RESPONSE_LENGTH_MAX }) {
    this.#reloadFiles();
    const isTls = url.startsWith("https:");
    const agent = isTls ? this.#tlsAgent : this.#plainAgent;
    const request = (isTls ? https : http).request(url, { method, agent });
    let hasEnded = false;
    const hangUp = () => {
      if (!hasEnded) request.destroy(new Error("no answer"));
    };
    const timer = setTimeout(hangUp, silenceMs);
    const exchange = async () => {
      try {
        if (body) request.setHeader("content-type", "application/json");
        if (ledger) request.setHeader("billing-ledger", ledger);
        if (this.#token) request.setHeader("authorization", `Bearer ${this.#token}`);
        const [response, text] = await readResponse(request.end(body), lengthMax);
        return parseReply(response, text);
      } catch (error) {
        return failure(error);
      } finally {
        hasEnded = true;
        clearTimeout(timer);
      }
    };
    return { reply: exchange(), hangUp };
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
exports.RESPONSE_LENGTH_MAX = RESPONSE_LENGTH_MAX;
exports.Transport = Transport;
exports.replyOf = replyOf;
