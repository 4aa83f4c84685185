// Run by `make release` in both jest and vitest, with the built npm package and the built server.

const { DynamoDB } = require("@aws-sdk/client-dynamodb");
const { cluster } = require("trizone-test");

test("an item survives the loss of its leader", async () => {
  expect(process.env.AWS_ENDPOINT_URL_DYNAMODB).toBe(cluster.endpoint);
  const db = new DynamoDB({});
  const [TableName, Key] = ["Songs", { id: { S: "Sinnerman" } }];
  await db.createTable({
    TableName,
    KeySchema: [{ AttributeName: "id", KeyType: "HASH" }],
    AttributeDefinitions: [{ AttributeName: "id", AttributeType: "S" }],
    BillingMode: "PAY_PER_REQUEST",
  });
  await db.putItem({ TableName, Item: Key });
  await cluster.killLeader();
  expect((await db.getItem({ TableName, Key, ConsistentRead: true })).Item).toEqual(Key);
}, 60_000);
