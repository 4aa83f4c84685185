// Follows each call from a test into the application through its asynchronous context.

const { AsyncLocalStorage } = require("node:async_hooks");
// Tests may replace the global timers.
const { setImmediate } = require("node:timers");
const { types } = require("node:util");
const { MARK } = require("./instrumenting.js");
const { noteMock, watchOutgoing } = require("./outgoing.js");
const { copy, snapshotOf } = require("./values.js");

const running = new AsyncLocalStorage();

class Call {
  // Whether its end is known. That of a function is if it returns a promise.
  isRepeatable = false;
  // Whether it has told its caller that its work is done
  hasSucceeded = false;
  // Whether it has ended, and its last request has too
  isOver = false;
  // The number of stacks that have been kept for it
  traces = 0;
  // Its `value` or `error`, and its `outgoing` calls. It is set only if `watchResult` was called.
  result;
  // For an HTTP request: ends it with an error, and closes its connection.
  abort;
  #hasEnded = false;
  #requests = 0;
  #outgoing;
  #onOver = () => {};
  over = new Promise((resolve) => {
    this.#onOver = () => resolve(undefined);
  });

  // `number` counts the test's calls with this name. An HTTP request is named after its method, and has `METHOD /path`
  // in `httpRequest`. Only a copy of a call has a `channel`.
  constructor({ name, number, httpRequest, channel }) {
    this.name = name;
    this.number = number;
    this.httpRequest = httpRequest;
    this.channel = channel;
  }

  static get current() {
    const call = running.getStore();
    return call?.isOver ? undefined : call;
  }

  get isUnfinished() {
    return !this.isOver && (this.#hasEnded || this.#requests > 0);
  }

  run(work) {
    return running.run(this, work);
  }

  watchResult() {
    if (!this.#hasEnded) this.#outgoing ??= watchOutgoing(() => Call.current === this);
  }

  // Keeps the call going until the returned function is called.
  hold() {
    this.#requests++;
    return () => this.#settle(--this.#requests);
  }

  // `outcome` has a `value` or an `error`. Further outcomes are ignored.
  end(outcome, hasSucceeded = !("error" in outcome)) {
    if (this.#hasEnded) return;
    [this.#hasEnded, this.hasSucceeded] = [true, hasSucceeded];
    if (this.#outgoing) {
      const result =
        "error" in outcome ? { error: `${outcome.error?.name ?? "Error"}` } : { value: snapshotOf(outcome.value) };
      this.result = { ...result, outgoing: this.#outgoing() };
    }
    this.#settle(this.#requests);
  }

  // Work that nothing awaits may send its next request right after a response.
  #settle(requests) {
    if (!this.#hasEnded || requests) return;
    setImmediate(() => {
      this.isOver ||= !this.#requests;
      if (this.isOver) this.#onOver();
    });
  }
}

// Makes a call of a function, and returns its result.
function callFunction(call, target, receiver, args) {
  let result;
  try {
    result = call.run(() => Reflect.apply(target, receiver, args));
  } catch (error) {
    call.end({ error });
    throw error;
  }
  const [onValue, onError] = [(value) => call.end({ value }), (error) => call.end({ error })];
  // Other objects may start their work when `then` is called.
  if (types.isPromise(result) && result.constructor.name === "Promise") {
    call.isRepeatable = true;
    result.then(onValue, onError);
  } else if (call.httpRequest && result?.then) {
    // Fastify sends the request in the context of whoever first waits for it.
    call.isRepeatable = true;
    call.run(async () => result).then(onValue, onError);
  } else {
    // The work may go on in a callback, or in the returned object.
    call.end({ value: undefined }, result === undefined && !args.some((one) => typeof one === "function"));
    call.result = undefined;
  }
  return result;
}

const kinds = new WeakMap();

// Whether a function is neither test code nor built in. That of a library may wrap one of the application.
function mayBeApplication(target) {
  if (!kinds.has(target)) {
    const source = Function.prototype.toString.call(target);
    const isBuiltIn = /^function [\w$]+\(\) \{ \[native code\] \}$/.test(source);
    kinds.set(target, !isBuiltIn && !source.includes(MARK));
  }
  return kinds.get(target);
}

// Returns the name and the `httpRequest` of a call. Fastify's `inject` takes a request without a server.
function identify(name, options) {
  const url = name === "inject" && (options?.url ?? options?.path ?? options);
  if (typeof url !== "string" || !url.startsWith("/")) return { name: name.replace(/\W/g, "_") || "_" };
  const method = String(options.method ?? "GET").toUpperCase();
  return { name: method, httpRequest: `${method} ${url.split("?")[0]}` };
}

// Returns the function that the marks of instrumenting.js call. `onCall` is that of explorer.js.
function hookFor(isInTest, onCall) {
  const watch = (target, receiver, name) => {
    if (typeof target !== "function") return target;
    if (!mayBeApplication(target)) return Function.prototype.bind.call(target, receiver);
    return (...args) =>
      onCall(identify(name, args[0]), (call) => {
        return call
          ? callFunction(call, target, receiver, call.channel ? copy(args) : args)
          : Reflect.apply(target, receiver, args);
      });
  };
  return (value, name) => {
    noteMock(value);
    // Test code that runs inside an HTTP request or a copy is a mock.
    if (!isInTest() || name === false || value == null || Call.current?.httpRequest || Call.current?.channel)
      return value;
    return name
      ? watch(value, undefined, name)
      : new Proxy({}, { get: (_, key) => watch(value[key], value, String(key)) });
  };
}

module.exports = { Call, hookFor };
