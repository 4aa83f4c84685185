// Adds the header x-trizone-caller to the DynamoDB requests of the AWS SDK v3. `trizone explore` preloads this file.
//
// The stack is read when `send` is called. By the time of the HTTP request, V8's async stack trace has lost every
// function that returned the SDK's promise without awaiting it.

const { AsyncLocalStorage } = require("node:async_hooks");
const Module = require("node:module");
const { currentStack } = require("./stacks.js");

const stacks = new AsyncLocalStorage();
// The explorer of a test file sets `onParameters`, `onRequest`, `onResult` and `onModule`.
const hooks = {};

function addMiddleware(client) {
  client.middlewareStack.add(
    (next, { commandName }) =>
      async (args) => {
        const changes = await hooks.onParameters?.(commandName.replace(/Command$/, ""), args.input);
        return next(changes ? { ...args, input: { ...args.input, ...changes } } : args);
      },
    { step: "initialize", name: "trizoneParameters", override: true },
  );
  // The request is already signed, and a signature covers only the headers that it lists.
  client.middlewareStack.add(
    (next) => async (args) => {
      const stack = stacks.getStore() ?? { frames: [] };
      if (stack.frames.length) args.request.headers["x-trizone-caller"] = encodeURIComponent(stack.frames[0].line);
      await hooks.onRequest?.(args.request, stack, await client.config.region());
      return next(args);
    },
    { step: "finalizeRequest", priority: "low", name: "trizoneRequest", override: true },
  );
}

const watched = new WeakSet();

function watchClients(exported) {
  for (const { prototype } of [exported?.DynamoDBClient, exported?.DynamoDBDocumentClient].filter(Boolean)) {
    if (!prototype?.send || Object.hasOwn(prototype, "send")) continue;
    const base = Object.getPrototypeOf(prototype);
    prototype.send = function (...args) {
      // A test may have replaced parts of the client with mocks.
      if (!watched.has(this) && this.middlewareStack?.add) addMiddleware(this);
      watched.add(this);
      const stack = currentStack();
      const result = stacks.run(stack, () => base.send.apply(this, args));
      return hooks.onResult?.(result, stack) ?? result;
    };
  }
}

// Passes the result of each call of a method through `replace`, which also gets the receiver and the arguments.
function after(owner, method, replace) {
  const original = owner?.[method];
  if (!original) return;
  owner[method] = function (...args) {
    const result = original.apply(this, args);
    return replace(result, this, args) ?? result;
  };
}

const isSdk = (name) => /@aws-sdk\/(client|lib)-dynamodb/.test(name);

function onLoad({ filename, exports }) {
  if (isSdk(filename)) watchClients(exports);
  // Jest loads the modules of tests with a loader of its own.
  if (!filename?.endsWith("/jest-runtime/build/index.js")) return;
  after(exports.default?.prototype, "requireModuleOrMock", (loaded, runtime, [from, name]) => {
    if (isSdk(name)) return watchClients(loaded);
    if (from.includes("/node_modules/")) return;
    return hooks.onModule?.(loaded, () => runtime.requireModule(from, "module").createRequire(from).resolve(name));
  });
}

// A script that sets NODE_OPTIONS prevents the preload. trizone-test then loads this file, but after jest's runtime.
Object.values(require.cache).forEach(onLoad);
after(Module.prototype, "load", (_, module) => onLoad(module));

module.exports = { hooks };
