// Replaces the preset jest-dynalite.

require("../jest-preset.js");

module.exports = {
  testEnvironment: require.resolve("./environment.js"),
  setupFilesAfterEnv: [require.resolve("./tables.js")],
};
