const { cluster } = require("trizone-test");
const shop = require("../shop.cjs");

test("waits to be interrupted", async () => {
  shop.log(`start waiting ${cluster.dataDirectory}`);
  await shop.waitFor("never");
});
