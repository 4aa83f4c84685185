// Runs in a vitest worker before each test file is imported.

import { createRequire } from "node:module";
import * as vitest from "vitest";

// Vite must not transform the CommonJS modules, which it would if this package is linked.
const load = createRequire(import.meta.url);
load("./guard.js");
const { Control } = /** @type {typeof import("./control.js")} */ (load("./control.js"));
const exploring = /** @type {typeof import("./exploring.js")} */ (load("./exploring.js"));
const { settingsOf } = /** @type {typeof import("./options.js")} */ (load("./options.js"));
const { Session } = /** @type {typeof import("./session.js")} */ (load("./session.js"));

const { afterAll, afterEach, inject, TestRunner, vi } = vitest;
const KEY = Symbol.for("trizone-test");
// Longer than the requests of a hook can take, so that their errors are reported.
const HOOK_TIMEOUT_MS = 600_000;

// Without isolation, a worker runs many files. The environment stays until the next, so late requests cannot reach AWS.
Reflect.get(process, KEY)?.restore();

const { options, owner, root } = /** @type {any} */ (inject(/** @type {never} */ ("trizone")));
const worker = process.env.VITEST_POOL_ID;
const session = new Session(
  settingsOf(options, root, process.env),
  (flags, isBroken) => new Control(owner).call("address", { worker, flags, isBroken }),
  [process.env],
);
await session.open();
// The vm pools give each file new globals, but the same `process`.
for (const holder of [globalThis, process]) Reflect.set(holder, KEY, session);

// Vitest sets up automatic fixtures before it calls any registered hook. So the reset is put directly at the
// front of the file's hooks, once they have been collected.
/** @type {any} */
const suites = TestRunner ?? (await import(/* @vite-ignore */ String("vitest/suite")));
await exploring.usingPrivateMembers("vitest", () => {
  if (exploring.isExploring) exploring.prepareVitest(vi);
  const onCollected = (/** @type {unknown} */ file) => exploring.usingPrivateMembers("vitest", () => resetFirst(file));
  suites.getCurrentSuite().on("beforeAll", onCollected);
});

/** @param {unknown} file */
async function resetFirst(file) {
  const hooksOf = suites.getSuiteHooks ?? suites.getHooks;
  /** @type {Record<string, ((...args: any[]) => unknown)[]>} */
  const hooks = hooksOf(file);
  const report = exploring.isExploring ? await exploring.exploreInVitest(file, session, hooksOf, vi) : undefined;
  /** @type {(() => Promise<void>) | undefined} */
  let end;
  const start = (/** @type {any} */ task) =>
    session.beforeTest(task.concurrent).finally(async () => (end = await report?.(task)));
  if (hooks.aroundEach) {
    hooks.aroundEach.unshift((run, { task }) =>
      start(task)
        .then(run)
        .finally(() => end?.()),
    );
    Reflect.set(hooks.aroundEach[0], Symbol.for("VITEST_AROUND_TIMEOUT"), HOOK_TIMEOUT_MS);
    return;
  }
  let reset = Promise.resolve();
  // With `sequence.hooks: "parallel"`, the other hooks would not wait for the first.
  const waiting = hooks.beforeEach.map((hook) =>
    Object.assign((/** @type {unknown[]} */ ...args) => reset.then(() => hook(...args)), hook),
  );
  hooks.beforeEach = [({ task }) => (reset = start(task)), ...waiting];
}

afterEach(async ({ task: { concurrent, result } }) => {
  if (result?.state === "fail" && result.errors) await session.reportRequests(result.errors);
  await session.afterTest(concurrent);
}, HOOK_TIMEOUT_MS);
afterAll(() => session.close(), HOOK_TIMEOUT_MS);
