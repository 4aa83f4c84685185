// Turns a cart of e-books into a purchase.
import { db } from "./db";

export async function add(cart: string, book: string): Promise<void> {
  await db.update({
    TableName: "Carts",
    Key: { id: cart },
    UpdateExpression: "ADD books :new",
    ExpressionAttributeValues: { ":new": new Set([book]) },
  });
}

/** Returns the books that were bought. */
export async function checkOut(cart: string): Promise<string[]> {
  const { Item: found } = await db.get({ TableName: "Carts", Key: { id: cart } }); // bug: stale-read
  const books = Array.from<string>(found?.books ?? []).sort();
  await db.put({ TableName: "Purchases", Item: { cart, books } });
  return books;
}
