// Starts one cluster for all workers, on the port and with the tables of jest-dynamodb-config.js. It is never reset.

const { existsSync } = require("node:fs");
const path = require("node:path");
const { presetOptions, settingsOf } = require("../lib/options.js");
const { Server } = require("../lib/server.js");
const { Session } = require("../lib/session.js");

const server = new Server();

/** @param {string} from @returns {string} */
const packageRoot = (from) =>
  existsSync(path.join(from, "package.json")) || from === path.dirname(from) ? from : packageRoot(path.dirname(from));

/** @param {unknown} _ @param {{ testEnvironment: string }} project */
module.exports = async (_, project) => {
  const root = packageRoot(process.cwd());
  const file = require.resolve(path.resolve(root, process.env.JEST_DYNAMODB_CONFIG || "jest-dynamodb-config.js"));
  const reportsTests = project.testEnvironment === require.resolve("./environment.js");
  const settings = settingsOf(presetOptions({ seed: file }, reportsTests), root, process.env);
  const session = new Session(settings, server.address.bind(server), [process.env]);
  const { port = 8000, hostname, options = [] } = (await session.evaluate(file)).config;
  const ignored = [options].flat().filter((option) => !/^-(sharedDb|inMemory|disableTelemetry)$/.test(option));
  if (ignored.length) console.warn(`trizone: ${file}: these options have no effect: ${ignored.join(" ")}`);
  await session.open();
  await session.listen(port, hostname);
  Reflect.set(process, Symbol.for("trizone-test/preset"), session);
};
