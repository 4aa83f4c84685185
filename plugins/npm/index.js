// The `cluster` object of test files. It forwards to the session that the vitest plugin or jest environment opened.

const { TrizoneError } = require("./lib/errors.js");

// Compiled `await using` needs this symbol, which Node 20 does not define in sandboxes such as that of jest 29.
/** @type {any} */ (Symbol).asyncDispose ??= Symbol.for("nodejs.asyncDispose");

/** @returns {InstanceType<typeof import("./lib/session.js").Session>} */
function session() {
  const current = Reflect.get(globalThis, Symbol.for("trizone-test"));
  if (current) return current;
  const hint = 'add trizone() of "trizone-test/vitest" to the plugins, or set jest\'s preset to "trizone-test"';
  throw new TrizoneError("this test file has no cluster", hint);
}

/** @param {string} method @param {object} [args] */
const call = async (method, args) => session().control.call(method, args);

/** @param {string} method @param {Record<string, unknown>} [args] @returns {Promise<any>} */
async function inject(method, args) {
  const { control } = session();
  session().hasFaults = true;
  const { fault, target } = await control.call(method, args);
  const isFailover = method === "failover_after_write";
  const isForRequests = method === "request_fault" || args?.fault === "request";
  const injected = {
    target,
    async heal() {
      await control.call("heal", { fault });
      if (isFailover) injected.target ||= (await control.call("target", { fault })).target;
    },
    ...(isForRequests && { injections: async () => (await control.call("injections", { fault })).count }),
    async [Symbol.asyncDispose]() {
      await injected.heal();
      if (!isFailover || injected.target) return;
      throw new TrizoneError("failoverAfterWrite() had no effect: no client wrote an item");
    },
  };
  return injected;
}

/** @param {string} name */
const snakeCase = (name) => name.replace(/[A-Z]/g, (letter) => `_${letter.toLowerCase()}`);

/** @param {object} args */
const snakeKeys = (args) => Object.fromEntries(Object.entries(args).map(([name, value]) => [snakeCase(name), value]));

/** @type {import("./index").Cluster} */
const cluster = {
  get region() {
    return session().description.region;
  },
  get regions() {
    return Object.keys(session().description.endpoints).map((name) => name || cluster.region);
  },
  get nodes() {
    return Object.keys(session().description.zones);
  },
  get zones() {
    return [...new Set(Object.values(session().description.zones))];
  },
  get dataDirectory() {
    return session().description.data_directory;
  },
  get endpoint() {
    return cluster.endpointFor(cluster.region);
  },
  endpointFor(region) {
    const { endpoints } = session().description;
    const urls = endpoints[region] ?? endpoints[""];
    if (!urls) throw new TrizoneError(`${region} is not one of the cluster's regions (${cluster.regions.join(", ")})`);
    return urls[0];
  },
  clientConfig(region = cluster.region) {
    const { AWS_ACCESS_KEY_ID: key, AWS_SECRET_ACCESS_KEY: secret } = session().description.environment;
    const credentials = { accessKeyId: String(key), secretAccessKey: String(secret) };
    return { endpoint: cluster.endpointFor(region), region, credentials };
  },

  kill: (node, region) => inject("kill", { node, region }),
  killLeader: (region) => inject("kill_leader", { region }),
  failoverAfterWrite: () => inject("failover_after_write"),
  cutZone: (zone, region) => inject("cut_zone", { zone, region }),
  cutRegion: (region) => inject("cut_region", { region }),
  loseRegion: (region) => inject("lose_region", { region }),
  throttle: (options) => inject("throttle", options),
  staleReads: (seconds) => inject("stale_reads", { seconds }),
  delayIndexes: (seconds) => inject("delay_indexes", { seconds }),
  delayStreams: (seconds) => inject("delay_streams", { seconds }),
  requestFault: (kind, rule = {}) => inject("request_fault", { ...snakeKeys(rule), kind }),
  fault: (name, parameters) => inject("fault", { ...snakeKeys(parameters ?? {}), fault: name }),

  requests: async (options) => (await call("requests", options)).requests,
  leader: async (region) => (await call("leader", { region })).node,
  restart: async (node, region) => void (await call("restart", { node, region })),
  async split(options = {}) {
    const { key } = options;
    const text = typeof key === "object" ? Buffer.from(key).toString("base64") : key?.toString();
    return (await call("split", text === undefined ? options : { ...options, key: text })).partition;
  },
  expireItems: async () => (await call("expire_items")).deleted,
  settle: async () => void (await call("settle")),
  heal: async () => void (await call("heal")),
  repair: async () => void (await call("repair")),
  reset: async (seed, parameters) => session().reset(seed, parameters),
  noRepeats: () => Reflect.get(globalThis, Symbol.for("trizone-test/explorer"))?.noRepeats(),
  knowsKey: async (accessKey, token) => (await call("knows_key", { access_key: accessKey, token })).known,
};

module.exports = { cluster, TrizoneError };
