// Starts one cluster for all workers, on the port and with the tables of jest-dynamodb-config.js. It is never reset.
// If a server already has that port, the tables are created there instead.

const { existsSync } = require("node:fs");
const path = require("node:path");
const { presetOptions, settingsOf } = require("../lib/options.js");
const { setEnvironment } = require("../lib/redirect.js");
const { Server } = require("../lib/server.js");
const { Session } = require("../lib/session.js");
const { Port } = require("./port.js");

const server = new Server();

/** @param {string} from @returns {string} */
const packageRoot = (from) =>
  existsSync(path.join(from, "package.json")) || from === path.dirname(from) ? from : packageRoot(path.dirname(from));

/** @param {() => Promise<void>} teardown */
const setTeardown = (teardown) => void Reflect.set(process, Symbol.for("trizone-test/preset"), teardown);

/** @param {unknown} _ @param {{ testEnvironment: string }} project */
module.exports = async (_, project) => {
  const root = packageRoot(process.cwd());
  const file = require.resolve(path.resolve(root, process.env.JEST_DYNAMODB_CONFIG || "jest-dynamodb-config.js"));
  const reportsTests = project.testEnvironment === require.resolve("./environment.js");
  const settings = settingsOf(presetOptions({ seed: file }, reportsTests), root, process.env);
  const session = new Session(settings, server.address.bind(server), [process.env]);
  const { config, tables } = await session.evaluate(file);
  const ignored = [config.options ?? []]
    .flat()
    .filter((option) => !/^-(sharedDb|inMemory|disableTelemetry)$/.test(option));
  if (ignored.length) console.warn(`trizone: ${file}: these options have no effect: ${ignored.join(" ")}`);
  const port = new Port(config);
  // An exploration cannot see the requests to another server.
  const canJoin = async () => !process.env.TRIZONE_EXPLORE_ROOT && (await port.isTaken());
  if (!(await canJoin())) {
    await session.open();
    try {
      await session.listen(port.address.port, `port in ${file}`, port.address.host);
      return setTeardown(() => port.outlastOthers().finally(() => session.restore()));
    } catch (error) {
      session.restore();
      // Another run may have taken the port while the cluster was starting.
      if (!(await canJoin())) throw error;
      await server.stop();
    }
  }
  const restore = setEnvironment(process.env, port.variables, [port.address.host]);
  setTeardown(() => port.leave().finally(restore));
  await port.join(tables);
};
