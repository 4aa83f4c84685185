// Keeps the DynamoDB requests of this process, its threads and its children on this machine. Loading it installs it.
//
// A request to another machine goes to the cluster of the running test file, or is refused if there is none. The guard
// never changes process.env, because other projects of the run may have an emulator. Only children get variables.

const childProcess = require("node:child_process");
const { subscribe } = require("node:diagnostics_channel");
const http = require("node:http");
const https = require("node:https");
const { syncBuiltinESMExports } = require("node:module");
const { urlToHttpOptions } = require("node:url");
const threads = require("node:worker_threads");
const { TrizoneError } = require("./errors.js");
const { setEnvironment } = require("./redirect.js");

const KEY = Symbol.for("trizone-test/guard");
// The endpoint of children while there is no cluster
const CLOSED_PORT = "http://127.0.0.1:1";
const LOCAL_HOST = /^(localhost|.*\.localhost|127\.[\d.]+|0\.0\.0\.0|\[::1?])$/;
const PRELOAD = `--require ${JSON.stringify(__filename)}`;

/** The URLs of the current cluster's routers, with the default region's first. */
const endpoints = () => process.env.TRIZONE_TEST_ENDPOINTS?.match(/\S+/g) ?? /** @type {string[]} */ ([]);

/** @param {string} address */
function isAllowed(address) {
  if (!URL.canParse(address)) return false;
  const { origin, hostname } = new URL(address);
  return origin !== CLOSED_PORT && (LOCAL_HOST.test(hostname) || endpoints().includes(origin));
}

/**
 * Returns the request's operation if it is for DynamoDB and must not go to `address`.
 * @param {string} address @param {any} headers
 */
function strayOperation(address, headers) {
  const text =
    typeof headers === "string"
      ? headers
      : String(headers?.[Symbol.iterator] ? [...headers] : Object.entries(headers ?? {}));
  const operation = /x-amz-target\W+DynamoDB\w+\.(\w+)/i.exec(text)?.[1];
  return operation && !process.env.NO_TRIZONE && !isAllowed(address) ? operation : undefined;
}

/** @param {string} operation */
function refusal(operation) {
  const limit = Error.stackTraceLimit;
  Error.stackTraceLimit = Infinity;
  const frames = String(new Error().stack).split("\n").slice(1);
  Error.stackTraceLimit = limit;
  const line = frames.find((frame) => /:\d+/.test(frame) && !/node_modules|node:|lib.guard\.js/.test(frame));
  return new TrizoneError(
    `a DynamoDB request that cannot go to a cluster was refused: ${operation} ${line?.trim() ?? "from a call that nothing awaits"}`,
    "send it from a test, a hook or a setup file of a file that has a cluster, with cluster.clientConfig(). To let " +
      "it reach AWS, set NO_TRIZONE=1",
  );
}

/** @param {string} operation */
function clusterFor(operation) {
  const [endpoint] = endpoints();
  if (!endpoint || endpoint === CLOSED_PORT) throw refusal(operation);
  return new URL(endpoint);
}

/** @param {any} owner @param {string} name @param {(call: Function, ...args: any[]) => unknown} around */
function wrap(owner, name, around) {
  const original = owner[name];
  owner[name] = function (/** @type {unknown[]} */ ...args) {
    return around(original.bind(this), ...args);
  };
}

function guardRequests() {
  for (const [protocol, module] of Object.entries({ "http:": http, "https:": https })) {
    wrap(module, "request", (request, ...args) => {
      const [first, second] = args;
      const isUrl = typeof first === "string" || first?.href;
      const options = isUrl ? { ...urlToHttpOptions(new URL(first.href ?? first)), ...second } : { ...first };
      const host = String(options.hostname ?? options.host ?? "localhost").replace(/^(?!\[).*:.*:.*/, "[$&]");
      // A request to a proxy has the whole URL as its path.
      const address = URL.canParse(options.path) ? options.path : `${protocol}//${host}:${options.port ?? ""}`;
      const operation = strayOperation(address, options.headers);
      if (!operation) return request(...args);
      const cluster = clusterFor(operation);
      const { method, headers, signal, timeout } = options;
      // The Host header is signed and must stay, so it cannot be the name that TLS verifies.
      const kept = { method, headers, signal, timeout, servername: "" };
      const onResponse = args.find((one) => typeof one === "function");
      return (cluster.protocol === "https:" ? https : http).request(cluster, kept, onResponse);
    });
  }
  // A copy of undici does not use the global fetch, and its requests can only be stopped.
  const refusals = new WeakMap();
  subscribe("undici:request:create", (/** @type {any} */ { request }) => {
    const operation = strayOperation(URL.canParse(request.path) ? request.path : request.origin, request.headers);
    if (operation) refusals.set(request, refusal(operation));
  });
  subscribe("undici:client:sendHeaders", (/** @type {any} */ { request, socket }) => {
    if (refusals.has(request)) socket.destroy(refusals.get(request));
  });
}

function guardFetch() {
  /** @param {Function} fetch @param {string} operation @param {Request} request */
  async function redirect(fetch, operation, request) {
    const { method, headers, signal } = request;
    return fetch(clusterFor(operation), { method, headers, signal, body: await request.arrayBuffer() });
  }
  wrap(globalThis, "fetch", (fetch, ...args) => {
    const [input, init] = args;
    const operation = strayOperation(String(input?.url ?? input), init?.headers ?? input?.headers);
    return operation ? redirect(fetch, operation, new Request(input, init)) : fetch(...args);
  });
}

/** Returns the environment for a child. @param {string} program @param {NodeJS.ProcessEnv} [given] */
function guarded(program, given) {
  const env = { ...(given ?? process.env) };
  if (env.NO_TRIZONE || process.env.NO_TRIZONE) return env;
  env.TRIZONE_TEST_ENDPOINTS = endpoints().join(" ");
  if (!env.NODE_OPTIONS?.includes(PRELOAD)) env.NODE_OPTIONS = `${env.NODE_OPTIONS ?? ""} ${PRELOAD}`.trim();
  if (program === process.execPath) return env;
  for (const name of ["AWS_ENDPOINT_URL_DYNAMODB", "AWS_ENDPOINT_URL_DYNAMODB_STREAMS"]) {
    if (!isAllowed(env[name] || env.AWS_ENDPOINT_URL || "")) env[name] = endpoints()[0] ?? CLOSED_PORT;
  }
  return { ...env, AWS_IGNORE_CONFIGURED_ENDPOINT_URLS: "false" };
}

function guardChildren() {
  wrap(childProcess.ChildProcess.prototype, "spawn", (spawn, options) => {
    const given = Object.fromEntries(options.envPairs.map((/** @type {string} */ pair) => pair.split(/(?!^)=(.*)/s)));
    const envPairs = Object.entries(guarded(options.file, given)).map((pair) => pair.join("="));
    return spawn({ ...options, envPairs });
  });
  for (const name of ["spawnSync", "execSync", "execFileSync"]) {
    wrap(childProcess, name, (run, program, ...rest) => {
      const at = Array.isArray(rest[0]) || (!rest[0] && rest[1]) ? 1 : 0;
      rest[at] = { ...rest[at], env: guarded(program, rest[at]?.env) };
      return run(program, ...rest);
    });
  }
  threads.Worker = new Proxy(threads.Worker, {
    construct(Worker, [file, options], subclass) {
      const isShared = options?.env === threads.SHARE_ENV;
      const env = guarded(process.execPath, isShared ? undefined : options?.env);
      // A thread accepts the options of a process, such as --title, only if its parent has the same NODE_OPTIONS.
      const restore = setEnvironment(process.env, { NODE_OPTIONS: env.NODE_OPTIONS }, []);
      try {
        return Reflect.construct(Worker, [file, isShared ? options : { ...options, env }], subclass);
      } finally {
        restore();
      }
    },
  });
}

// A sandbox that loads this module again has its own globals, but shares Node's modules.
if (!Reflect.has(http, KEY)) {
  guardRequests();
  guardChildren();
  // `trizone explore` preloads this, unless a script has replaced NODE_OPTIONS.
  const { firewall } = JSON.parse(process.env.TRIZONE_EXPLORER || "{}");
  if (firewall) require(firewall);
  syncBuiltinESMExports();
}
if (!Reflect.has(globalThis, KEY) && "fetch" in globalThis) guardFetch();
for (const holder of [http, globalThis]) Object.defineProperty(holder, KEY, { value: true });
