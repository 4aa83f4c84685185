const { DynamoDB } = require("@aws-sdk/client-dynamodb");
const { cluster } = require("trizone-test");
const shop = require("../shop.cjs");

test("each region of a secure cluster has its own endpoint", async () => {
  expect([cluster.region, cluster.regions]).toStrictEqual(["us-west-2", ["us-west-2", "us-east-1"]]);
  expect(cluster.endpoint).toMatch(/^https:/);
  expect(await shop.orders()).toStrictEqual(["seeded"]);
  const config = cluster.clientConfig("us-east-1");
  expect(await cluster.knowsKey(config.credentials.accessKeyId)).toBe(true);
  const east = new DynamoDB({ ...config, maxAttempts: 1 });
  expect((await east.listTables({})).TableNames).toHaveLength(0);
  expect((await cluster.cutRegion("us-east-1")).target).toBe("us-east-1");
  await cluster.loseRegion("us-east-1");
  await expect(east.listTables({})).rejects.toThrow(/ECONN|socket hang up/);
});
