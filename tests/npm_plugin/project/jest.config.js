module.exports = {
  testEnvironment: "trizone-test/jest",
  testEnvironmentOptions: { seed: ["seed"], ...JSON.parse(process.env.OPTIONS ?? "{}") },
  testRegex: "\\.test\\.cjs$",
  setupFilesAfterEnv: ["./setup.cjs"],
  testTimeout: 120_000,
  transform: {},
};
