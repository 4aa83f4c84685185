const { TestEnvironment } = require("jest-environment-node");

module.exports = require("trizone-test/jest").withTrizone(
  class extends TestEnvironment {
    async handleTestEvent({ name }) {
      if (name === "test_start") await require("../shop.cjs").createTable("environment");
    }
  },
);
