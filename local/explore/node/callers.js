// Adds the header x-trizone-caller to the DynamoDB requests of the AWS SDKs. `trizone explore` preloads this file.
//
// The stack is read when the application calls the SDK. By the time of the HTTP request, V8's async stack trace has
// lost every function that returned the SDK's promise without awaiting it.

const { AsyncLocalStorage } = require("node:async_hooks");
const { randomUUID } = require("node:crypto");
const { writeSync } = require("node:fs");
const Module = require("node:module");
const { types } = require("node:util");
require("./firewall.js");
const { currentStack } = require("./stacks.js");

// Holds the stack of the application while the SDK v3 is running.
const stacks = new AsyncLocalStorage();
// The explorer of a test file sets `onOperation`, which may return an Exchange of exchanges.js, and `isWatching`.
const hooks = {};
const reported = new Set();

// Tells `trizone explore` that it cannot work with this set-up. local/explore/running.py reads the line.
function reportSetUp(cause, remedy) {
  if (!reported.has(remedy)) writeSync(2, `\ntrizone explore: ${JSON.stringify([cause, remedy])}\n`);
  reported.add(remedy);
}

function reportRunner(runner, problem) {
  const remedy = `use a version of ${runner} that docs/testing/javascript.md lists as tested`;
  reportSetUp(`this version of ${runner} has changed a private member that exploration needs (${problem})`, remedy);
}

function begin(operation, stack, isInJest) {
  if (isInJest && process.env.TRIZONE_EXPLORER && !hooks.onOperation) {
    reportSetUp(
      "jest ran tests with a testEnvironment or testRunner that does not report them",
      'with a preset of trizone-test, remove testEnvironment; otherwise set it to "trizone-test/jest", or wrap your ' +
        "own with that module's withTrizone; and use the default testRunner",
    );
  }
  return hooks.onOperation?.(operation, stack);
}

function label(headers, { lines }) {
  if (lines.length) headers["x-trizone-caller"] = encodeURIComponent(lines[0]);
}

function addMiddleware(client, isInJest) {
  const outermost =
    (next, { commandName }) =>
    async (args) => {
      const store = stacks.getStore() ?? { stack: { lines: [] } };
      const exchange = begin(commandName.replace(/Command$/, ""), store.stack, isInJest);
      if (!exchange) return next(args);
      store.exchange = exchange;
      exchange.isIgnored = () => store.isIgnored?.();
      try {
        const changes = await exchange.changesTo(args.input);
        const result = await next(changes ? { ...args, input: { ...args.input, ...changes } } : args);
        return { ...result, output: exchange.onResponse(result.output) };
      } catch (error) {
        throw exchange.onError(error);
      } finally {
        exchange.end();
      }
    };
  // The request is already signed, and a signature covers only the headers that it lists.
  const innermost = (next) => async (args) => {
    const { stack, exchange } = stacks.getStore() ?? {};
    if (stack) label(args.request.headers, stack);
    await exchange?.beforeRequest(args.request, await client.config.region());
    return next(args);
  };
  const add = (middleware, name, step, priority) =>
    client.middlewareStack.add(middleware, { name, step, priority, override: true });
  add(outermost, "trizoneOperation", "initialize", "high");
  add(innermost, "trizoneRequest", "finalizeRequest", "low");
}

// Sets `operation.isIgnored`, which tells whether nothing has waited for its promise. `await`, `then` and
// `Promise.all` all read a promise's constructor.
function noteWaiting(promise, operation) {
  if (!hooks.isWatching || !types.isPromise(promise)) return;
  const type = promise.constructor;
  let isIgnored = true;
  operation.isIgnored = () => isIgnored;
  const get = () => {
    isIgnored = false;
    return type;
  };
  Object.defineProperty(promise, "constructor", { get, configurable: true });
}

const watched = new WeakSet();
// The store of the last operation that the SDK v3 has started
let latest;

function watchVersion3(exported, isInJest) {
  for (const { prototype } of [exported?.DynamoDBClient, exported?.DynamoDBDocumentClient].filter(Boolean)) {
    if (!prototype?.send || Object.hasOwn(prototype, "send")) continue;
    const base = Object.getPrototypeOf(prototype);
    prototype.send = function (...args) {
      // A test may have replaced parts of the client with mocks.
      if (!watched.has(this) && this.middlewareStack?.add) addMiddleware(this, isInJest);
      watched.add(this);
      const store = { stack: currentStack(), input: args[0]?.input };
      const result = stacks.run(store, () => base.send.apply(this, args));
      noteWaiting(result, store);
      latest = store;
      return result;
    };
  }
  // Methods such as `putItem` wait for the promise of `send`, and return one of their own.
  const methods = exported?.DynamoDB?.prototype;
  if (!methods || watched.has(methods)) return;
  watched.add(methods);
  for (const name of Object.keys(methods).filter((name) => types.isAsyncFunction(methods[name]))) {
    after(methods, name, (result, [input]) => input && latest?.input === input && noteWaiting(result, latest));
  }
}

function watchVersion2(service, isInJest) {
  if (typeof service !== "function" || service.serviceIdentifier !== "dynamodb" || watched.has(service)) return;
  watched.add(service);
  after(service.prototype, "setupRequestListeners", (_, [request]) => {
    const [stack, id] = [currentStack(), randomUUID()];
    const operation = request.operation.replace(/^./, (letter) => letter.toUpperCase());
    const exchange = begin(operation, stack, isInJest);
    request.on("sign", ({ httpRequest: { headers } }) => {
      // Only the SDK v3 gives a request and its retries an id.
      headers["amz-sdk-invocation-id"] = id;
      label(headers, stack);
    });
    if (!exchange) return;
    after(request, "promise", (promise) => noteWaiting(promise, exchange));
    const waitingFor = (step) => (_request, done) => step().then(() => done(), done);
    const change = async () => {
      const changes = await exchange.changesTo(request.params);
      if (changes) request.params = { ...request.params, ...changes };
    };
    request.onAsync("validate", waitingFor(change), /* toHead */ true);
    const hold = () => exchange.beforeRequest(request.httpRequest, request.httpRequest.region);
    request.onAsync("sign", waitingFor(hold));
    request.on("success", (response) => Object.assign(response, { data: exchange.onResponse(response.data) }));
    request.on("complete", ({ error }) => {
      if (error) exchange.onError(error);
      exchange.end();
    });
  });
}

// Calls `listener` with the result, the arguments and the receiver after each call of a method.
function after(owner, method, listener) {
  const original = owner[method];
  owner[method] = function (...args) {
    const result = original.apply(this, args);
    listener(result, args, this);
    return result;
  };
}

// `name` is a path, or what was passed to `require`.
function watchSdk(name, exported, isInJest) {
  if (/@aws-sdk\/(client|lib)-dynamodb/.test(name)) watchVersion3(exported, isInJest);
  else if (/\/dynamodb(\.js)?$/.test(name)) watchVersion2(exported, isInJest);
}

function onLoad({ filename, exports }) {
  watchSdk(filename, exports, false);
  // Jest loads the modules of tests with a loader of its own.
  if (!filename?.endsWith("/jest-runtime/build/index.js")) return;
  const runtime = (exports.default ?? exports).prototype;
  if (!runtime?.requireModuleOrMock) return reportRunner("jest", "requireModuleOrMock is missing");
  after(runtime, "requireModuleOrMock", (loaded, [, name]) => watchSdk(name, loaded, true));
}

// A script that sets NODE_OPTIONS prevents the preload. trizone-test then loads this file, but after jest's runtime.
for (const module of Object.values(require.cache)) if (module) onLoad(module);
after(Module.prototype, "load", (_result, _args, module) => onLoad(module));

module.exports = { hooks, isInSdk: () => stacks.getStore() !== undefined, reportRunner, reportSetUp };
