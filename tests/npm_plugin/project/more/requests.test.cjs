// Runs with local/explore/callers.js preloaded. The last test must fail.

const { cluster } = require("trizone-test");
const shop = require("../shop.cjs");

const seeded = { TableName: "orders", Key: { id: { S: "seeded" } } };

test("a lost response makes the SDK pay twice", async () => {
  const fault = await cluster.requestFault("lost-response", { operation: "UpdateItem", skip: 1, spareRetries: true });
  expect([await shop.pay("o1"), await fault.injections()]).toStrictEqual([1, 0]);
  expect(await shop.pay("o1")).toBe(3);
  await fault.heal();
  expect(await fault.injections()).toBe(1);
  expect(await cluster.requests()).toHaveLength(3);
  const caller = "shop.cjs:17 in pay";
  expect(await cluster.requests({ last: 2 })).toMatchObject([
    { outcome: "InternalServerError", fault: "lost-response", attempt: 1, caller },
    { outcome: "ok", fault: "", attempt: 2, caller },
  ]);
  await expect(cluster.requestFault("error", { tabel: "orders" })).rejects.toThrow(/tabel/);
  await cluster.requestFault("error", { count: 0 });
});

test("a condition fails", async () => {
  await shop.db.putItem({ TableName: "orders", Item: { ...seeded.Key, note: { S: `\x9b${"a".repeat(2000)}` } } });
  for (let count = 0; count < 8; count++) await shop.orders();
  await shop.db
    .deleteItem({ ...seeded, Key: { id: { S: "o1" } }, ConditionExpression: "attribute_exists(id)" })
    .catch(() => {});
  await shop.db.deleteItem({ ...seeded, ConditionExpression: "attribute_not_exists(id)" });
});
