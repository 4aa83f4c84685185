// Runs in the sandbox, so that the configuration sees the project's transforms and the variables of its setupFiles.

const { beforeAll, afterEach, [Symbol.for("trizone-test/tables")]: reset } = /** @type {any} */ (globalThis);
const HOOK_TIMEOUT_MS = 600_000;

if (!reset) throw new Error("the preset trizone-test/jest-dynalite needs its own environment: remove testEnvironment");
const resetTrizone = () => reset(require);
// As in jest-dynalite, what the project's beforeAll writes lasts until the end of the next test.
for (const hook of [beforeAll, afterEach]) hook(resetTrizone, HOOK_TIMEOUT_MS);
