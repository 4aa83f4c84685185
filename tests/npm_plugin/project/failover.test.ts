import { appendFileSync } from "node:fs";
import { DynamoDB } from "@aws-sdk/client-dynamodb";
import { cluster } from "trizone-test";
import { expect, test } from "vitest";

const db = new DynamoDB(cluster.clientConfig());
appendFileSync("events", `start failover ${cluster.dataDirectory}\n`);

test("a write whose response is lost is applied twice", async () => {
  await using fault = await cluster.failoverAfterWrite();
  const { Attributes } = await db.updateItem({
    TableName: "orders",
    Key: { id: { S: "o1" } },
    UpdateExpression: "ADD paid :one",
    ExpressionAttributeValues: { ":one": { N: "1" } },
    ReturnValues: "ALL_NEW",
  });
  expect(Attributes?.paid.N).toBe("2");
  await fault.heal();
  expect(cluster.nodes).toContain(fault.target);
});

test("a failover without a write is an error", async () => {
  const unused = async () => {
    await using _ = await cluster.failoverAfterWrite();
  };
  await expect(unused).rejects.toThrow("had no effect");
  appendFileSync("events", "end failover\n");
});
