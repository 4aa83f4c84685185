// Reports the tests of jest and vitest to `trizone explore`, and reruns them when it asks.

// The command names a module of its own, so that both ends of the connection have the same version.
const explorer = process.env.TRIZONE_EXPLORER && require(JSON.parse(process.env.TRIZONE_EXPLORER).module);
const isRerun = explorer?.mode !== "record";
const KEY = Symbol.for("trizone-test/explorer");
// Unless the explorer `keepsTimeouts`, it limits the time instead of the framework.
const NO_TIMEOUT_MS = 2 ** 30;

/**
 * Runs work that relies on members which the runner does not document, and tells an exploration if they have changed.
 * @template T @param {string} runner @param {() => T} work
 */
async function usingPrivateMembers(runner, work) {
  try {
    return await work();
  } catch (/** @type {any} */ error) {
    if (error.name === "TypeError") explorer?.reportRunner?.(runner, error.message);
    throw error;
  }
}

/**
 * Yields each test below a group, with its titles.
 * @param {any} group @param {string[]} titles @returns {Generator<[any, string[]]>}
 */
function* testsIn(group, titles = []) {
  for (const child of group.children ?? group.tasks) {
    const own = [...titles, String(child.name)];
    if (child.children ?? child.tasks) yield* testsIn(child, own);
    else yield [child, own];
  }
}

/**
 * Skips the tests and groups that are not needed, and returns the tests to report.
 * @param {any} file @param {any} root @param {string} [project] its name, if several projects may run the file
 */
async function select(file, root, project) {
  const all = [...testsIn(root, project ? [project] : [])];
  const tests = all.filter(([test]) => !test.concurrent && !test.failing && !test.fails);
  const isSelected = await file.select(tests, all.length - tests.length);
  /** @param {any} node */
  const prune = (node) => {
    const children = node.children ?? node.tasks;
    const isNeeded = children ? children.map(prune).includes(true) : isSelected(node);
    if (!isNeeded && node !== root) node.mode = "skip";
    return isNeeded;
  };
  if (isRerun) prune(root);
  return tests.map(([test]) => test).filter(isSelected);
}

/** Returns a jest environment that takes part in an exploration, if there is one. @param {any} Base @returns {any} */
const withExploration = (Base) =>
  !explorer
    ? Base
    : class extends Base {
        /** @type {any} */
        #file;
        /** The tests to report, each with the test that it is a rerun of. */
        #originals = new Map();
        #isStarted = false;
        #path;
        #project;

        /** @param {any} config @param {any} context */
        constructor(config, context) {
          super(config, context);
          this.#path = context.testPath;
          this.#project = (config.projectConfig ?? config).displayName?.name;
        }

        async setup() {
          await super.setup();
          const session = this.global[Symbol.for("trizone-test")];
          this.global[KEY] = this.#file = new explorer.FileExplorer(this.#path, this.global, session);
        }

        /** @param {any} event @param {any} state */
        async handleTestEvent(event, state) {
          // Jest does not wait for the events that define tests, so the base must get those at once.
          if (!/^add_|definition$/.test(event.name))
            await usingPrivateMembers("jest", () => this.#follow(event, state));
          await super.handleTestEvent?.(event, state);
        }

        /** @param {any} event @param {any} state */
        async #follow(event, state) {
          const { name, hook } = event;
          const test = event.test ?? state.currentlyRunningTest;
          if (name === "run_start") {
            for (const one of await select(this.#file, state.rootDescribeBlock, this.#project))
              this.#originals.set(one, one);
            if (isRerun && this.#snapshots) this.#snapshots._updateSnapshot = "none";
          }
          const step = name === "hook_start" ? hook.type : name;
          if (this.#originals.has(test)) {
            if (["beforeEach", "test_fn_start"].includes(step) && !this.#isStarted) {
              this.#isStarted = true;
              await this.#file.start(this.#originals.get(test), true);
            }
            if (step === "test_fn_start") this.#file.begin?.();
            if (!explorer.keepsTimeouts) Object.assign(hook ?? test, { timeout: NO_TIMEOUT_MS });
            if (step === "afterEach") await this.#file.stop();
            if (step === "test_done") await this.#end(test);
          }
        }

        get #snapshots() {
          return this.global[Symbol.for("$$jest-matchers-object")]?.state.snapshotState;
        }

        /** @param {any} test */
        async #end(test) {
          this.#isStarted = false;
          const { again, ignores } = await this.#file.end(
            test.errors.map((/** @type {unknown} */ one) => [one].flat()[0]),
          );
          if (ignores) test.errors = [];
          if (!again) return;
          // The rerun must not continue the counts of this run.
          this.#snapshots?.clear();
          this.moduleMocker?.clearAllMocks();
          const rerun = { ...test, errors: [] };
          this.#originals.set(rerun, this.#originals.get(test));
          test.parent.children.splice(test.parent.children.indexOf(test) + 1, 0, rerun);
        }

        async teardown() {
          this.#file?.close();
          await super.teardown();
        }
      };

/** Call it before vitest collects the tests of a file. @param {any} vi */
function prepareVitest(vi) {
  if (!explorer.keepsTimeouts) vi.setConfig({ testTimeout: NO_TIMEOUT_MS, hookTimeout: NO_TIMEOUT_MS });
  if (isRerun) Reflect.get(globalThis, "__vitest_worker__").config.snapshotOptions.updateSnapshot = "none";
}

/**
 * Makes a vitest file take part in an exploration, once its tests have been collected. Resolves to a function to call
 * with each test after its reset, which in turn resolves to a function that ends the test.
 * @param {any} root @param {unknown} session @param {(suite: unknown) => any} hooksOf @param {any} vi
 */
async function exploreInVitest(root, session, hooksOf, vi) {
  const file = new explorer.FileExplorer(root.filepath, globalThis, session);
  Reflect.set(globalThis, KEY, file);
  hooksOf(root).afterAll.unshift(() => file.close());
  const tests = new Set(await select(file, root, root.projectName));
  for (const suite of new Set([...tests].map((test) => test.suite ?? root))) {
    const { beforeEach, afterEach } = hooksOf(suite);
    // The hooks of the innermost group run last.
    beforeEach.push((/** @type {any} */ { task }) => void ((task.suite ?? root) === suite && file.begin?.()));
    // Which end of the list runs first depends on `sequence.hooks`.
    afterEach.unshift(() => file.stop());
    afterEach.push(() => file.stop());
  }
  // Only skipping a test ends these repeats.
  const repeats = explorer.mode === "explore" ? Infinity : 0;
  if (isRerun) for (const test of tests) Object.assign(test, { retry: 0, repeats });
  return async (/** @type {any} */ test) => {
    if (!tests.has(test)) return;
    await file.start(test, true);
    /** @type {Promise<void> | undefined} */
    let ending;
    // Vitest reports these apart from any test, but in production they would end the process.
    const onRejection = (/** @type {unknown} */ error) => (test.result.errors ??= []).push(error);
    if (repeats) process.on("unhandledRejection", onRejection);
    const end = async () => {
      await file.stop();
      process.off("unhandledRejection", onRejection);
      const { again, ignores } = await file.end(test.result.errors ?? [], test.result.pending);
      if (ignores) Object.assign(test.result, { state: "pass", errors: undefined, pending: repeats > 0 && !again });
      if (again) vi.clearAllMocks();
    };
    // These hooks run last, and even if another hook has failed.
    (test.onFinished ??= []).unshift(() => (ending ??= end()));
    return test.onFinished[0];
  };
}

module.exports = {
  exploreInVitest,
  isExploring: Boolean(explorer),
  prepareVitest,
  usingPrivateMembers,
  withExploration,
};
