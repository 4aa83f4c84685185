// With ESM=1, jest runs the modules as they are. Otherwise Babel compiles them to CommonJS.
const plugins = ["@babel/plugin-transform-modules-commonjs", "@babel/plugin-transform-dynamic-import"];

module.exports = {
  testEnvironment: "trizone-test/jest",
  testEnvironmentOptions: { seed: ["tables.json"] },
  testMatch: ["**/*.test.mjs"],
  transform: process.env.ESM ? {} : { "\\.mjs$": ["babel-jest", { plugins }] },
};
