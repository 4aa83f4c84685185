// Jest's node environment, which also reports its tests to `trizone explore`.

const { withExploration } = require("../lib/exploring.js");
const { NodeEnvironment } = require("../lib/node-environment.js");

module.exports = withExploration(NodeEnvironment);
