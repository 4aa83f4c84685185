// Jest loads a preset before globalSetup and before it starts its workers, so only a preset can guard the whole run.

require("./lib/guard.js");

process.env.TRIZONE_JEST_PRESET = "1";

module.exports = { testEnvironment: require.resolve("./jest.js") };
