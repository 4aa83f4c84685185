// Validates the options, and completes them from the environment. Errors never quote a value, which may be a secret.

const path = require("node:path");
const { TrizoneError } = require("./errors.js");

/** @typedef {import("../index").Options} Options */
/** @typedef {ReturnType<typeof settingsOf>} Settings */
/** @typedef {[string, (value: any) => boolean]} Rule */

/** @param {unknown} value */
const isText = (value) => typeof value === "string" && value !== "";
/** @param {unknown} value */
const isTexts = (value) => isText(value) || (Array.isArray(value) && value.every(isText));
/** @param {unknown} value */
const isRegion = (value) => typeof value === "string" && /^[a-z\d]([a-z\d-]{0,61}[a-z\d])?$/i.test(value);
/** @param {unknown} value */
const isHost = (value) => typeof value === "string" && /^[\w.*:-]+$/.test(value);
/** @param {unknown} value */
const isParameters = (value) =>
  Object.prototype.toString.call(value) === "[object Object]" &&
  Object.values(Object(value)).every((one) => typeof one === "string");

/** @type {Record<string, Rule>} */
const RULES = {
  seed: ["a path or a list of paths", isTexts],
  seedParameters: ["an object whose values are strings", isParameters],
  region: ["a region name", isRegion],
  regions: ["a list of at least two region names", (v) => Array.isArray(v) && v.length > 1 && v.every(isRegion)],
  partitions: ["a whole number of at least 1", (v) => Number.isInteger(v) && v >= 1],
  durability: ['"sync" or "os"', (v) => v === "sync" || v === "os"],
  accountId: ["a string of 12 digits", (v) => typeof v === "string" && /^\d{12}$/.test(v)],
  dax: ["true or false", (v) => typeof v === "boolean"],
  secure: ["true or false", (v) => typeof v === "boolean"],
  config: ["a path", isText],
  connect: ["a URL", isText],
  connectEndpoints: ["a URL or a list of URLs", isTexts],
  allowHosts: ["a list of host names, not URLs", (v) => Array.isArray(v) && v.every(isHost)],
  reset: ['"test" or "file"', (v) => v === "test" || v === "file"],
};

/** @param {Options} options */
function checkOptions(options) {
  const hint = `the options are ${Object.keys(RULES).join(", ")}`;
  if (typeof options !== "object" || !options || Array.isArray(options)) {
    throw new TrizoneError("the options must be an object", hint);
  }
  for (const [name, value] of Object.entries(options)) {
    if (!Object.hasOwn(RULES, name)) throw new TrizoneError(`unknown option ${name}`, hint);
    const [expected, isValid] = RULES[name];
    if (value !== undefined && !isValid(value)) throw new TrizoneError(`the option ${name} must be ${expected}`);
  }
  if (options.region && options.regions && !options.regions.includes(options.region)) {
    throw new TrizoneError(`the option region must be one of regions (${options.regions.join(", ")})`);
  }
}

/** @param {Options} options @param {string} root @param {NodeJS.ProcessEnv} env */
function settingsOf(options, root, env) {
  checkOptions(options);
  const { seed, seedParameters, partitions, durability, dax, secure, config, reset = "test" } = options;
  // The cluster of `trizone explore` cannot have these options.
  const needsOwn = env.TRIZONE_EXPLORER && (config || dax || durability);
  const connect = options.connect ?? (needsOwn ? undefined : env.TRIZONE_CONNECT);
  const listed = options.connectEndpoints ?? env.TRIZONE_CONNECT_ENDPOINTS ?? "";
  const endpoints = String(listed).match(/[^\s,]+/g) ?? undefined;
  if (connect && config) {
    throw new TrizoneError("the option config cannot change a running cluster", "start that cluster with the file");
  }
  if (endpoints && !connect) {
    throw new TrizoneError("connectEndpoints and TRIZONE_CONNECT_ENDPOINTS need connect or TRIZONE_CONNECT");
  }
  // Only the processes of an exploration have this function.
  Reflect.get(process, Symbol.for("trizone-test/allow"))?.(options.allowHosts ?? [], connect);
  const region = options.region ?? options.regions?.[0] ?? (env.AWS_REGION || env.AWS_DEFAULT_REGION || undefined);
  // A cluster loads its seed into its first region.
  const regions = options.regions && [region, ...options.regions.filter((name) => name !== region)];
  const needs = { regions, partitions, durability, dax, secure, account_id: options.accountId };
  const flags = Object.entries({ ...needs, config: config && path.resolve(root, config) })
    .filter(([, value]) => value)
    .map(([name, value]) => (value === true ? `--${name}` : `--${name.replace("_", "-")}=${value}`));
  const caFiles = [env.AWS_CA_BUNDLE, env.NODE_EXTRA_CA_CERTS];
  const caFile = caFiles.find(Boolean);
  return { root, seed, seedParameters, reset, connect, endpoints, region, needs, flags, caFile };
}

/**
 * Makes a cluster that a preset starts show the same tables in all regions. A preset that `reportsTests` also starts
 * its own cluster under `trizone explore`.
 * @param {Options} options
 */
function presetOptions(options, reportsTests = true) {
  const isRunning = options.connect ?? (process.env.TRIZONE_CONNECT && !(process.env.TRIZONE_EXPLORER && reportsTests));
  // The server reads this file, so `preferUnplugged` in package.json keeps Yarn from leaving it in a zip archive.
  return isRunning ? options : { config: path.join(__dirname, "dynamodb-local.yaml"), ...options };
}

module.exports = { checkOptions, presetOptions, settingsOf };
