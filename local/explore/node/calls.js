// Notices the calls from test code into the application, by wrapping the functions that the application exports.

const { AsyncLocalStorage } = require("node:async_hooks");
const { readFileSync } = require("node:fs");
const { types } = require("node:util");
const { callingFile } = require("./stacks.js");

// Further calls of a function in one test are not watched, because reading the stack takes time.
const CALLS_MAX = 100;

const isObject = (value) => typeof value === "object" && value !== null;
const isPlain = (value) => isObject(value) && !Object.getPrototypeOf(Object.getPrototypeOf(value) ?? value);
const isClass = (value) => typeof value === "function" && Function.prototype.toString.call(value).startsWith("class");

// Copies plain data. Instances of classes, such as clients, and functions are shared between the copies.
function copy(value, copies = new Map()) {
  if (copies.has(value)) return copies.get(value);
  if (types.isMap(value) || types.isSet(value)) return new value.constructor(copy([...value], copies));
  if (types.isProxy(value) || !(Array.isArray(value) || isPlain(value))) return value;
  const clone = Array.isArray(value) ? value.slice() : Object.create(Object.getPrototypeOf(value));
  copies.set(value, clone);
  for (const key of Reflect.ownKeys(value)) clone[key] = copy(value[key], copies);
  return clone;
}

class Calls {
  #current = new AsyncLocalStorage();
  #wrappers = new WeakMap();
  #sources = new Map();
  #counts = new Map();
  #isTest;
  #beforeCall;

  // `beforeCall` gets a call, and a function that copies it. It may return a promise for which the call waits.
  constructor(isTest, beforeCall) {
    this.#isTest = isTest;
    this.#beforeCall = beforeCall;
  }

  // The call that is running, with its `name` and its `number` among the calls with that name.
  get current() {
    const call = this.#current.getStore();
    return call?.hasEnded ? undefined : call;
  }

  restartNumbers() {
    this.#counts.clear();
  }

  // Returns what to use in place of a value that the module `file` has exported or returned.
  watch(value, name, file) {
    if (!(isObject(value) || typeof value === "function") || types.isProxy(value)) return value;
    if (this.#wrappers.has(value)) return this.#wrappers.get(value);
    this.#wrappers.set(value, value);
    if (typeof value === "function" && !isClass(value)) {
      const apply = (target, receiver, args) => this.#call(name.replace(/\W/g, "_"), file, target, receiver, args);
      if (!value._isMockFunction) this.#wrappers.set(value, new Proxy(value, { apply }));
    } else if (isPlain(value)) {
      this.#watchMembers(value, file);
    } else if (this.#defines(file, isClass(value) ? value : value.constructor)) {
      for (const owner of [value, value.prototype ?? Object.getPrototypeOf(value)]) this.#watchMembers(owner, file);
    }
    return this.#wrappers.get(value);
  }

  #watchMembers(owner, file) {
    for (const [name, { value, writable }] of Object.entries(Object.getOwnPropertyDescriptors(owner))) {
      const isMethod = writable && typeof value === "function" && name !== "constructor";
      if (isMethod) owner[name] = this.watch(value, name, file);
    }
  }

  // The classes of libraries are left alone.
  #defines(file, type) {
    if (!isClass(type)) return false;
    if (!this.#sources.has(file)) this.#sources.set(file, readFileSync(file, "utf8").match(/\bclass [\w$]+/g) ?? []);
    return this.#sources.get(file).includes(`class ${type.name}`);
  }

  #call(name, file, target, receiver, args) {
    const number = (this.#counts.get(name) ?? 0) + 1;
    const invoke = (values) => Reflect.apply(target, receiver, values);
    if (this.current || number > CALLS_MAX || !this.#isTest(callingFile())) return invoke(args);
    this.#counts.set(name, number);
    // The result of a factory has further functions of the application.
    const watch = (result) => (args.includes(result) ? result : this.watch(result, name, file));
    const run = (values, more) => this.#run({ name, number, ...more }, () => invoke(values), watch);
    const ready = this.#beforeCall({ name, number }, (more) => run(copy(args), more));
    return ready ? ready.then(() => run(args)) : run(args);
  }

  #run(call, invoke, watch) {
    let isPending = false;
    try {
      const result = this.#current.run(call, invoke);
      isPending = types.isPromise(result) && result.constructor.name === "Promise" && !Object.keys(result).length;
      return isPending ? result.then(watch).finally(() => (call.hasEnded = true)) : watch(result);
    } finally {
      call.hasEnded = !isPending;
    }
  }
}

module.exports = { Calls, isPlain };
