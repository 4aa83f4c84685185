// Replaces the preset @shelf/jest-dynamodb.

module.exports = {
  globalSetup: require.resolve("./setup.js"),
  globalTeardown: require.resolve("./teardown.js"),
  testEnvironment: "node",
};
