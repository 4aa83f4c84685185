// Imports a supplier's product list.
import { db } from "./db";

export async function importProducts(names: Record<string, string>): Promise<void> {
  const puts = Object.entries(names).map(([sku, name]) => ({ PutRequest: { Item: { sku, name } } }));
  for (let start = 0; start < puts.length; start += 25) {
    await db.batchWrite({ RequestItems: { Products: puts.slice(start, start + 25) } }); // bug: unprocessed
  }
}

export async function nameOf(sku: string): Promise<string | undefined> {
  const { Item: product } = await db.get({ TableName: "Products", Key: { sku }, ConsistentRead: true });
  return product?.name;
}
