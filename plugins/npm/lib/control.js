// A client of the control API. It uses node:http with agents of its own, so that proxies, a mocked fetch and fake
// timers do not affect it.

const { readFileSync } = require("node:fs");
const http = require("node:http");
const https = require("node:https");
const { unescape: decode } = require("node:querystring");
const { text } = require("node:stream/consumers");
const { TrizoneError } = require("./errors.js");

// Captured before a test can mock `request`.
const PLAIN = { request: http.request, agent: new http.Agent() };
const SECURE = { request: https.request, agent: new https.Agent() };
const TIMEOUT_MS = 180_000;
// The server gives up after ten minutes.
const LOCK_TIMEOUT_MS = 660_000;
const WHERE = "the control API has its own port: 8999 in the container, or TRIZONE_CONTROL_URL of `trizone env`";

/** @param {string} address @param {string} name */
function parseUrl(address, name) {
  const url = URL.canParse(address) ? new URL(address) : undefined;
  if (url && /^https?:$/.test(url.protocol) && url.pathname + url.search + url.hash === "/") return url;
  throw new TrizoneError(`${name} must be http://HOST:PORT or https://KEY:SECRET@HOST:PORT, with SECRET URL-encoded`);
}

class Control {
  #auth;

  /** @param {string} address @param {string} [caFile] */
  constructor(address, caFile) {
    const url = parseUrl(address, "connect or TRIZONE_CONNECT");
    this.origin = url.origin;
    this.#auth = url.username || url.password ? `${decode(url.username)}:${decode(url.password)}` : undefined;
    try {
      this.ca = caFile && url.protocol === "https:" ? readFileSync(caFile, "utf8") : undefined;
    } catch (error) {
      throw new TrizoneError(`cannot read the CA certificate: ${error}`, "check AWS_CA_BUNDLE or NODE_EXTRA_CA_CERTS");
    }
  }

  /** @param {string} method @param {object} [args] @returns {Promise<any>} */
  async call(method, args = {}) {
    return this.#json(await this.#post(method, args, TIMEOUT_MS));
  }

  /** Waits for exclusive use of the cluster, and returns the function that ends it. */
  async lock() {
    const response = await this.#post("lock", {}, LOCK_TIMEOUT_MS);
    response.socket.setTimeout(0).unref();
    response.on("error", () => {}).resume();
    return () => void response.destroy();
  }

  /** Fails unless `endpoint` is a router of that cluster. @param {string} endpoint @param {string} clusterId */
  async checkEndpoint(endpoint, clusterId) {
    const hint = "if its ports are mapped, list the routers' URLs in connectEndpoints or TRIZONE_CONNECT_ENDPOINTS";
    const { origin } = parseUrl(endpoint, "each of connectEndpoints or TRIZONE_CONNECT_ENDPOINTS");
    const response = await this.#send(`${origin}/writes`, { timeout: TIMEOUT_MS }, hint);
    if ((await this.#json(response).catch(() => null))?.cluster_id !== clusterId) {
      throw new TrizoneError(`${origin} is not a router of the cluster at ${this.origin}`, hint);
    }
  }

  /** @param {string} method @param {object} args @param {number} timeout */
  async #post(method, args, timeout) {
    const options = { method: "POST", auth: this.#auth, timeout, headers: { "Content-Type": "application/json" } };
    const hint = `check that the cluster is running; ${WHERE}`;
    const response = await this.#send(`${this.origin}/v1/${method}`, options, hint, JSON.stringify(args));
    if (!response.headers["trizone-control-version"]) {
      response.destroy();
      throw new TrizoneError(`${this.origin} is not Trizone's control API`, WHERE);
    }
    if (response.statusCode === 200) return response;
    const refusal = await this.#json(response);
    throw new TrizoneError(refusal.error, refusal.hint, response.statusCode);
  }

  /**
   * @param {string} url @param {https.RequestOptions} options @param {string} hint @param {string} [body]
   * @returns {Promise<http.IncomingMessage>}
   */
  #send(url, options, hint, body) {
    const { protocol, origin } = new URL(url);
    const { request, agent } = protocol === "https:" ? SECURE : PLAIN;
    return new Promise((resolve, reject) => {
      const sent = request(url, { ...options, agent, ca: this.ca }, resolve);
      sent.on("timeout", () => sent.destroy(new Error("timed out")));
      sent.on("error", (/** @type {NodeJS.ErrnoException} */ { code = "", message }) => {
        const advice = /CERT|SIGNATURE/.test(code) ? "AWS_CA_BUNDLE must name the cluster's CA certificate" : hint;
        reject(new TrizoneError(`no response from ${origin}: ${message || code}`, advice));
      });
      sent.end(body);
    });
  }

  /** @param {http.IncomingMessage} response */
  async #json(response) {
    try {
      return JSON.parse(await text(response));
    } catch (error) {
      throw new TrizoneError(`cannot read the response from ${this.origin}: ${error}`);
    }
  }
}

module.exports = { Control };
