// Finds jest's node environment. Under Yarn's Plug'n'Play, a project that does not list it has it only through jest.

const { createRequire } = require("node:module");

let load = require;
try {
  load.resolve("jest-environment-node");
} catch {
  for (const name of ["jest", "@jest/core", "jest-config"]) load = createRequire(load.resolve(`${name}/package.json`));
}
const node = load("jest-environment-node");
const { version } = load("jest-environment-node/package.json");

module.exports = { NodeEnvironment: node.TestEnvironment ?? node, version };
