// Tracks how much of an invoice has been paid.
import { ConditionalCheckFailedException } from "@aws-sdk/client-dynamodb";
import { db } from "./db";

/** Returns the amount that has been paid so far. */
export async function recordPayment(invoice: string, payment: string, cents: number): Promise<number> {
  try {
    const { Attributes } = await db.update({
      TableName: "Invoices",
      Key: { id: invoice },
      UpdateExpression: "ADD paid :cents, payments :payments",
      // The SDK retries a request whose response was lost. The payment's id shows that it was already applied.
      ConditionExpression: "NOT contains(payments, :payment)",
      ExpressionAttributeValues: { ":cents": cents, ":payments": new Set([payment]), ":payment": payment },
      ReturnValues: "ALL_NEW",
      ReturnValuesOnConditionCheckFailure: "ALL_OLD",
    });
    return Attributes!.paid;
  } catch (error) {
    if (error instanceof ConditionalCheckFailedException) return Number(error.Item!.paid.N);
    throw error;
  }
}
