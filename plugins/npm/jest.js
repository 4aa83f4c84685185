// The jest environment. Jest loads it once for each worker and outside the sandbox of the test files, so it can own the
// worker's cluster, and neither fake timers nor hook timeouts apply to it.

require("./lib/guard.js");
const { TrizoneError } = require("./lib/errors.js");
const { withExploration } = require("./lib/exploring.js");
const { NodeEnvironment, version } = require("./lib/node-environment.js");
const { settingsOf } = require("./lib/options.js");
const { Server } = require("./lib/server.js");
const { Session } = require("./lib/session.js");

const KEY = Symbol.for("trizone-test");
// The options of jest's node and jsdom environments.
const INHERITED = ["customExportConditions", "globalsCleanup", "html", "url", "userAgent"];
const server = new Server();

/** @param {new (config: any, context: any) => any} Base */
const withSession = (Base) =>
  class extends Base {
    /** @type {InstanceType<typeof Session> | undefined} */
    #session;
    #readSettings;

    /** @param {any} config @param {unknown} context */
    constructor(config, context) {
      if (!config.projectConfig) throw new Error("trizone-test/jest needs jest 28 or later");
      const { rootDir, testEnvironmentOptions } = config.projectConfig;
      const scripts = [config.globalConfig, config.projectConfig].flatMap(
        (one) => one?.globalSetup ?? one?.globalTeardown ?? [],
      );
      if (scripts.length && !process.env.TRIZONE_JEST_PRESET) {
        const hint = 'set preset to "trizone-test", or call require("trizone-test/jest-preset") in the configuration';
        throw new TrizoneError(`jest runs ${scripts[0]} without Trizone, so its requests can reach AWS`, hint);
      }
      const entries = Object.entries(testEnvironmentOptions);
      /** @param {boolean} isInherited */
      const part = (isInherited) => Object.fromEntries(entries.filter(([k]) => INHERITED.includes(k) === isInherited));
      super({ ...config, projectConfig: { ...config.projectConfig, testEnvironmentOptions: part(true) } }, context);
      // The project's setupFiles, which may set variables, run between the constructor and `setup`.
      this.#readSettings = () => settingsOf(part(false), rootDir, this.global.process.env);
    }

    async setup() {
      await super.setup();
      // Tests see a copy of the environment, but their subprocesses inherit the original.
      const environments = [this.global.process.env, process.env];
      const session = new Session(this.#readSettings(), server.address.bind(server), environments);
      await session.open();
      this.global[KEY] = this.#session = session;
    }

    /** @param {any} event @param {unknown} state */
    async handleTestEvent(event, state) {
      const { name, test } = event;
      const fail = (/** @type {Error} */ error) => test.errors.push(error);
      // Only test_started excludes skipped tests, but older versions lack it, and the base may set a test up before it.
      const start = super.handleTestEvent || parseFloat(version) < 29.7 ? "test_start" : "test_started";
      const isStarting = name === start && !["skip", "todo"].includes(test.mode);
      if (isStarting) await this.#session?.beforeTest(test.concurrent).catch(fail);
      await super.handleTestEvent?.(event, state);
      if (name === "test_done" && test.errors.length) await this.#session?.reportRequests(test.errors);
      if (name === "test_done") await this.#session?.afterTest(test.concurrent).catch(fail);
    }

    async teardown() {
      try {
        delete this.global[KEY];
        await this.#session?.close();
      } finally {
        this.#session?.restore();
        await super.teardown();
      }
    }
  };

/** @param {new (config: any, context: any) => any} Base */
const withTrizone = (Base) => withExploration(withSession(Base));

module.exports = Object.assign(withTrizone(NodeEnvironment), { withTrizone });
