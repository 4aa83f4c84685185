// Makes the AWS clients of this process reach a cluster. A returned function undoes the change.

const { once } = require("node:events");
const net = require("node:net");
const { pipeline } = require("node:stream");
const tls = require("node:tls");
const { TrizoneError } = require("./errors.js");

/** @typedef {Record<string, string | null | undefined>} Variables */

// Beyond this number of forwarders, the oldest is closed.
const FORWARDERS_MAX = 256;
/** @type {net.Server[]} */
const forwarders = [];

/** @param {NodeJS.ProcessEnv} env @param {Variables} variables @param {string[]} hosts */
function setEnvironment(env, variables, hosts) {
  const changes = { ...variables };
  if (Object.keys(env).some((name) => /^(https?|all)_proxy$/i.test(name))) {
    for (const [name, other] of [
      ["no_proxy", "NO_PROXY"],
      ["NO_PROXY", "no_proxy"],
    ]) {
      const direct = env[name] || env[other];
      changes[name] = direct === "*" ? direct : [...new Set([...(direct?.split(",") ?? []), ...hosts])].join();
    }
  }
  /** @param {Variables} values */
  function assign(values) {
    for (const [name, value] of Object.entries(values)) value == null ? delete env[name] : (env[name] = value);
  }
  const before = Object.fromEntries(Object.keys(changes).map((name) => [name, env[name]]));
  assign(changes);
  return () => assign(before);
}

/** Node reads NODE_EXTRA_CA_CERTS only when it starts, and Node 20 has no way to add to it. @param {string} ca */
function trust(ca) {
  const create = tls.createSecureContext;
  tls.createSecureContext = (options) => {
    const created = create(options);
    if (!options?.ca) created.context.addCACert(ca);
    return created;
  };
  return () => void (tls.createSecureContext = create);
}

/**
 * Forwards the connections of one address to a router.
 * @param {{hostname: string, port: string | number}} from @param {URL} next @param {string} [setting] changes the port
 */
async function forward(from, next, setting) {
  const server = net.createServer({ noDelay: true }, (client) => {
    const router = net.connect({ host: next.hostname, port: Number(next.port), noDelay: true });
    pipeline(client.unref(), router.unref(), client, () => {});
  });
  await once(server.listen(Number(from.port), from.hostname).unref(), "listening").catch((error) => {
    const hint = `stop the program that uses the port, or ${setting ? `change ${setting}` : "run the tests again"}`;
    throw new TrizoneError(`cannot serve the cluster on port ${from.port}: ${error.message}`, hint);
  });
  if (forwarders.push(server) > FORWARDERS_MAX) forwarders.shift()?.close();
  return () => void server.close();
}

module.exports = { forward, setEnvironment, trust };
