// Lets `trizone explore` direct the tests of one file. trizone-test loads this module, and calls it around each test.
//
// Nothing is decided here. local/explore/workers.py describes the messages.

const { AsyncLocalStorage } = require("node:async_hooks");
const { subscribe } = require("node:diagnostics_channel");
const net = require("node:net");
const { createInterface } = require("node:readline");
const { inspect, stripVTControlCharacters, types } = require("node:util");
const { hooks } = require("./callers.js");
const { Calls, isPlain } = require("./calls.js");
const { callingFile, framesIn, ownPath } = require("./stacks.js");
const { turnIntoFailedCondition, watch } = require("./watching.js");

const settings = JSON.parse(process.env.TRIZONE_EXPLORER);
const TEST_PATH = new RegExp(settings.testPath);
const NEVER = new Promise(() => {});
// A dead call that keeps catching the error of its requests is left waiting after this many.
const REFUSALS_MAX = 100;
const BODY_BYTES_MAX = 16_384;
const WATCHED = /^(Query|Scan|ExecuteStatement|Batch(Get|Write)Item|UpdateItem)$/;

// Each message gets one response. Once the other side has closed the connection, `ask` fails.
class Channel {
  #waiting = [];
  #refusals = 0;
  #socket;

  constructor({ port, secret }, onClose = () => {}) {
    this.#socket = net.connect({ host: "127.0.0.1", port, noDelay: true }).on("error", () => {});
    this.#socket.on("close", onClose).on("close", () => this.#waiting.splice(0).forEach((resolve) => resolve()));
    createInterface(this.#socket)
      .on("line", (line) => this.#waiting.shift()(JSON.parse(line)))
      .on("error", () => {});
    this.#socket.write(`${secret}\n`);
  }

  async ask(message) {
    this.#socket.write(`${JSON.stringify(message)}\n`);
    const response = this.#socket.destroyed ? undefined : await new Promise((resolve) => this.#waiting.push(resolve));
    if (response) return response;
    if (++this.#refusals > REFUSALS_MAX) await NEVER;
    throw new Error("trizone explore has stopped this call, as if its process had died");
  }

  close() {
    this.#socket.destroy();
  }
}

// The requests to a server in this process, such as those of supertest, separate the steps of a test too.
const served = new AsyncLocalStorage();
let servedCount = 0;
subscribe("http.server.request.start", ({ request }) => {
  served.enterWith({ number: ++servedCount, isDelivery: request.headers["user-agent"] === "trizone-trigger" });
});

// What is known about the running test
let test;
const isTest = (file) => TEST_PATH.test(file) || file === test?.file;
const calls = new Calls(isTest, ({ name, number }, makeCopy) => {
  if (test?.repeat?.name !== name || test.repeat.number !== number) return test?.experiments;
  const current = test;
  current.experiments = repeat(current.channel, makeCopy).then(() => (current.experiments = undefined));
  // A test that has run out of time must not continue during its teardown.
  return current.experiments.then(() => current.isStopped && NEVER);
});

// Makes a copy of the call each time that one is requested.
async function repeat(channel, makeCopy) {
  for (let address; (address = (await channel.ask({ type: "repeat" })).address); ) {
    const own = new Channel(address);
    (async () => ({ value: toJson(await makeCopy({ channel: own })) }))()
      .catch((error) => ({ error: describe(error).name }))
      .then((outcome) => own.ask({ type: "outcome", ...outcome }))
      .catch(() => {});
  }
}

function toJson(value) {
  const plain = (_, one) => {
    if (types.isSet(one) || types.isMap(one)) return [...one];
    return typeof one === "bigint" ? String(one) : one;
  };
  try {
    return JSON.parse(JSON.stringify(value ?? null, plain));
  } catch {
    return "an object";
  }
}

function describe(error) {
  const { name = "Error", message = inspect(error), stack, matcherResult } = Object(error);
  const text = stripVTControlCharacters(String(message));
  const line = framesIn(String(stack))[0]?.line;
  return { name: String(name), text, line, isAssertion: name === "AssertionError" || Boolean(matcherResult) };
}

hooks.onParameters = async (operation, { ClientRequestToken, IndexName }) =>
  calls.current?.channel?.ask({ type: "parameters", operation, parameters: { ClientRequestToken, IndexName } });

hooks.onRequest = async ({ headers, body }, stack, region) => {
  if (!test || served.getStore()?.isDelivery) return;
  const { name, number, channel } = calls.current ?? {};
  const id = headers["amz-sdk-invocation-id"];
  const origin = { id, ...stack, call: name && [name, number], served: served.getStore()?.number };
  if (channel) {
    const target = headers["x-amz-target"];
    await channel.ask({ type: "request", origin, region, target, body: Buffer.from(body).toString() });
  } else {
    // The response gets its operation and its list of uses through the stack.
    Object.assign(stack, { operation: headers["x-amz-target"].split(".").pop(), uses: stack.uses ?? [] });
    test.origins.push({
      ...origin,
      uses: stack.uses,
      body: body?.length <= BODY_BYTES_MAX ? `${Buffer.from(body)}` : "",
    });
    test.hasFakeTimers ||= Boolean(test.global.setTimeout?.clock || test.global.setTimeout?._isMockFunction);
    // The test's concurrent requests would disturb the experiments.
    await test.experiments;
  }
};

hooks.onResult = (result, stack) => {
  const current = test;
  const isFromApplication = stack.frames.some(({ line }) => !isTest(line.replace(/:\d+ in .*/, "")));
  const onResponse = (response) => {
    if (!stack.uses || !WATCHED.test(stack.operation)) return response;
    const { kind, operation, position } = current.probe ?? {};
    if (kind === "empty-page" && operation === stack.operation && ++current.pages === position) {
      Object.assign(response, { Count: 0 }, response.Items && { Items: [] });
      stack.uses.push("got empty page");
    }
    return watch(response, stack.uses, () => isFromApplication && isTest(callingFile()));
  };
  const onError = (error) => {
    if (current.probe?.kind === "as-failed-condition") turnIntoFailedCondition(error);
    throw error;
  };
  return current && result?.then?.(onResponse, onError);
};

const isApplication = (file) =>
  settings.wraps && /\.[cm]?[jt]sx?$/.test(ownPath(file)) && !TEST_PATH.test(ownPath(file));

// For jest. Compilers make exports read-only, so a compiled ES module is replaced instead of changed.
const modules = new WeakMap();
hooks.onModule = (loaded, resolve) => {
  if (Object(loaded) !== loaded) return;
  try {
    if (!modules.has(loaded)) modules.set(loaded, watchedModule(loaded, resolve()));
  } catch {
    // A virtual mock has no file.
  }
  return modules.get(loaded);
};

function watchedModule(loaded, file) {
  if (!isApplication(file)) return loaded;
  if (!loaded.__esModule) {
    if (isPlain(loaded)) for (const [name, value] of Object.entries(loaded)) calls.watch(value, name, file);
    return calls.watch(loaded, "default", file);
  }
  return new Proxy(loaded, {
    get(_, name) {
      const { writable, configurable, get } = Object.getOwnPropertyDescriptor(loaded, name) ?? {};
      return writable || configurable || get ? calls.watch(loaded[name], String(name), file) : loaded[name];
    },
  });
}

// For vitest, whose modules have a getter for each export.
function watchExports(exports, file) {
  if (!isApplication(file)) return;
  for (const [name, { get, configurable }] of Object.entries(Object.getOwnPropertyDescriptors(exports))) {
    if (get && configurable) Object.defineProperty(exports, name, { get: () => calls.watch(get(), name, file) });
  }
}

class FileExplorer {
  #channel;
  #names = new Map();
  #file;
  #global;
  #session;
  #isClosed = false;

  // `global` is the global object of the tests. `session` is missing if the package never resets the cluster.
  constructor(file, global, session) {
    [this.#file, this.#global, this.#session] = [ownPath(file), global, session];
  }

  // `tests` maps each test to its titles. `others` is the number of tests that cannot be explored.
  // Resolves to a function that says whether a test is to run.
  async select(tests, others) {
    const counts = new Map();
    for (const [key, titles] of tests) {
      const name = `${this.#file}::${titles.join(" > ")}`;
      const count = counts.set(name, (counts.get(name) ?? 0) + 1).get(name);
      this.#names.set(key, count > 1 ? `${name} (${count})` : name);
    }
    // Without `trizone explore`, nothing could go on.
    this.#channel = new Channel(settings.address, () => this.#isClosed || process.kill(process.pid, "SIGKILL"));
    const { TRIZONE_CONTROL_URL: url, AWS_CA_BUNDLE: caFile } = this.#global.process.env;
    const isIsolated = Boolean(this.#session?.resetsEachTest);
    const names = [...this.#names.values()];
    const selected = new Set((await this.#channel.ask({ type: "file", names, others, url, caFile, isIsolated })).names);
    return (key) => selected.has(this.#names.get(key));
  }

  // Call it after the reset, and before the test's first hook.
  async start(key) {
    const { repeat, probe } = await this.#channel.ask({ type: "start", name: this.#names.get(key) });
    calls.restartNumbers();
    test = { channel: this.#channel, file: this.#file, global: this.#global, repeat, probe, pages: 0, origins: [] };
  }

  // Call it before the test's teardown. Further calls have no effect.
  async stop() {
    if (!test) return;
    test.stopping ??= this.#stop(Object.assign(test, { isStopped: true }));
    await test.stopping;
  }

  async #stop(stopped) {
    await stopped.experiments;
    const { origins, hasFakeTimers, noRepeats } = stopped;
    await this.#channel.ask({ type: "stop", origins, hasFakeTimers, noRepeats, hasFaults: this.#session?.hasFaults });
  }

  // Resolves to whether the test must run `again`, and whether the framework `ignores` its errors.
  async end(errors, isSkipped) {
    await this.stop();
    test = undefined;
    return this.#channel.ask({ type: "end", error: errors.slice(0, 1).map(describe)[0], isSkipped });
  }

  noRepeats() {
    if (test) test.noRepeats = true;
  }

  close() {
    this.#isClosed = true;
    this.#channel?.close();
  }
}

module.exports = { FileExplorer, mode: settings.mode, keepsTimeouts: settings.keepsTimeouts, watchExports };
