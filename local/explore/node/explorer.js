// Lets `trizone explore` direct the tests of one file. trizone-test loads this module, and calls it around each test.
//
// Nothing is decided here. local/explore/workers.py describes the messages.

const { AsyncLocalStorage } = require("node:async_hooks");
const { setTimeout: delay } = require("node:timers/promises");
const { inspect, stripVTControlCharacters } = require("node:util");
const { hooks, isInSdk, reportRunner, reportSetUp } = require("./callers.js");
const { Call, hookFor } = require("./calls.js");
const { Channel, NEVER } = require("./channel.js");
const { Exchange } = require("./exchanges.js");
const { place } = require("./firewall.js");
const { HOOK, instrument, interceptCompilers } = require("./instrumenting.js");
const { forgetMocks } = require("./outgoing.js");
const { watchServers } = require("./serving.js");
const { keepTraces, linesIn, noteHelpers, ownPath } = require("./stacks.js");
const { allowCloning } = require("./watching.js");

const settings = JSON.parse(String(process.env.TRIZONE_EXPLORER));
const TEST_PATH = new RegExp(settings.testPath);
// These limit the cost of a long loop: the calls with one name that are followed in a test, and the stacks kept for one.
const CALLS_MAX = 1_000;
const TRACES_MAX = 5_000;
// How long the end of a test waits for requests that nothing has awaited
const UNAWAITED_MS_MAX = 2_000;

// What is known about the running test
let test;
// The test file that has a FileExplorer
let openFile;
// The runner's test files, whatever their names, and the test code that has been compiled
const [testFiles, instrumented] = [new Set(), new Set()];
const isTest = (file) => TEST_PATH.test(file) || testFiles.has(file);
const vitestWorker = () => Reflect.get(globalThis, "__vitest_worker__");
// The requests of a stream function are not the test's.
const delivery = new AsyncLocalStorage();

// Vitest creates its FileExplorer only after it has loaded the file.
prepare(globalThis);
place.isInTest = () => Boolean(test);
place.file = () => (test ? "" : (openFile ?? ownPath(vitestWorker()?.filepath)));
watchServers(onCall, (handle) => delivery.run(true, handle));
keepTraces(() => Call.current && !isInSdk() && Call.current.traces++ < TRACES_MAX);
interceptCompilers((code, filename) => {
  const file = ownPath(filename);
  if (file) noteHelpers(file, code);
  const isTestCode = isTest(file) || filename === vitestWorker()?.filepath;
  if (!settings.watches || !file || !isTestCode) return code;
  instrumented.add(file);
  // Marks move columns, so vitest would write an inline snapshot to the wrong place in the user's file. Its test fails
  // instead, and the run without watching writes it.
  const snapshotOptions = vitestWorker()?.config?.snapshotOptions;
  if (snapshotOptions && code.includes("InlineSnapshot")) snapshotOptions.updateSnapshot = "none";
  try {
    return instrument(code);
  } catch {
    // The runner reports a syntax error. With syntax that only Acorn refuses, the report lists the calls as not traced.
    return code;
  }
});

function prepare(global) {
  if (!settings.watches) return;
  global[Symbol.for(HOOK)] = hookFor(() => test !== undefined, onCall);
  allowCloning(global);
}

// Makes a call with `start`, which gets the Call, or nothing if it is not followed. Returns the result of `start`, or a
// promise of it if the call has to wait. To make a copy, `start` is first called with a Call that has a channel.
function onCall(identity, start) {
  const [current, number] = [test, (test?.counts.get(identity.name) ?? 0) + 1];
  if (!current || current.isStopped || number > CALLS_MAX) return start();
  const call = new Call({ ...identity, number });
  current.counts.set(call.name, number);
  current.calls.add(call);
  const is = (planned) => planned?.name === call.name && planned.number === number;
  if (is(current.rival)) return current.channel.ask({ type: "rival" }).then(() => start(call));
  if (!is(current.repeat)) return start(call);
  current.rival = undefined;
  current.experiments = repeat(current.channel, call, start);
  // A test that has run out of time must not continue during its teardown.
  return current.experiments.then(() => (current.isStopped ? NEVER : start(call)));
}

// Makes a copy of the call each time that one is requested.
async function repeat(channel, { name, number, httpRequest }, start) {
  for (;;) {
    const { address } = await channel.ask({ type: "repeat" });
    if (!address) return;
    const copy = new Call({ name, number, httpRequest, channel: new Channel(address) });
    copy.watchResult();
    copy.over.then(() => copy.channel.ask({ type: "outcome", ...copy.result })).catch(() => {});
    (async () => start(copy))().catch((error) => copy.end({ error }));
  }
}

// Express 4 never responds if a handler's promise is rejected. In production, the process would end.
const onRejection = (error) => Call.current?.abort?.(error);

function describe(error) {
  const { name = "Error", message = inspect(error), stack, matcherResult } = Object(error);
  const text = stripVTControlCharacters(String(message));
  const line = linesIn(String(stack))[0];
  return { name: String(name), text, line, isAssertion: name === "AssertionError" || Boolean(matcherResult) };
}

function reportUnmarked(file) {
  if (vitestWorker()?.config?.experimental?.viteModuleRunner === false) {
    reportSetUp(
      "vitest let Node load the tests, which hides their calls",
      "remove the option experimental.viteModuleRunner",
    );
  } else {
    reportRunner("the test runner", `${file} was not compiled with node:vm`);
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
    testFiles.add(this.#file);
    openFile = this.#file;
    prepare(global);
  }

  // `tests` maps each test to its titles. `others` is the number of tests that cannot be explored.
  // Resolves to a function that says whether a test is to run.
  async select(tests, others) {
    const counts = new Map();
    hooks.onOperation = (operation, stack) => test && !delivery.getStore() && new Exchange(test, operation, stack);
    hooks.isWatching = settings.watches;
    if (settings.watches && !instrumented.has(this.#file)) reportUnmarked(this.#file);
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

  // Call it after the reset, and before the test's first hook. If `isInSetup`, call `begin` after those hooks.
  async start(key, isInSetup = false) {
    const plan = await this.#channel.ask({ type: "start", name: this.#names.get(key) });
    if (plan.repeat || settings.mode === "explore") process.on("unhandledRejection", onRejection);
    const state = { isInSetup, pages: 0, counts: new Map(), calls: new Set(), exchanges: new Set() };
    test = { ...plan, ...state, channel: this.#channel, global: this.#global, isWatched: settings.watches, isTest };
  }

  begin() {
    if (test) test.isInSetup = false;
  }

  // Call it before the test's teardown. Further calls have no effect.
  async stop() {
    if (!test) return;
    test.stopping ??= this.#stop(Object.assign(test, { isStopped: true }));
    await test.stopping;
  }

  async #stop(stopped) {
    await stopped.experiments;
    const calls = [...stopped.calls];
    const unfinished = calls.filter((call) => call.isUnfinished).map((call) => call.over);
    await Promise.race([Promise.all(unfinished), delay(UNAWAITED_MS_MAX, undefined, { ref: false })]);
    const results = calls.flatMap(({ name, number, result }) => (result ? { name, number, ...result } : []));
    const { exchanges, hasFakeTimers, noRepeats } = stopped;
    const facts = { hasFakeTimers, noRepeats, hasFaults: this.#session?.hasFaults };
    await this.#channel.ask({ type: "stop", origins: [...exchanges], results, ...facts });
  }

  // Resolves to whether the test must run `again`, and whether the framework `ignores` its errors.
  async end(errors, isSkipped) {
    await this.stop();
    test = undefined;
    process.off("unhandledRejection", onRejection);
    return this.#channel.ask({ type: "end", error: errors.slice(0, 1).map(describe)[0], isSkipped });
  }

  noRepeats() {
    if (test) test.noRepeats = true;
  }

  close() {
    this.#isClosed = true;
    openFile = undefined;
    this.#channel?.close();
    hooks.onOperation = undefined;
    forgetMocks();
  }
}

module.exports = { FileExplorer, mode: settings.mode, keepsTimeouts: settings.keepsTimeouts, reportRunner };
