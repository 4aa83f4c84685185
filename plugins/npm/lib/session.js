// The lifecycle of a cluster for one test file: before its imports, around each test, and at its end.

const path = require("node:path");
const { Control } = require("./control.js");
const { TrizoneError } = require("./errors.js");
const { forward, setEnvironment, trust } = require("./redirect.js");
const { evaluate, isScript } = require("./scripts.js");
const { checkReport, readSeed } = require("./seed.js");

/**
 * @typedef {object} Description
 * @property {string} cluster_id
 * @property {string} region
 * @property {Record<string, string[]>} endpoints
 * @property {Record<string, string>} zones
 * @property {string} data_directory
 * @property {Record<string, string | null>} environment
 */

const REPORTED_REQUESTS_MAX = 10;
const ITEM_CHARACTERS_MAX = 1000;

/** Also escapes the terminal control characters that JSON leaves unescaped. @param {object} item */
function itemText(item) {
  const text = JSON.stringify(item).replace(/\p{C}/gu, (one) => `\\u{${one.codePointAt(0)?.toString(16)}}`);
  if (text === "{}") return "no item";
  return text.length > ITEM_CHARACTERS_MAX ? `${text.slice(0, ITEM_CHARACTERS_MAX)}...` : text;
}

class Session {
  /** Whether a fault may be in force. */
  hasFaults = false;
  control = /** @type {InstanceType<typeof Control>} */ ({});
  description = /** @type {Description} */ ({});
  /** @type {(() => void)[]} */
  #undo = [];
  #unlock = () => {};
  /** @type {Promise<object[]> | undefined} */
  #upload;
  /** @type {Record<string, ReturnType<typeof evaluate>>} */
  #scripts = {};
  #settings;
  #address;
  #environments;

  /**
   * @param {import("./options.js").Settings} settings
   * @param {(flags: string[], isBroken: boolean) => Promise<import("./server.js").Address>} address of an own cluster
   * @param {NodeJS.ProcessEnv[]} environments
   */
  constructor(settings, address, environments) {
    this.#settings = settings;
    this.#address = address;
    this.#environments = environments;
  }

  get resetsEachTest() {
    return this.#settings.reset === "test";
  }

  async open() {
    try {
      await this.#attach(false).then(
        () => this.reset(),
        (error) => this.#replace(error),
      );
      if (!this.#settings.connect) return;
      const { endpoints, cluster_id, region } = this.description;
      await this.control.checkEndpoint((endpoints[region] ?? endpoints[""])[0], cluster_id);
    } catch (error) {
      this.restore();
      throw error;
    }
  }

  /** Also serves the cluster on a fixed port. @param {number | string} port @param {string} setting its origin */
  async listen(port, setting, host = "localhost") {
    const hostname = host === "localhost" ? "127.0.0.1" : host;
    this.#undo.push(await forward({ hostname, port }, this.#routers()[0], setting));
  }

  /** Evaluates a script only once. @param {string} file @param {(file: string) => unknown} [load] */
  evaluate(file, load) {
    return (this.#scripts[file] ??= evaluate(file, load));
  }

  /** Adds a script to the configured seed, and resets. @param {string} file @param {(file: string) => unknown} load */
  async resetTo(file, load) {
    await this.evaluate(file, load);
    this.#settings.seed = [...new Set([this.#settings.seed ?? [], file].flat())];
    await this.reset();
  }

  /** @param {boolean | undefined} isConcurrent */
  async beforeTest(isConcurrent) {
    if (!this.resetsEachTest) return;
    if (isConcurrent) {
      throw new TrizoneError("concurrent tests would delete each other's tables", 'set the option reset to "file"');
    }
    await this.reset();
  }

  /** @param {boolean | undefined} isConcurrent */
  async afterTest(isConcurrent) {
    if (!this.hasFaults || isConcurrent) return;
    await this.control.call("heal").catch((error) => {
      // Otherwise, the next reset repairs or replaces the cluster.
      if (!this.resetsEachTest) throw error;
    });
    this.hasFaults = false;
  }

  /**
   * Adds the last requests to the errors of a failed test, which every reporter prints.
   * @param {object[]} errors
   */
  async reportRequests(errors) {
    // The test may have killed the router, and its own error matters more.
    const log = await this.control.call("requests", { last: REPORTED_REQUESTS_MAX }).catch(() => ({ requests: [] }));
    const lines = log.requests.flatMap((/** @type {import("../index").LoggedRequest} */ { text, stored }) =>
      stored ? [text, `  stored: ${itemText(stored)}`] : [text],
    );
    if (lines.length) errors.push({ name: "Trizone", message: ["Last DynamoDB requests", ...lines].join("\n  ") });
  }

  /** Leaves a running cluster without faults for its next user. */
  async close() {
    await Promise.resolve(this.#settings.connect && this.control.call("repair")).finally(this.#unlock);
  }

  /** Undoes all changes to this process. */
  restore() {
    this.#unlock();
    for (const undo of this.#undo.splice(0).reverse()) undo();
  }

  /** @param {string | string[]} [seed] @param {Record<string, string>} [parameters] */
  async reset(seed, parameters) {
    await this.#load(seed, parameters).catch((error) => this.#replace(error, seed, parameters));
  }

  /**
   * @param {string | string[]} [other] a seed that replaces the one in the options, and its parameters
   * @param {Record<string, string>} [parameters]
   */
  async #load(other, parameters) {
    const { root, seed: configured, seedParameters, connect } = this.#settings;
    const given = other ?? configured;
    const paths = given === undefined ? undefined : [given].flat().map((file) => path.resolve(root, file));
    const files = paths?.filter((file) => !isScript(file)) ?? [];
    const scripts = await Promise.all(paths?.filter(isScript).map((file) => this.evaluate(file)) ?? []);
    // A script's tables are uploaded, and the cluster follows no references to local files in a seed with an upload.
    const isUpload = connect || scripts.length;
    const sent = isUpload ? await (other ? readSeed(files) : (this.#upload ??= readSeed(files))) : files;
    const seed = paths && [...sent, ...scripts.flatMap((script) => script.seed)];
    const all = other ? parameters : (parameters ?? seedParameters) && { ...seedParameters, ...parameters };
    const report = await this.control.call("reset", { seed, seed_parameters: all, region: this.description.region });
    this.hasFaults = false;
    checkReport(report, paths ? this.#environments : []);
  }

  /**
   * Replaces a cluster that this plugin started, if it is beyond repair.
   * @param {any} error @param {string | string[]} [seed] @param {Record<string, string>} [parameters]
   */
  async #replace(error, seed, parameters) {
    const isBroken = this.control.origin && error instanceof TrizoneError && [0, 503].includes(error.status);
    if (this.#settings.connect || !isBroken) throw error;
    const previous = this.#routers();
    await this.#attach(true);
    // An SDK client keeps the endpoint of its first request.
    await Promise.all(previous.map((router, index) => forward(router, this.#routers()[index])));
    await this.#load(seed, parameters);
  }

  /** @param {boolean} isBroken */
  async #attach(isBroken) {
    const { connect, caFile, flags, region, needs, endpoints } = this.#settings;
    this.#unlock();
    const address = connect ? { control_url: connect, ca_file: caFile } : await this.#address(flags, isBroken);
    this.control = new Control(address.control_url, address.ca_file);
    // Lock even a cluster that this plugin started, in case a framework gives two workers the same id.
    this.#unlock = await this.control.lock();
    this.description = await this.control.call("describe", { region, endpoints, ...needs });
    const { endpoints: urls, environment } = this.description;
    const ordered = new Set([urls[this.description.region] ?? [], ...Object.values(urls)].flat());
    /** @type {Description["environment"]} */
    const variables = { ...environment, TRIZONE_TEST_ENDPOINTS: [...ordered].join(" ") };
    if (connect) {
      // These paths are on the cluster's machine.
      for (const name of ["AWS_CA_BUNDLE", "NODE_EXTRA_CA_CERTS"]) variables[name] &&= caFile ?? null;
    }
    const hosts = this.#routers().map((router) => router.hostname);
    for (const env of this.#environments) this.#undo.push(setEnvironment(env, variables, hosts));
    if (this.control.ca) this.#undo.push(trust(this.control.ca));
  }

  #routers() {
    return Object.values(this.description.endpoints ?? {}).flatMap((urls) => urls.map((url) => new URL(url)));
  }
}

module.exports = { Session };
