// Replaces the preset jest-dynalite.

module.exports = {
  testEnvironment: require.resolve("./environment.js"),
  setupFilesAfterEnv: [require.resolve("./tables.js")],
};
