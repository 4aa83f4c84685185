// Functions whose verdict depends on what they do with a response or an error, or on how they are called.
const http = require("node:http");
const { serialize } = require("node:v8");
const { gzipSync } = require("node:zlib");
const { DynamoDB, PutItemCommand } = require("@aws-sdk/client-dynamodb");
const { DocumentClient } = require("aws-sdk/clients/dynamodb");
const store = require("./stores/v3.cjs");

const db = new DynamoDB({});
const documents = new DocumentClient({ endpoint: process.env.AWS_ENDPOINT_URL });
const itemOf = (id) => ({ id: { S: id } });
const batchOf = (ids) => ({ RequestItems: { Shop: ids.map((id) => ({ PutRequest: { Item: itemOf(id) } })) } });
const transact = (id) => db.transactWriteItems({ TransactItems: [{ Put: { TableName: "Shop", Item: itemOf(id) } }] });

async function like(id) {
  await store.put({ id, n: (await store.get(id)).n + 1 });
}

module.exports = {
  add: (id, n) => store.put({ id, n }),

  async forget(id) {
    store.put({ id, n: 1 });
  },

  // The writes end before the call does.
  async forgetAndPoll() {
    db.putItem({ TableName: "Shop", Item: itemOf("b") });
    db.send(new PutItemCommand({ TableName: "Shop", Item: itemOf("c") }));
    documents.put({ TableName: "Shop", Item: { id: "d" } }).promise();
    let page;
    do page = await db.scan({ TableName: "Shop", ConsistentRead: true, Select: "COUNT" });
    while (page.Count < 4 && !page.LastEvaluatedKey);
  },

  async copy(from, to) {
    const { Item } = await db.getItem({ TableName: "Shop", Key: itemOf(from) });
    await store.put({ id: to, n: Number(Item?.n.N ?? 0) });
  },

  async logRest(ids) {
    const { UnprocessedItems } = await db.batchWriteItem(batchOf(ids));
    if (UnprocessedItems.Shop) console.log("some items were not stored");
  },

  async returnRest(ids) {
    const { UnprocessedItems } = await db.batchWriteItem(batchOf(ids));
    return { left: UnprocessedItems.Shop ?? [] };
  },

  async pageWithCursor() {
    const { items, next } = await store.page();
    return { items, cursor: next && btoa(JSON.stringify(next)) };
  },

  async swallow(id) {
    await transact(id).catch(() => {});
  },

  async handOver(id, queue) {
    await db.transactWriteItems({ TransactItems: [{ Delete: { TableName: "Shop", Key: itemOf(id) } }] }).then(
      () => queue("done"),
      () => queue("try again"),
    );
  },

  async rename(id, name) {
    await store.put({ ...(await store.get(id)), name });
  },

  async close(id) {
    const change = { UpdateExpression: "SET n = :n", ExpressionAttributeValues: { ":n": { N: "-1" } } };
    await db.updateItem({ TableName: "Shop", Key: itemOf(id), ...change });
  },

  async clone() {
    const response = await db.scan({ TableName: "Shop", Limit: 10, ConsistentRead: true });
    return structuredClone(response).Items.length;
  },

  async freeze() {
    await store.add("frozen", 5);
    return serialize(await db.scan({ TableName: "Shop", Limit: 10, ConsistentRead: true })).length;
  },

  pageServer: () =>
    http.createServer(async (_request, response) => {
      const page = await db.scan({ TableName: "Shop", ConsistentRead: true });
      response.writeHead(200, { "Content-Encoding": "gzip", "Content-Type": "application/json" });
      response.end(gzipSync(JSON.stringify(page)));
    }),

  // Like Express 4, it does not respond if its handler fails. The guard lets only one request with a key through.
  serverOf: (isGuarded) =>
    http.createServer((request, response) => {
      const chunks = [];
      request.on("data", (chunk) => chunks.push(chunk));
      request.on("end", async () => {
        const { id } = JSON.parse(Buffer.concat(chunks));
        const guard = { TableName: "Shop", Item: itemOf("key"), ConditionExpression: "attribute_not_exists(id)" };
        if (isGuarded) await db.putItem(guard);
        await like(id);
        response.end();
      });
    }),
};
