// Prices an order of up to 100 different parts, and stores the quote.
import { setTimeout as sleep } from "node:timers/promises";
import { db } from "./db";

/** Returns the total in cents. */
export async function create(quote: string, quantities: Record<string, number>): Promise<number> {
  const prices = await pricesOf(Object.keys(quantities));
  const total = Object.entries(quantities).reduce((sum, [part, quantity]) => sum + prices[part] * quantity, 0);
  await db.put({ TableName: "Quotes", Item: { id: quote, prices, total } });
  return total;
}

async function pricesOf(parts: string[]): Promise<Record<string, number>> {
  const request = { Prices: { Keys: parts.map((part) => ({ part })), ConsistentRead: true } };
  for (let attempt = 0; attempt < 5; attempt++) {
    const { Responses, UnprocessedKeys } = await db.batchGet({ RequestItems: request }); // bug: reorder
    if (!UnprocessedKeys?.Prices) {
      return Object.fromEntries(parts.map((part, index) => [part, Responses!.Prices[index].cents]));
    }
    await sleep(20 * 2 ** attempt);
  }
  throw new Error("the price list is busy");
}
