// Replaces the preset @shelf/jest-dynamodb.

require("../jest-preset.js");

module.exports = {
  globalSetup: require.resolve("./setup.js"),
  globalTeardown: require.resolve("./teardown.js"),
  testEnvironment: process.env.TRIZONE_EXPLORER ? require.resolve("./environment.js") : "node",
};
