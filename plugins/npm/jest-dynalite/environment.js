// Serves the worker's cluster on the port where jest-dynalite would run dynalite. Tables are created by tables.js, or
// by jest-dynalite's own helpers.

const { existsSync } = require("node:fs");
const http = require("node:http");
const path = require("node:path");
const { TrizoneError } = require("../lib/errors.js");
const { presetOptions } = require("../lib/options.js");

const Environment = /** @type {any} */ (require("../jest.js"));
const { listen } = /** @type {any} */ (http.Server.prototype);

/** @param {string} directory */
const configIn = (directory) =>
  ["js", "cjs", "ts"].map((ending) => path.resolve(directory, `jest-dynalite-config.${ending}`)).find(existsSync);

module.exports = class extends Environment {
  /** @param {any} config @param {unknown} context */
  constructor(config, context) {
    const project = config.projectConfig ?? config;
    const testEnvironmentOptions = presetOptions({ reset: "file", ...project.testEnvironmentOptions });
    super({ ...config, projectConfig: { ...project, testEnvironmentOptions } }, context);
    let basePort = 8000;
    try {
      const exported = require(String(configIn(project.rootDir)));
      basePort = (exported.default ?? exported).basePort ?? basePort;
    } catch {
      // The file may need the sandbox's transforms. It is loaded there again, which reports any error.
    }
    const port = Number(basePort) + Number(process.env.JEST_WORKER_ID ?? 1);
    // The project's setupFiles may read these, or change them with jest-dynalite's `setup`.
    Object.assign(this.global.process.env, {
      JEST_DYNALITE_CONFIG_DIRECTORY: project.rootDir,
      MOCK_DYNAMODB_PORT: String(port),
      MOCK_DYNAMODB_ENDPOINT: `http://localhost:${port}`,
    });
  }

  async setup() {
    const { JEST_DYNALITE_CONFIG_DIRECTORY: directory, MOCK_DYNAMODB_PORT: port } = this.global.process.env;
    const file = configIn(directory);
    if (!file) throw new TrizoneError(`${directory} has no jest-dynalite-config.js, .cjs or .ts`);
    await super.setup();
    const session = this.global[Symbol.for("trizone-test")];
    await session.listen(port, `basePort in ${file}`);
    this.global[Symbol.for("trizone-test/tables")] = (/** @type {unknown} */ load) => session.resetTo(file, load);
    // jest-dynalite's `withDb` and `startDb` start dynalite on the same port. Move it to one that no client uses.
    http.Server.prototype.listen = function (/** @type {any[]} */ ...args) {
      return listen.apply(this, args[0] === port ? [0, "127.0.0.1", args[1]] : args);
    };
  }

  /** @param {any} event @param {unknown} state */
  async handleTestEvent(event, state) {
    // The hook of tables.js clears the request log before the test is done.
    const isReset = event.name === "hook_start" && event.hook.fn.name === "resetTrizone";
    const errors = isReset && Object(state).currentlyRunningTest?.errors;
    if (errors?.length) await this.global[Symbol.for("trizone-test")].reportRequests(errors);
    await super.handleTestEvent(event, state);
  }

  async teardown() {
    http.Server.prototype.listen = listen;
    await super.teardown();
  }
};
