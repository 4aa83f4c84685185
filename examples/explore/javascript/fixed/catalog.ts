// Imports a supplier's product list.
import { setTimeout as sleep } from "node:timers/promises";
import type { BatchWriteCommandInput } from "@aws-sdk/lib-dynamodb";
import { db } from "./db";

export async function importProducts(names: Record<string, string>): Promise<void> {
  const puts = Object.entries(names).map(([sku, name]) => ({ PutRequest: { Item: { sku, name } } }));
  for (let start = 0; start < puts.length; start += 25) {
    await writeBatch({ Products: puts.slice(start, start + 25) });
  }
}

async function writeBatch(entries: BatchWriteCommandInput["RequestItems"]): Promise<void> {
  for (let attempt = 0; ; attempt++) {
    const { UnprocessedItems } = await db.batchWrite({ RequestItems: entries });
    if (!UnprocessedItems?.Products?.length) return;
    // The SDK does not send unprocessed entries again.
    entries = UnprocessedItems;
    await sleep(Math.min(20 * 2 ** attempt, 1000));
  }
}

export async function nameOf(sku: string): Promise<string | undefined> {
  const { Item: product } = await db.get({ TableName: "Products", Key: { sku }, ConsistentRead: true });
  return product?.name;
}
