// Tracks how much of an invoice has been paid.
import { db } from "./db";

/** Returns the amount that has been paid so far. */
export async function recordPayment(invoice: string, payment: string, cents: number): Promise<number> {
  // biome-ignore format: keeps the comment on the line of the request
  const { Attributes } = await db.update({ // bug: lost-response
    TableName: "Invoices",
    Key: { id: invoice },
    UpdateExpression: "ADD paid :cents, payments :payments",
    ExpressionAttributeValues: { ":cents": cents, ":payments": new Set([payment]) },
    ReturnValues: "ALL_NEW",
  });
  return Attributes!.paid;
}
