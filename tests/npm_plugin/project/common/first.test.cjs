const { cluster } = require("trizone-test");
const shop = require("../shop.cjs");

shop.log(`start first ${cluster.dataDirectory}`);

test("another worker's reset does not delete this worker's table", async () => {
  await shop.createTable("first");
  shop.log("created");
  if (process.env.PARALLEL) await shop.waitFor("reset");
  expect(await shop.tables()).toStrictEqual(["first", "orders"]);
});

test("writes succeed without the leader", async () => {
  const leader = await cluster.leader();
  expect((await cluster.killLeader()).target).toBe(leader);
  expect(await cluster.leader()).not.toBe(leader);
  expect(await shop.pay("o1")).toBe(1);
});

test("a test starts with only the seed", async () => {
  expect([await shop.tables(), await shop.orders()]).toStrictEqual([["orders"], ["seeded"]]);
  shop.log("end first");
});
