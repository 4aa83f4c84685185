// The vitest plugin. Vitest starts a new process or thread for each file, so its main process owns the clusters, and
// tells each worker over HTTP where its cluster is.

const { randomUUID } = require("node:crypto");
const { once } = require("node:events");
const http = require("node:http");
const path = require("node:path");
const { json } = require("node:stream/consumers");
const { checkOptions } = require("./lib/options.js");
const { Server } = require("./lib/server.js");

// The same configuration file may also serve `vite build`.
const isTesting = () => Boolean(process.env.VITEST);
// The rest of that file runs next, and may already send requests.
if (isTesting()) require("./lib/guard.js");

/** @typedef {Map<string, InstanceType<typeof Server>>} Servers by worker */

/** @param {Servers} servers @returns {Promise<[http.Server, string]>} */
async function serve(servers) {
  const login = `worker:${randomUUID()}`;
  const listener = http.createServer(async (request, response) => {
    response.setHeader("Trizone-Control-Version", "1");
    if (request.headers.authorization !== `Basic ${btoa(login)}`) return void response.writeHead(401).end("{}");
    try {
      const { worker, flags, isBroken } = /** @type {any} */ (await json(request));
      const server = servers.get(worker) ?? new Server();
      servers.set(worker, server);
      response.end(JSON.stringify(await server.address(flags, isBroken)));
    } catch (/** @type {any} */ failure) {
      const { error = String(failure), hint, status } = failure;
      response.writeHead(status || 500).end(JSON.stringify({ error, hint }));
    }
  });
  await once(listener.listen(0, "127.0.0.1").unref(), "listening");
  return [listener, `http://${login}@127.0.0.1:${/** @type {any} */ (listener.address()).port}`];
}

/** @param {import("./index").Options} options */
function trizone(options = {}) {
  checkOptions(options);
  /** @type {Servers} */
  const servers = new Map();
  /** @type {http.Server[]} */
  const listeners = [];
  return {
    name: "trizone",
    apply: isTesting,
    /** @param {any} config */
    async config(config) {
      const [listener, owner] = await serve(servers);
      listeners.push(listener);
      const test = (config.test ??= {});
      // The project's own setup files may create clients, so they must run after this one.
      test.setupFiles = [path.join(__dirname, "lib", "vitest-setup.mjs"), test.setupFiles ?? []].flat();
      test.sequence = { setupFiles: "list", ...test.sequence };
      const root = path.resolve(test.root ?? config.root ?? "");
      test.provide = { ...test.provide, trizone: { options, owner, root } };
    },
    async closeBundle() {
      for (const listener of listeners.splice(0)) listener.close();
      await Promise.all([...servers.values()].map((server) => server.stop()));
    },
  };
}

module.exports = { trizone };
