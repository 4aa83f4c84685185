// Jest's node environment, which also reports its tests to `trizone explore`.

const node = require("jest-environment-node");
const { withExploration } = require("../lib/exploring.js");

module.exports = withExploration(node.TestEnvironment ?? node);
